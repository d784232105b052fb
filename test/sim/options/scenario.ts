/** What a run of `job-options` draws before it begins: the topic, its queues, and what an operator does meanwhile. */
import type { Prng } from '../../raft/support/prng.ts';
import { drawQueue } from './draws.ts';
import type { QueueRules } from './story.ts';

export const TOPIC = 'errands';

export interface Scenario {
  readonly topic: { readonly name: string; readonly streams: boolean; readonly partitions: number };
  readonly retention: { readonly maxAgeMs?: number; readonly maxBytes?: number } | undefined;
  readonly queues: readonly QueueRules[];
  /** A queue that is created over existing jobs, during the faults. */
  readonly laterQueue: QueueRules | undefined;
  readonly hasSteps: boolean;
  readonly hasRedrives: boolean;
  readonly addsPartition: boolean;
  /** The first so many jobs are marked records, as in old data. */
  readonly markedJobs: number;
}

const [BY_AGE, BY_SIZE] = [{ maxAgeMs: 1_000 }, { maxBytes: 48 * 1024 }];

export function drawScenario(random: Prng): Scenario {
  const topic = { name: TOPIC, streams: random.chance(0.4), partitions: random.pick([1, 1, 2]) };
  const queues = ['deliver', 'audit'].slice(0, random.pick([1, 1, 2])).map((name) => drawQueue(random, name));
  const laterQueue = random.chance(0.35) ? drawQueue(random, 'archive') : undefined;
  return {
    topic,
    retention: random.pick([undefined, BY_AGE, BY_AGE, BY_AGE, BY_SIZE, { ...BY_AGE, ...BY_SIZE }]),
    queues,
    laterQueue,
    hasSteps: random.chance(0.3) || [...queues, laterQueue].some((queue) => queue?.retries === 'step'),
    hasRedrives: random.chance(0.6),
    // A topic with streams or a limit per key cannot grow.
    addsPartition: !topic.streams && random.chance(0.4) && [...queues, laterQueue].every((queue) => !queue?.perKey),
    markedJobs: topic.streams ? random.pick([0, 15, 40]) : 0,
  };
}
