/** The tools that manage topics, on three nodes. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { HAS_KAFKA } from '../../support/apache-kafka.ts';
import { hasTools, toolPath } from '../../support/tools.ts';
import { javaCommand } from '../support/java.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';
import { Program } from '../support/program.ts';

const DRIVERS = join(import.meta.dirname, 'drivers');

describe.runIf(HAS_KAFKA && hasTools('spring-kafka'))('managing topics', () => {
  let cluster: ListenerCluster;

  beforeAll(async () => {
    cluster = await ListenerCluster.start({ nodes: 3 });
  });
  afterAll(() => cluster?.[Symbol.asyncDispose]());

  test("Spring's KafkaAdmin creates a topic, leaves it alone at the second start, and then changes it", async () => {
    const command = javaCommand(join(DRIVERS, 'SpringTopics.java'), cluster.dir, toolPath('spring-kafka'));
    const start = async (...args: string[]) => {
      await new Program('Spring', [...command, cluster.bootstrap, ...args]).finish();
      const { partitions, ...topic } = await cluster.client.admin.describeTopic('spring');
      return { ...topic, partitions: partitions.length };
    };
    const created = await start('1', '1000');
    expect(await start('1', '1000')).toEqual(created);
    expect(await start('2', '5000')).toMatchObject({
      id: created.id,
      partitions: 2,
      compactionOptions: { minLagMs: 5_000 },
    });
  });

  test('kafka-topics and kafka-configs', async () => {
    const tools = new Program('tools', javaCommand(join(DRIVERS, 'TopicTools.java'), cluster.dir));
    const attempt = async (command: string): Promise<string> => {
      const first = tools.lines.length;
      tools.write([`${command} --bootstrap-server ${cluster.bootstrap}`]);
      await tools.until(command, () => tools.lines.includes('finished', first));
      return tools.lines.slice(first, -1).join('\n');
    };
    const run = async (command: string): Promise<string> => {
      const output = await attempt(command);
      expect(output, command).not.toMatch(/^failed$/m);
      return output;
    };
    const own = async () => (await run('configs --describe --topic prices')).match(/(?<=^ +)\S+/gm)?.toSorted();

    const create = 'topics --create --topic prices --partitions 2 --replication-factor 2 --config segment.ms=60000';
    await run(create);
    await run(`${create} --if-not-exists`);
    expect(await attempt(create)).toContain('already exists');
    await run('topics --create --topic placed --replica-assignment 1,2,3');
    expect(await run('topics --list --exclude-internal --topic p.*')).toBe('placed\nprices');

    const file = join(cluster.dir, 'topic.properties');
    writeFileSync(file, 'max.message.bytes=2000000\n');
    await run('configs --alter --topic prices --add-config cleanup.policy=[delete,compact],retention.ms=-1');
    await run(`configs --alter --entity-type topics --entity-name prices --add-config-file ${file}`);
    await run('configs --alter --topic prices --delete-config segment.ms');
    expect(await attempt('configs --alter --topic prices --add-config segment.ms=soon')).toContain('failed');
    expect(await own()).toEqual(['cleanup.policy=delete,compact', 'max.message.bytes=2000000', 'retention.ms=-1']);
    expect(await run('configs --describe --topic prices --all')).toContain('segment.ms=604800000');
    expect(await run('configs --describe --entity-type topics')).toContain('max.message.bytes=2000000');
    expect(await run('configs --describe --broker 1 --all')).toContain('log.retention.ms=-1');

    await run('topics --alter --topic prices --partitions 3');
    await run('topics --alter --topic placed --partitions 4 --replica-assignment 1,2,3,1');
    const described = await run('topics --describe --topic prices --partition-size-limit-per-response 1');
    expect(described).toMatch(/PartitionCount: 3\s+ReplicationFactor: 2\s+Configs: .*retention\.ms=-1/);
    expect(await run(`topics --describe --topic-id ${/TopicId: (\S+)/.exec(described)![1]}`)).toContain('prices');
    expect(await run('topics --describe --topics-with-overrides --topic p.*')).toMatch(/^Topic: prices.*$/);
    for (const action of ['--describe', '--delete', '--alter --partitions 2']) {
      await run(`topics ${action} --topic missing --if-exists`);
    }

    const reports = async (topic: string, expected: string) => {
      const found: string[] = [];
      for (const filter of ['under-replicated', 'at-min-isr', 'under-min-isr', 'unavailable']) {
        if ((await attempt(`topics --describe --topic ${topic} --${filter}-partitions`)) !== '') found.push(filter);
      }
      return found.join(' ') === expected;
    };
    await tools.until('a healthy topic', () => reports('prices', ''));
    await cluster.killLeader('placed');
    await tools.until('a degraded topic', () => reports('prices', 'under-replicated at-min-isr'));
    expect(await run('topics --describe --topic placed --unavailable-partitions')).toContain('Partition: 0');
    expect(await run('topics --describe --topic placed --under-min-isr-partitions')).toContain('Partition: 0');
    await run('topics --delete --topic p.*');
    expect(await run('topics --list --topic p.*')).toBe('');
  });
});
