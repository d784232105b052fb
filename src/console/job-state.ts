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
