/**
 * Compares how long an admin page takes to list jobs with their values, newest first. logdrive and BullMQ have the
 * same jobs, and are measured in turn from this process.
 */
import { mkdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { bullmq } from '../peers/bullmq.ts';
import { PEER_TEXTS } from '../peers/index.ts';
import { Settled } from '../peers/pace.ts';
import type { PortSettings } from '../peers/peer.ts';
import { PeersDir } from '../peers/peers-dir.ts';
import { ratioOf } from '../peers/ratios.ts';
import { type Figure, figureOf, type Ratio } from '../result.ts';
import { type BenchContext, defineScenario, type Scenario } from '../scenario.ts';

const NODES = 3;
const QUEUE = 'jobs';
const JOBS_A_CALL = 250;
const HANDLERS = 100;
const WARM_UP_REPEATS = 10;
const TARGET_RATIO = 2;
const STATES = ['waiting', 'completed'] as const;

interface Value {
  readonly n: number;
  readonly text: string;
}

interface Side {
  readonly label: string;
  /** The server behind the library, with its durability. */
  readonly server: string;
  add(values: readonly Value[]): Promise<unknown>;
  /** Runs this many jobs, which are all that the queue has. */
  complete(count: number): Promise<void>;
  list(state: (typeof STATES)[number], count: number): Promise<readonly (Value | undefined)[]>;
}

export const jobList: Scenario = defineScenario({
  name: 'job-list',
  description: 'Work queues of logdrive and BullMQ: listing waiting and completed jobs with their values.',
  options: {
    count: { default: 1_000, least: 1, description: 'jobs per list' },
    backlog: { default: 10_000, least: 0, description: 'older jobs in the same state' },
    size: { default: 256, least: 0, description: 'characters of text in a value' },
    repeats: { default: 21, least: 1, description: `repeats, after ${WARM_UP_REPEATS} that are not counted` },
  },
  texts: { 'peers-dir': PEER_TEXTS['peers-dir'] },
  async run(context, { count, backlog, size, repeats }, texts) {
    const tools = new PeersDir(resolve(texts['peers-dir']!));
    const missing = await bullmq.missing(tools);
    const sides = [await openLogdrive(context)];
    if (missing.length === 0) sides.push(await openBullmq(context, tools));
    const total = backlog + count;
    const text = 'x'.repeat(size);
    for (let first = 0; first < total; first += JOBS_A_CALL) {
      const values = Array.from({ length: Math.min(JOBS_A_CALL, total - first) }, (_, at) => ({ n: first + at, text }));
      for (const side of sides) await side.add(values);
    }

    const figures: Figure[] = [];
    const ratios: Ratio[] = [];
    for (const state of STATES) {
      if (state === 'completed') for (const side of sides) await side.complete(total);
      const samples = sides.map((): number[] => []);
      for (let repeat = -WARM_UP_REPEATS; repeat < repeats; repeat++) {
        for (const [at, side] of sides.entries()) {
          const begunMs = performance.now();
          const listed = await side.list(state, count);
          if (repeat >= 0) samples[at]!.push(performance.now() - begunMs);
          const whole = new Set(listed.filter((value) => value?.text === text).map((value) => value!.n)).size;
          if (whole !== count) throw new Error(`${side.label} listed ${whole} of ${count} ${state} jobs with values`);
        }
      }
      const spec = { name: `listing ${count} ${state} jobs with values`, unit: 'ms', better: 'lower' } as const;
      figures.push(
        ...sides.map(({ label }, at) => figureOf({ ...spec, name: `${spec.name}: ${label}` }, samples[at]!)),
      );
      const [logdrive, theirs] = samples as [number[], number[]?];
      if (theirs === undefined) continue;
      const pairs = { peer: sides[1]!.server, client: sides[1]!.label, logdrive, theirs };
      ratios.push(ratioOf({ spec: { ...spec, target: TARGET_RATIO }, ...pairs }));
    }
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures,
      ...(ratios.length > 0 && { ratios }),
      notes: missing.map((each) => `BullMQ is skipped; missing: ${each}.`),
    };
  },
});

async function openLogdrive(context: BenchContext): Promise<Side> {
  const dir = join(context.dir, 'logdrive');
  await mkdir(dir);
  const client = await connectTo(context, await BenchCluster.start({ ...context, dir }, { nodes: NODES }));
  const queue = await client.queue<Value>(QUEUE);
  return {
    label: 'logdrive',
    server: durabilityOf(NODES, context.machine.fileSystem),
    add: (values) => queue.enqueue(values.map((value) => ({ value }))),
    async complete(count) {
      const settled = new Settled();
      const worker = queue.work(({ value }) => value.n, { concurrency: HANDLERS, onCompleted: () => settled.add() });
      await settled.all(count);
      await worker.drain();
    },
    async list(state, count) {
      const values = [];
      for await (const job of queue.listJobs({ state, values: true, newest: true, count })) values.push(job.value);
      return values;
    },
  };
}

// The types of the library that are used here.
interface Library {
  readonly Queue: new (
    name: string,
    options: object,
  ) => {
    addBulk(jobs: readonly object[]): Promise<unknown>;
    getJobs(state: string, start: number, end: number): Promise<readonly { readonly data: Value }[]>;
    close(): Promise<void>;
  };
  readonly Worker: new (
    name: string,
    handler: (job: { readonly data: Value }) => Promise<number>,
    options: object,
  ) => { on(event: 'completed', listener: () => void): void; close(): Promise<void> };
}

async function openBullmq(context: BenchContext, tools: PeersDir): Promise<Side> {
  const dir = join(context.dir, 'redis');
  await mkdir(dir);
  const { label: server, clients } = await bullmq.start(context, tools, dir);
  const { label, settings } = clients[0]!;
  const connection = { host: '127.0.0.1', port: (settings as PortSettings).port };
  const library = await tools.load<Library>('bullmq');
  const queue = new library.Queue(QUEUE, { connection });
  context.cleanup.defer('the queue of BullMQ', () => queue.close());
  return {
    label,
    server,
    add: (values) => queue.addBulk(values.map((data) => ({ name: 'j', data }))),
    async complete(count) {
      const settled = new Settled();
      const worker = new library.Worker(QUEUE, async ({ data }) => data.n, { connection, concurrency: HANDLERS });
      worker.on('completed', () => settled.add());
      await settled.all(count).finally(() => worker.close());
    },
    list: async (state, count) => (await queue.getJobs(state, 0, count - 1)).map(({ data }) => data),
  };
}
