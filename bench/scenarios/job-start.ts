/** The time from the append of a job to the start of its handler, at a fixed rate that the workers sustain. */
import type { Client } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { figureOf } from '../result.ts';
import { RoundTrips } from '../round-trips.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import { distributionOf } from '../statistics.ts';
import { warmUp } from '../warm-up.ts';

const NODES = 3;
const PARTITIONS = 3;
const SIZE = 100;

export const jobStart: Scenario = defineScenario({
  name: 'job-start',
  description: 'Work queues: the time from an append to the start of its job, at a fixed rate.',
  options: {
    rate: { default: 250, least: 1, description: 'jobs per second' },
    seconds: { default: 3, least: 1, description: 'seconds of a repeat' },
    repeats: { default: 3, least: 1, description: 'repeats, after the warm-up' },
  },
  async run(context, { rate, seconds, repeats }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    const jobs = await startQueue(cluster, await connectTo(context, cluster), [SIZE]);
    await warmUp(1, () => jobs.one());
    const before = await cluster.look();
    const p50s: number[] = [];
    const p99s: number[] = [];
    for (let repeat = 1; repeat <= repeats; repeat++) {
      const { p50, p99 } = distributionOf(await jobs.atRate(rate, seconds));
      context.log(`${nameOfRepeat(repeat)}: p50 ${p50.toFixed(2)} ms`);
      p50s.push(p50);
      p99s.push(p99);
    }
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'append to start, p50', unit: 'ms', better: 'lower' }, p50s),
        figureOf({ name: 'append to start, p99', unit: 'ms', better: 'lower' }, p99s),
      ],
      processes: cluster.useBetween(before, await cluster.look()),
      notes: ['Times start when a job was planned.'],
    };
  },
});

/** Creates a queue with a producer and one worker. */
export async function startQueue(cluster: BenchCluster, client: Client, sizes: readonly number[]): Promise<RoundTrips> {
  await cluster.createTopic('jobs', PARTITIONS);
  await client.admin.ensureQueue({ topic: 'jobs', name: 'work' });
  const topic = client.topic('jobs');
  const producer = topic.producer();
  const jobs = new RoundTrips(sizes, (value) => producer.send({ value }));
  topic.queue('work').work(({ value }) => jobs.received(value), { concurrency: 10 });
  return jobs;
}
