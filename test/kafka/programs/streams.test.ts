/** A Kafka Streams application with a repartition topic and a state store. */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { propertiesText } from '../../../bench/kafka/apache-kafka.ts';
import { utf8 } from '../../../src/client/index.ts';
import { HAS_KAFKA } from '../../support/apache-kafka.ts';
import { eventually } from '../../support/eventually.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { javaCommand } from '../support/java.ts';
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
