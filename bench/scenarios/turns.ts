/** A work queue that serves its keys round robin: how long single jobs of other keys wait beside one key's backlog. */
import { type Client, json } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { figureOf } from '../result.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import { distributionOf } from '../statistics.ts';

const NODES = 3;
const SIZE = 256;
const TOPIC = 'turns';
const TARGET_MS = 100;

export const turns: Scenario = defineScenario({
  name: 'turns',
  description: "Work queues by key: the delay of single jobs beside one customer's backlog.",
  options: {
    backlog: { default: 1_000_000, least: 1, description: 'jobs of one key that wait, in one partition' },
    jobs: { default: 200, least: 1, description: 'single jobs of a repeat, each with a key of its own' },
    pause: { default: 20, least: 1, description: 'ms between two of them' },
    concurrency: { default: 20, least: 1, description: 'handlers that run at a time' },
    handling: { default: 5, least: 0, description: 'ms that a job takes' },
    repeats: { default: 3, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, { backlog, jobs, pause, concurrency, handling, repeats }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    await cluster.createTopic(TOPIC);
    const client = await connectTo(context, cluster);
    await client.admin.ensureQueue({ topic: TOPIC, name: 'work', share: 'key' });
    await appendBacklog(client, backlog);
    context.log(`${backlog} jobs of one key wait`);
    const begun = new Map<string, number>();
    const worker = client
      .topic(TOPIC)
      .queue('work')
      .work(
        async ({ key }) => {
          const name = new TextDecoder().decode(key);
          if (name !== 'customer') begun.set(name, performance.now());
          await sleep(handling);
        },
        { concurrency },
      );
    const singles = client.topic(TOPIC, json());
    const [p50s, p99s]: [number[], number[]] = [[], []];
    for (let repeat = 0; repeat <= repeats; repeat++) {
      const sent = new Map<string, number>();
      for (let at = 0; at < jobs; at++) {
        const key = `${repeat}-${at}`;
        sent.set(key, performance.now());
        void singles.append({ key, value: at });
        await sleep(pause);
      }
      while ([...sent.keys()].some((key) => !begun.has(key))) await sleep(pause);
      const { p50, p99 } = distributionOf([...sent].map(([key, ms]) => begun.get(key)! - ms));
      context.log(`${nameOfRepeat(repeat)}: p50 ${p50.toFixed(1)} ms, p99 ${p99.toFixed(1)} ms`);
      if (repeat === 0) continue;
      p50s.push(p50);
      p99s.push(p99);
    }
    const { partitions } = await client.admin.describeQueue(TOPIC, 'work');
    if (partitions[0]!.lag === 0) throw new Error('the backlog ended before the measurement: use a larger one');
    await worker.drain();
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'append to handler, p50', unit: 'ms', better: 'lower' }, p50s),
        figureOf({ name: 'append to handler, p99', unit: 'ms', better: 'lower', target: TARGET_MS }, p99s),
      ],
    };
  },
});

async function appendBacklog(client: Client, count: number): Promise<void> {
  const values = makeValues(VALUES, SIZE);
  const producer = client.topic(TOPIC).producer();
  const key = new TextEncoder().encode('customer');
  for (let n = 0; n < count; n++) {
    if (!producer.enqueue({ key, value: values[n % VALUES]! })) await producer.drained();
  }
  await producer.close();
}

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
