/** Named jobs: the rate of enqueue(), and the latency of a lookup by name beside a large backlog. */
import assert from 'node:assert/strict';
import { JOB_HEADER } from '../../src/protocol/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { figureOf } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';
import { percentile } from '../statistics.ts';

const NODES = 3;
const TOPIC = 'names';
const CALLERS = 64;
/** The rest of the backlog is appended in batches, as the same records, because single calls would take minutes. */
const ENQUEUED_MAX = 20_000;
/** A lookup decodes the batch of its job, and enqueue() writes batches of one, so this must be small. */
const BATCH_RECORDS = 100;
const TARGET_MS = 10;

export const names: Scenario = defineScenario({
  name: 'names',
  description: 'Named jobs: enqueues per second, and getJob({ name }) beside a backlog.',
  options: {
    jobs: { default: 1_000_000, least: 1, description: 'waiting jobs, each with its own name' },
    lookups: { default: 500, least: 1, description: 'lookups of random names per repeat' },
    repeats: { default: 5, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, { jobs, lookups, repeats }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    const client = await connectTo(context, cluster);
    await client.admin.createTopic({ name: TOPIC, streams: true });
    await client.admin.ensureQueue({ topic: TOPIC, name: 'work' });
    const [topic, value] = [client.topic(TOPIC), new Uint8Array(100)];
    const enqueued = Math.min(jobs, ENQUEUED_MAX);
    const headers = [{ key: JOB_HEADER, value: Buffer.from('named') }];
    let next = 0;
    const nextRecord = () => ({ key: Buffer.from(`job-${next++}`), value, headers });
    while (next < jobs - enqueued) {
      await topic.appendBatch(Array.from({ length: Math.min(BATCH_RECORDS, jobs - enqueued - next) }, nextRecord));
    }
    const before = await cluster.look();
    const begunMs = performance.now();
    const enqueueAll = async (): Promise<void> => {
      while (next < jobs) await topic.enqueue({ name: `job-${next++}`, value });
    };
    await Promise.all(Array.from({ length: CALLERS }, enqueueAll));
    const perSecond = (enqueued * 1_000) / (performance.now() - begunMs);
    context.log(`enqueued ${Math.round(perSecond)} jobs/s`);
    const rounds: Float64Array[] = [];
    for (let repeat = 0; repeat <= repeats; repeat++) {
      const times = new Float64Array(lookups);
      for (let at = 0; at < lookups; at++) {
        const name = `job-${Math.floor(Math.random() * jobs)}`;
        const startMs = performance.now();
        const { key } = await client.admin.getJob(TOPIC, 'work', { name });
        times[at] = performance.now() - startMs;
        assert.equal(key, name);
      }
      if (repeat > 0) rounds.push(times.sort());
    }
    await client.close();
    const samplesOf = (p: number): readonly number[] => rounds.map((times) => percentile(times, p));
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'enqueued', unit: 'records/s', better: 'higher' }, [perSecond]),
        figureOf({ name: 'lookup p50', unit: 'ms', better: 'lower', target: TARGET_MS }, samplesOf(0.5)),
        figureOf({ name: 'lookup p99', unit: 'ms', better: 'lower' }, samplesOf(0.99)),
      ],
      processes: cluster.useBetween(before, await cluster.look()),
    };
  },
});
