/** Tells finished jobs from those that are still in their queue. */
import type { ListedJob } from '../client/browser.ts';

/** Whether a job in this state has left its queue. */
export function isFinished(state: string): boolean {
  return state === 'completed' || state === 'dropped' || state === 'finished';
}

/** Only its history remembers how many attempts a finished job took. */
export function hasAttemptCount({ state, outcome }: ListedJob): boolean {
  return !isFinished(state) || outcome != null;
}
