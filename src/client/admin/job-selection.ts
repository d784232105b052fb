/** Lists the jobs that a drop or a redrive would select, so that a person can confirm exactly those. */

import type { JobState } from '../../protocol/index.ts';
import type { Admin, JobFilter } from './admin.ts';

export interface SelectionOptions extends Omit<JobFilter, 'job' | 'jobs'> {
  readonly state: JobState;
  readonly signal?: AbortSignal;
}

export interface JobSelection {
  readonly jobs: readonly string[];
  /** How many of these jobs have each error. A job without one counts under the empty string. */
  readonly errors: ReadonlyMap<string, number>;
  /** How many dead jobs were left out because the list lacks their error, or its end. */
  readonly undecided: number;
}

/** A list marks an error that it has truncated with this character. */
const CUT = '…';

/** Whether a listed error may be only the beginning of the job's error. */
export function isTruncated(listed: string | undefined): boolean {
  return listed?.endsWith(CUT) === true;
}

/** @throws LogError NO_LEADER if a partition does not answer, because the count would not be exact. */
export async function selectJobs(
  admin: Admin,
  topic: string,
  queue: string,
  { state, error: whole, olderThanMs, newerThanMs, count, signal }: SelectionOptions,
  nowMs: number,
): Promise<JobSelection> {
  const jobs: string[] = [];
  const errors = new Map<string, number>();
  let undecided = 0;
  // With a count, the list uses its largest pages.
  const listed = admin.listJobs(topic, queue, { state, count: Number.MAX_SAFE_INTEGER, signal });
  for await (const { job, error = '', deadSinceMs } of listed) {
    if (jobs.length === count) break;
    if ((olderThanMs ?? newerThanMs) !== undefined) {
      if (deadSinceMs === undefined) continue;
      const ageMs = Math.max(0, nowMs - deadSinceMs);
      if (ageMs < (olderThanMs ?? 0) || ageMs > (newerThanMs ?? ageMs)) continue;
    }
    if (whole === undefined || error === whole) {
      jobs.push(job);
      errors.set(error, (errors.get(error) ?? 0) + 1);
    } else if (state === 'dead' && mayContinueAs(error, whole)) undecided += 1;
  }
  return { jobs, errors, undecided };
}

function mayContinueAs(listed: string, whole: string): boolean {
  return listed === '' || (isTruncated(listed) && whole.startsWith(listed.slice(0, -1)));
}
