/** Work queues: records that are appended, given to workers and settled, all at the same time. */
import { BenchCluster, durabilityOf, type Look } from '../bench-cluster.ts';
import { connectTo, openProducer, produceAll, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { figureOf } from '../result.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';

const NODES = 3;
const SIZE = 100;
/** The target, at ten records per request. */
const TARGET_PER_SECOND = 50_000;

export const work: Scenario = defineScenario({
  name: 'work',
  description: 'Work queues: records settled per second, while others are produced.',
  options: {
    records: { default: 300_000, least: 1, description: 'records per repeat' },
    partitions: { default: 3, least: 1, description: 'partitions of the topic' },
    workers: { default: 10, least: 1, description: 'workers, all in one client process' },
    concurrency: { default: 15, least: 1, description: 'handlers of a worker that run at a time' },
    history: { default: 0, least: 0, description: '1: the queue has history, and each job returns a result' },
    repeats: { default: 5, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, { records, partitions, workers, concurrency, history, repeats }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    const values = makeValues(VALUES, SIZE);
    const samples: number[] = [];
    let before: Look | undefined;
    for (let repeat = 0; repeat <= repeats; repeat++) {
      const topic = `work-${repeat}`;
      // The first repeat is a warm-up for the nodes and the client.
      if (repeat === 1) before = await cluster.look();
      await cluster.createTopic(topic, partitions);
      const client = await connectTo(context, cluster);
      await client.admin.ensureQueue({ topic, name: 'work', ...(history > 0 && { history: true }) });
      let settled = 0;
      let finish = (): void => undefined;
      const finished = new Promise<void>((resolve) => {
        finish = resolve;
      });
      const pools = Array.from({ length: workers }, () =>
        client
          .topic(topic)
          .queue('work')
          .work(
            () => {
              settled += 1;
              if (settled === records) finish();
              return history > 0 ? { receipt: settled } : undefined;
            },
            { concurrency },
          ),
      );
      const producer = await openProducer(client, { topic, values });
      const begunMs = performance.now();
      await Promise.all([produceAll(producer, values, records - 1), finished]);
      await Promise.all(pools.map((pool) => pool.drain()));
      const perSecond = (records * 1_000) / (performance.now() - begunMs);
      await producer.close();
      await client.close();
      context.log(`${nameOfRepeat(repeat)}: ${Math.round(perSecond)} records/s`);
      if (repeat > 0) samples.push(perSecond);
    }
    const target = history > 0 ? Math.round(TARGET_PER_SECOND / 3) : TARGET_PER_SECOND;
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures: [figureOf({ name: 'settled', unit: 'records/s', better: 'higher', target }, samples)],
      processes: cluster.useBetween(before!, await cluster.look()),
    };
  },
});
