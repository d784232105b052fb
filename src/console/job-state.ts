/** Tells finished jobs from those that are still in their queue. */
import type { JobDetails, ListedJob } from '../client/browser.ts';

/** Whether a job in this state has left its queue. */
export function isFinished(state: string): state is 'completed' | 'dropped' | 'finished' {
  return state === 'completed' || state === 'dropped' || state === 'finished';
}

/** Only its history remembers how many attempts a finished job took. */
export function hasAttemptCount({ state, outcome }: ListedJob): boolean {
  return !isFinished(state) || outcome != null;
}

/** Returns the key of a job, unless it is its name, as it can be in a topic with streams. */
export function ownKeyOf({ key, name }: Pick<JobDetails, 'key' | 'name'>): string | undefined {
  return key === name ? undefined : key;
}

/** How far a sleeping job's due time may be from its deadline, because workers postpone by a relative delay. */
const SLEEP_SLACK_MS = 10_000;

/** Whether the job is postponed until the end of a sleep, which running it now would not shorten. */
export function isSleeping({ steps = [], dueMs = 0 }: Pick<JobDetails, 'steps' | 'dueMs'>): boolean {
  const latest = new Map(steps.filter(({ kind }) => kind === 'sleep').map((sleep) => [sleep.name, sleep]));
  return [...latest.values()].some(({ end, untilMs = 0 }) => end == null && Math.abs(untilMs - dueMs) < SLEEP_SLACK_MS);
}

/**
 * Whether the job died of a failed attempt, and was retried. No node stores a retry, but the deliveries then count from
 * 1 again. @param at The index of the attempt.
 */
export function wasRetriedAfter(job: JobDetails, at: number): boolean {
  const { attempts = [], deliveries, startedMs = 0 } = job;
  const { delivery, timeMs } = attempts[at]!;
  const next = attempts[at + 1];
  if (next !== undefined) return next.delivery <= delivery;
  return hasAttemptCount(job) && (deliveries < delivery || (deliveries === delivery && startedMs > timeMs));
}
