/** How long it takes to look up one job beside a backlog: by its id, as its page in the console does, and by key. */
import { type Client, Reject, utf8 } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { figureOf } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';

const NODES = 3;
const SIZE = 256;
const TOPIC = 'jobs';
const QUEUE = 'work';
const OLDEST_KEY = 'oldest';
const STEPS = 10;
const TARGET_MS = 300;

export const job: Scenario = defineScenario({
  name: 'job',
  description: 'Work queues: the time to look up one job beside a backlog.',
  options: {
    backlog: { default: 1_000_000, least: 1, description: 'waiting jobs, in one partition' },
    repeats: { default: 5, least: 1, description: 'repeats; the first one finds the caches cold' },
  },
  async run(context, { backlog, repeats }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    await cluster.createTopic(TOPIC);
    const client = await connectTo(context, cluster);
    const { admin } = client;
    await admin.ensureQueue({ topic: TOPIC, name: QUEUE, steps: true });
    const dead = await appendDeadJob(client);
    await appendBacklog(client, backlog);
    context.log(`${backlog} jobs wait`);
    const waiting = dead.replace(/\d+$/, String(Math.ceil(backlog / 2)));
    const lookups: readonly (readonly [name: string, look: () => Promise<boolean>, target?: number])[] = [
      ['dead job with steps', async () => (await admin.getJob(TOPIC, QUEUE, dead)).steps!.length > STEPS, TARGET_MS],
      ['waiting job', async () => (await admin.getJob(TOPIC, QUEUE, waiting)).state === 'waiting', TARGET_MS],
      ['oldest job by key', async () => (await admin.getJob(TOPIC, QUEUE, { key: OLDEST_KEY })).job === dead],
    ];
    const figures = [];
    for (const [name, look, target] of lookups) {
      const samples: number[] = [];
      for (let repeat = 0; repeat < repeats; repeat++) {
        const begunMs = performance.now();
        if (!(await look())) throw new Error(`the lookup of the ${name} had a wrong result`);
        samples.push(performance.now() - begunMs);
      }
      figures.push(figureOf({ name, unit: 'ms', better: 'lower', ...(target && { target }) }, samples));
    }
    return { durability: durabilityOf(NODES, context.machine.fileSystem), figures };
  },
});

/** @returns the id of the job. */
async function appendDeadJob(client: Client): Promise<string> {
  const topic = client.topic(TOPIC, utf8);
  await topic.append({ key: OLDEST_KEY, value: 'fails after its steps' });
  let failed = (_id: string): void => undefined;
  const id = new Promise<string>((resolve) => {
    failed = resolve;
  });
  const worker = topic.queue(QUEUE).work(
    async (attempt) => {
      for (let step = 0; step < STEPS; step++) await attempt.step(`step ${step}`, () => ({ step }));
      throw new Reject('no address');
    },
    { onFailed: (attempt) => failed(attempt.id) },
  );
  await id;
  await worker.drain();
  return await id;
}

async function appendBacklog(client: Client, count: number): Promise<void> {
  const values = makeValues(VALUES, SIZE);
  const producer = client.topic(TOPIC).producer();
  for (let n = 0; n < count; n++) {
    if (!producer.enqueue({ key: Buffer.from(`order-${n}`), value: values[n % VALUES]! })) await producer.drained();
  }
  await producer.close();
}
