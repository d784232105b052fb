/** The programs behind Kafka's shell scripts, on three nodes. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { HAS_KAFKA } from '../../support/apache-kafka.ts';
import { kafkaCommand } from '../support/java.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';
import { Program } from '../support/program.ts';

const TOOLS = {
  acls: 'org.apache.kafka.tools.AclCommand',
  'console-consumer': 'org.apache.kafka.tools.consumer.ConsoleConsumer',
  'console-producer': 'org.apache.kafka.tools.ConsoleProducer',
  'consumer-groups': 'org.apache.kafka.tools.consumer.group.ConsumerGroupCommand',
  'delete-records': 'org.apache.kafka.tools.DeleteRecordsCommand',
  'get-offsets': 'org.apache.kafka.tools.GetOffsetShell',
};

describe.skipIf(!HAS_KAFKA)("Kafka's tools", () => {
  let cluster: ListenerCluster;

  beforeAll(async () => {
    cluster = await ListenerCluster.start({ nodes: 3 });
  });
  afterAll(() => cluster?.[Symbol.asyncDispose]());

  const start = (tool: keyof typeof TOOLS, flags: string): Program =>
    new Program(tool, kafkaCommand(TOOLS[tool], '--bootstrap-server', cluster.bootstrap, ...flags.split(' ')));
  const run = async (tool: keyof typeof TOOLS, flags: string): Promise<string> =>
    (await start(tool, flags).finish()).join('\n');

  test('produce, consume, manage a group and delete records', async () => {
    await cluster.client.admin.ensureTopic({ name: 'orders' });
    await start('console-producer', '--topic orders').write(['a', 'b', 'c']).finish();
    const inGroup = '--topic orders --group billing';
    expect(await run('console-consumer', `${inGroup} --from-beginning --max-messages 2`)).toBe('a\nb');
    expect(await run('consumer-groups', '--list')).toBe('billing');
    expect(await run('consumer-groups', '--describe --group billing')).toMatch(/^billing +orders +0 +2 +3 +1 /m);
    await run('consumer-groups', `${inGroup} --reset-offsets --to-offset 1 --execute`);
    expect(await run('console-consumer', `${inGroup} --max-messages 2`)).toBe('b\nc');
    await run('consumer-groups', '--delete --group billing');
    await expect(cluster.client.admin.describeGroup('billing')).rejects.toMatchObject({ code: 'GROUP_NOT_FOUND' });

    const file = join(cluster.dir, 'offsets.json');
    writeFileSync(file, JSON.stringify({ version: 1, partitions: [{ topic: 'orders', partition: 0, offset: 2 }] }));
    await run('delete-records', `--offset-json-file ${file}`);
    expect(await run('get-offsets', '--topic orders --time earliest')).toBe('orders:0:2');
  });

  test('name the command that replaces ACLs', async () => {
    const acls = start('acls', '--list');
    await acls.failure();
    expect(acls.lines.join('\n')).toContain('logdrive user');
  });
});
