/** Kafka Streams applications with repartition topics and state stores. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { propertiesText } from '../../../bench/kafka/apache-kafka.ts';
import { nodePlatform, utf8 } from '../../../src/client/index.ts';
import { runMirror } from '../../../src/tools/mirror/mirror.ts';
import { runProgram } from '../../processes/support/command-line.ts';
import { HAS_KAFKA } from '../../support/apache-kafka.ts';
import { eventually } from '../../support/eventually.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { QUICK } from '../../tools/mirror/support.ts';
import { javaCommand } from '../support/java.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';
import { Program, WAIT_MS } from '../support/program.ts';
import { Guide } from './guide.ts';

const CHANGELOG = 'counter-counts-changelog';
const PAGES = Array.from({ length: 20 }, (_, at) => `page${at}`);
const VISITS_PER_ROUND = 50;

test.skipIf(!HAS_KAFKA)(
  "Kafka Streams counts through a leader's crash, and restores a compacted changelog",
  async () => {
    const guide = await Guide.follow('Kafka Streams', ['--compaction-lag-ms-max', '1000']);
    const { cluster } = guide;
    for (const name of ['visits', 'totals']) await cluster.client.admin.ensureTopic({ name, partitions: 2 });
    const start = (stateDir: string): Program => {
      const settings = propertiesText({
        'state.dir': join(cluster.dir, stateDir),
        // Every update reaches the changelog, so that compaction has records to remove.
        'statestore.cache.max.bytes': 0,
        'commit.interval.ms': 500,
        'repartition.purge.interval.ms': 500,
        // No session ends during the test, and the second process replaces the first at once.
        'main.consumer.session.timeout.ms': HANG_MS,
        'main.consumer.group.instance.id': 'only',
      });
      const file = guide.write('streams.properties', guide.block('properties') + settings);
      const command = [...javaCommand('test/kafka/programs/apps/Counter.java', cluster.dir), file];
      return new Program('Counter', command, guide.envOf('counter'));
    };
    let visits = 0;
    const visitAndCount = async (counter: Program): Promise<void> => {
      const topic = cluster.client.topic('visits', utf8);
      for (let visitor = 0; visitor < VISITS_PER_ROUND; visitor++) {
        await Promise.all(PAGES.map((value) => topic.append({ key: `visitor${visitor}`, value })));
      }
      visits += VISITS_PER_ROUND;
      await counter.until('the totals', async () => (await cluster.read('totals')).length >= visits * PAGES.length);
      const totals = new Map((await cluster.read('totals')).map(({ key, value }) => [key, Number(value)]));
      expect(totals).toEqual(new Map(PAGES.map((page) => [page, visits])));
    };

    const first = start('first');
    await visitAndCount(first);
    await Promise.all([visitAndCount(first), cluster.killLeader(CHANGELOG)]);
    await first.until('the repartition topic to be purged', async () => {
      return (await cluster.read('counter-counts-repartition')).length === 0;
    });
    await first.finish();
    const isCompacted = async (): Promise<boolean> => (await cluster.read(CHANGELOG)).length === PAGES.length;
    await eventually(isCompacted, { what: 'the compaction of the changelog', timeoutMs: WAIT_MS, pollMs: 200 });

    const second = start('empty');
    await visitAndCount(second);
    expect(second.events('restored').reduce((sum, records) => sum + Number(records), 0)).toBe(PAGES.length);
  },
);

test.skipIf(!HAS_KAFKA)(
  'a table with empty and null values survives compaction, a restore and a promotion',
  async () => {
    const changelog = 'table-notes-changelog';
    const options = { nodes: 1, flags: ['--compaction-lag-ms-max', '1000'] };
    await using source = await ListenerCluster.start(options);
    await using restored = await ListenerCluster.start(options);
    await using promoted = await ListenerCluster.start(options);
    const logdrive = async (...words: string[]): Promise<void> => {
      const { code, stderr } = await runProgram(words, { env: { LOGDRIVE_TIMEOUT: '2m' } });
      expect(code, stderr).toBe(0);
    };
    const keysIn = async (cluster: ListenerCluster) => (await cluster.read(changelog)).map(({ key }) => key).join();
    const untilCompacted = (cluster: ListenerCluster) =>
      eventually(async () => (await keysIn(cluster)) === 'blank,text', { what: 'compaction', timeoutMs: WAIT_MS });
    const java = javaCommand('test/kafka/programs/apps/Table.java', source.dir);
    const expectTable = async (cluster: ListenerCluster): Promise<void> => {
      const file = join(cluster.dir, 'table.properties');
      const settings = {
        'application.id': 'table',
        'bootstrap.servers': cluster.bootstrap,
        'state.dir': join(cluster.dir, 'state'),
        'main.consumer.group.instance.id': 'only',
        'topic.delete.retention.ms': 1_000,
      };
      writeFileSync(file, propertiesText(settings));
      const table = new Program('Table', [...java, file]);
      await table.until('the start', () => table.events('state').at(-1) === 'RUNNING');
      await untilCompacted(cluster);
      await table.finish();
      expect(table.events('row')).toEqual(['blank=', 'text=new']);
    };

    await source.client.admin.createTopic({ name: 'notes' });
    await source.client
      .topic('notes', utf8)
      .appendBatch([
        ...['blank', 'gone', 'text'].map((key) => ({ key, value: 'old' })),
        { key: 'blank', value: '' },
        { key: 'gone', value: '', isNull: true },
        { key: 'text', value: 'new' },
      ]);
    await expectTable(source);
    // From now on, the table can come only from its changelog.
    await source.client.admin.trim('notes', 6);
    await expectTable(source);

    const backup = join(source.dir, 'backup');
    await logdrive('snapshot', 'save', backup, '-s', source.urls[0]!);
    await logdrive('snapshot', 'restore', backup, '-s', restored.urls[0]!);
    await expectTable(restored);

    const stop = new AbortController();
    const clients = { source: source.client, target: promoted.client, sourceName: 'source' };
    const quiet = { discarded: new Set<string>(), log: () => undefined, onSession: () => undefined };
    const mirror = runMirror({ env: nodePlatform, intervals: QUICK, topics: ['*'], ...clients, ...quiet }, stop.signal);
    try {
      await untilCompacted(promoted);
      await eventually(() => promoted.read('notes'), { what: 'the copy of the input', timeoutMs: WAIT_MS });
    } finally {
      stop.abort();
      await mirror;
    }
    await logdrive('mirror', 'promote', '--to', promoted.urls[0]!, '-t', '*');
    await expectTable(promoted);
  },
);
