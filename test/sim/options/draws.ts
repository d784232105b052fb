/** Draws each option of a job, and each setting of its queues, independently and from its whole range. */
import {
  JOB_BACKOFFS_MAX,
  JOB_DELAY_MS_MAX,
  JOB_DELIVERIES_MAX,
  JOB_NAME_BYTES_MAX,
  LATER_MS_MAX,
  PRIORITY_MAX,
} from '../../../src/protocol/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { fromRange } from '../workloads/ranges.ts';
import type { JobRequest, QueueRules } from './story.ts';

/** Retention carries waiting jobs, and packs their copies again, within a run. */
export const CARRY_SOON = { carryAfterMs: 500, repackAfterMs: 3_000 } as const;

export const VALUE_BYTES_MAX = 1_500;

const KEYS = ['ann', 'bob', 'cid', 'dan', 'eve', 'k'.repeat(JOB_NAME_BYTES_MAX)];
/** New names come into use after this many jobs. */
const JOBS_PER_NAME = 12;
/** Times that pass within a run. */
const SHORT_MS = 2_000;
/** Keeps `at` within its limit on a node whose clock is behind. */
const AT_MS_MAX = JOB_DELAY_MS_MAX - 7 * 86_400_000;

/** @param number Counts the jobs of the run. */
export function drawJob(random: Prng, number: number, nowMs: number): JobRequest {
  const sometimes = <T>(chance: number, draw: () => T): T | undefined => (random.chance(chance) ? draw() : undefined);
  const duration = (max: number): number => (random.chance(0.6) ? random.below(SHORT_MS) : fromRange(random, 0, max));
  const delay = (max: number): number => duration(max) - random.pick([0, 0, 0, 0.5, SHORT_MS]);
  const name = sometimes(0.6, () => {
    const short = `order-${Math.floor(number / JOBS_PER_NAME) + random.below(2)}`;
    return random.chance(0.1) ? short.padEnd(JOB_NAME_BYTES_MAX, '"') : short;
  });
  const timing = random.pick(['now', 'now', 'afterMs', 'at']);
  const backoffs = random.pick([1, 2, 3, JOB_BACKOFFS_MAX]);
  const job = {
    value: drawValue(random, number),
    // Few keys have names, so that these collide.
    key: sometimes(0.6, () => random.pick(name === undefined ? KEYS : KEYS.slice(-2))),
    name,
    keepNameMs: name === undefined ? undefined : sometimes(0.5, () => duration(JOB_DELAY_MS_MAX)),
    replace: name === undefined ? undefined : random.pick([undefined, undefined, false, true]),
    afterMs: timing === 'afterMs' ? delay(JOB_DELAY_MS_MAX) : undefined,
    at: timing === 'at' ? nowMs + delay(AT_MS_MAX) : undefined,
    priority: sometimes(0.5, () => drawPriority(random)),
    maxDeliveries: sometimes(0.4, () => random.pick([1, 2, 3, fromRange(random, 1, JOB_DELIVERIES_MAX)])),
    backoffMs: sometimes(0.4, () => Array.from({ length: backoffs }, () => duration(LATER_MS_MAX))),
  };
  return { ...Object.fromEntries(Object.entries(job).filter(([, value]) => value !== undefined)), value: job.value };
}

/** A job with only the options that the header `logdrive-job` can express. Its name always replaces an earlier job. */
export function drawMarkedJob(random: Prng, number: number, nowMs: number): JobRequest {
  const { value, name, afterMs } = drawJob(random, number, nowMs);
  return {
    value,
    ...(name !== undefined && { name, replace: true }),
    ...(afterMs !== undefined && { afterMs: Math.min(Math.max(0, Math.ceil(afterMs)), LATER_MS_MAX) }),
  };
}

/** A few large values fill a segment. Each fits the lowest batch limit of a run, with any options. */
export function drawValue(random: Prng, number: number): string {
  return `job ${number} `.padEnd(random.pick([0, 300, VALUE_BYTES_MAX]), '.');
}

export function drawPriority(random: Prng): number {
  return fromRange(random, 0, PRIORITY_MAX);
}

export function drawQueue(random: Prng, name: string): QueueRules {
  return {
    name,
    maxDeliveries: random.pick([1, 2, 4, 1_000]),
    backoffMs: random.pick([[0], [20, 200], [300]]),
    ...(random.chance(0.4) && { retries: 'step' }),
    ...(random.chance(0.5) && { maxCrashes: random.pick([1, 1, 2, 100]) }),
    ...random.pick<Partial<QueueRules>>([{}, {}, { order: 'key' }, { order: 'key' }, { perKey: 1 }, { perKey: 2 }]),
  };
}
