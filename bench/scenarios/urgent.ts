/** Priorities: how soon an urgent job starts behind a large backlog, and how many jobs start before it. */
import { setTimeout as delay } from 'node:timers/promises';
import { JOBS_PER_LIST_MAX } from '../../src/protocol/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { figureOf } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';

const NODES = 3;
const TOPIC = 'urgent';
const KEYS = 1_000;
const HANDLING_MS = 5;
const PAUSE_MS = 20;

export const urgent: Scenario = defineScenario({
  name: 'urgent',
  description: 'Priorities: the start of an urgent job behind a backlog.',
  options: {
    backlog: { default: 1_000_000, least: 1, description: 'jobs that wait, in one partition' },
    priority: { default: 0, least: 0, description: 'priority of the backlog, below 31' },
    perKey: { default: 0, least: 0, description: `perKey of the queue; the backlog has ${KEYS} keys` },
    jobs: { default: 100, least: 1, description: 'urgent jobs, one after the other' },
    concurrency: { default: 10, least: 1, description: 'handlers that run at a time' },
  },
  async run(context, { backlog, priority, perKey, jobs, concurrency }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    const client = await connectTo(context, cluster);
    await cluster.createTopic(TOPIC);
    await client.admin.ensureQueue({ topic: TOPIC, name: 'work', ...(perKey > 0 && { perKey }) });
    const [topic, value] = [client.topic(TOPIC), new Uint8Array(100)];
    for (let next = 0; next < backlog;) {
      const nextJob = () => ({ value, key: new TextEncoder().encode(`customer-${next++ % KEYS}`), priority });
      await topic.enqueue(Array.from({ length: Math.min(JOBS_PER_LIST_MAX, backlog - next) }, nextJob));
    }
    context.log(`${backlog} jobs wait`);
    let started = 0;
    let onUrgent = (): void => undefined;
    const worker = topic.queue('work').work(
      async ({ key }) => {
        if (key === undefined) onUrgent();
        else started += 1;
        await delay(HANDLING_MS);
      },
      { concurrency },
    );
    const [times, overtaken]: [number[], number[]] = [[], []];
    for (let job = 0; job < jobs; job++) {
      await delay(PAUSE_MS);
      const sentMs = performance.now();
      const start = new Promise<number>((resolve) => (onUrgent = () => resolve(started)));
      await topic.enqueue({ value, priority: 31 });
      const startedAtAck = started;
      overtaken.push(Math.max(0, (await start) - startedAtAck));
      times.push(performance.now() - sentMs);
    }
    if (started >= backlog) throw new Error('the backlog ended before the measurement: use a larger one');
    await worker.drain();
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'enqueue to handler', unit: 'ms', better: 'lower' }, times),
        figureOf({ name: 'jobs that started first, at most', unit: 'jobs', better: 'lower' }, [Math.max(...overtaken)]),
      ],
      notes: ['The jobs that started first were counted from the acknowledgment. The worker had prefetched them.'],
    };
  },
});
