/** A million named reminders with keys: what they cost each node, and how long they delay a new leader. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from '../../src/client/index.ts';
import { JOBS_PER_LIST_MAX } from '../../src/protocol/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { figureOf } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';

const NODES = 3;
const TOPIC = 'reminders';
const CONTROL_TOPIC = 'records';
/** About the size of a reminder with its key and options. */
const CONTROL_BYTES = 256;
const LISTS_IN_FLIGHT = 4;
const AFTER_MS = 30 * 86_400_000;
const MEMORY_TARGET_MB = 300;
const START_TARGET_MS = 5_000;
const SETTLE_MS = 2_000;

export const reminders: Scenario = defineScenario({
  name: 'reminders',
  description: 'Named, delayed jobs with keys: memory per node, and the first job after SIGKILL of the leader.',
  options: {
    jobs: { default: 1_000_000, least: 1, description: 'reminders, each with its own key and name' },
    ordered: { default: 0, least: 0, description: "1: the queue has order: 'key' instead of perKey: 2" },
    kills: { default: 3, least: 1, description: 'number of killed leaders, one after the other' },
  },
  async run(context, { jobs, ordered, kills }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    const client = await connectTo(context, cluster);
    await cluster.createTopic(TOPIC);
    await client.admin.ensureQueue({ topic: TOPIC, name: 'work', ...(ordered > 0 ? { order: 'key' } : { perKey: 2 }) });
    const [topic, value] = [client.topic(TOPIC), new Uint8Array(100)];
    let onStart = (): void => undefined;
    const worker = topic.queue('work').work(() => onStart());
    const runOne = (): Promise<unknown> =>
      Promise.all([new Promise<void>((resolve) => (onStart = resolve)), topic.enqueue({ value, key: keyOf(0) })]);
    const residentMb = async (): Promise<readonly number[]> =>
      (await cluster.look()).nodes.map(({ sample }) => sample.rssBytes / 1e6);
    await runOne();
    const idleMb = await residentMb();
    await cluster.createTopic(CONTROL_TOPIC);
    await appendRecords(client, jobs);
    const busyMb = await residentMb();

    let next = 0;
    const nextJob = () => ({ value, key: keyOf(next), name: `reminder-${next++}`, afterMs: AFTER_MS });
    const enqueueAll = async (): Promise<void> => {
      while (next < jobs)
        await topic.enqueue(Array.from({ length: Math.min(JOBS_PER_LIST_MAX, jobs - next) }, nextJob));
    };
    const begunMs = performance.now();
    await Promise.all(Array.from({ length: LISTS_IN_FLIGHT }, enqueueAll));
    const perSecond = (jobs * 1_000) / (performance.now() - begunMs);
    await delay(SETTLE_MS);
    const fullMb = await residentMb();
    const addedTo = (before: readonly number[]): number => Math.max(...fullMb.map((mb, node) => mb - before[node]!));
    context.log(`enqueued ${Math.round(perSecond)} jobs/s; the nodes take ${fullMb.map(Math.round).join(', ')} MB`);

    const starts: number[] = [];
    for (let kill = 1; kill <= kills; kill++) {
      const leader = await cluster.leaderOf(TOPIC);
      const killedMs = performance.now();
      await leader.kill();
      await runOne();
      starts.push(performance.now() - killedMs);
      context.log(`kill ${kill} of ${kills}, ${leader.id}: a job started after ${starts.at(-1)!.toFixed(0)} ms`);
      leader.start();
      await leader.ready(120_000);
      await cluster.caughtUp(leader, TOPIC, 1 + jobs + kill, 120_000);
      await delay(SETTLE_MS);
    }
    await worker.drain();
    const memory = {
      name: 'memory beyond an idle node',
      unit: 'MB',
      better: 'lower',
      target: MEMORY_TARGET_MB,
    } as const;
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'enqueued', unit: 'records/s', better: 'higher' }, [perSecond]),
        figureOf(memory, [addedTo(idleMb)]),
        figureOf({ name: 'memory beyond a busy node', unit: 'MB', better: 'lower' }, [addedTo(busyMb)]),
        figureOf({ name: 'kill to first job', unit: 'ms', better: 'lower', target: START_TARGET_MS }, starts),
      ],
    };
  },
});

/** Any traffic fills a node's caches and buffers, so they are filled before the reminders are measured. */
async function appendRecords(client: Client, count: number): Promise<void> {
  const [producer, value] = [client.topic(CONTROL_TOPIC).producer(), new Uint8Array(CONTROL_BYTES)];
  for (let n = 0; n < count; n++) if (!producer.enqueue({ value })) await producer.drained();
  await producer.close();
}

function keyOf(customer: number): Uint8Array {
  return new TextEncoder().encode(`customer-${customer}`);
}
