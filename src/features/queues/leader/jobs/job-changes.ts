/** Selects the jobs that an operator drops or redrives, on the leader of their partition. */

import { type JobState, LogError } from '../../../../protocol/index.ts';
import type { JobChange, PartitionJob } from '../../calls.ts';
import { type DeadLetterRef, ERROR_CHARS_MAX } from '../../machine/index.ts';
import type { AdmissionGate } from '../dispatch/admission-gate.ts';
import { stateOf } from './job-state.ts';
import { describe, type JobsView, jobsOf } from './jobs.ts';

export interface JobChangeParts {
  view(): JobsView;
  /** Undefined if the states of all jobs are certain. */
  readonly certain?: CertainJobs | undefined;
  monotonicMs(): number;
  /** Yields to the event loop, because a scan may pass a million jobs without a match. See onePerTick(). */
  nextTick(): Promise<void>;
  /** @returns how many jobs were changed. */
  change(offsets: readonly number[]): Promise<number>;
  /** Why a job is dead, as its dead letter says. */
  reasonIn(copy: DeadLetterRef, jobOffset: number): Promise<string | undefined>;
  isLetterLost(copy: DeadLetterRef, jobOffset: number): Promise<boolean>;
}

/** The jobs that a scan by state may select. An undispatched record beyond them may have a delay. */
interface CertainJobs {
  readonly before: number;
  /** Whether they include all jobs that existed when the request arrived. */
  readonly isAll: boolean;
}

export interface ChangedJobs {
  readonly records: number;
  readonly next?: number | undefined;
  /** The earlier state of the job at `offset`. Undefined if it is settled. */
  readonly state?: JobState | undefined;
}

/** How long one request may spend changing jobs. */
const CHANGE_MS = 3_000;
/** How many jobs one entry changes. */
const JOBS_AT_ONCE = 2_000;

/**
 * Applies the delays that decide whether the wanted jobs are waiting or postponed.
 * @throws LogError NOT_YET if that is unknown for the first of them.
 */
export async function applyMarks(
  gate: AdmissionGate,
  { offset, state, from, to, isForced }: JobChange,
  { tail }: { readonly tail: number },
): Promise<CertainJobs | undefined> {
  const isAnswer = to !== undefined && isForced !== true;
  const needsMarks = gate.isActive && !isAnswer && (state === 'waiting' || state === 'postponed');
  if (offset !== undefined) {
    if ((await gate.examine(offset, needsMarks)) || !needsMarks) return undefined;
  } else {
    if (!needsMarks) return undefined;
    await gate.catchUp(true);
    const before = gate.appliedBelow;
    if (before >= tail || before > from) return { before, isAll: before >= tail };
  }
  const what = `The delays of the jobs from offset ${offset ?? from} on have not been read yet.`;
  throw new LogError('NOT_YET', `${what} Retry, or select a job by its id alone.`);
}

export async function changeJobs(parts: JobChangeParts, wanted: JobChange): Promise<ChangedJobs> {
  const { view, certain, monotonicMs, nextTick } = parts;
  const { offset, state, max } = wanted;
  if (offset !== undefined) {
    const current = stateOf(view(), offset);
    checkAgeFilter(wanted, state ?? current);
    const isWanted = current !== undefined && (state === undefined || state === current);
    const job = max > 0 && isWanted ? describe(view(), offset, current) : undefined;
    if (job === undefined || !(await matches(parts, wanted, job))) return { records: 0, state: current };
    // Only a search for an error or a letter reads the dead letter.
    const isSearch = (wanted.error ?? wanted.copy?.offset) !== undefined;
    const changed = isSearch ? changeIfStill(parts, [job]) : parts.change([offset]);
    return { records: await changed, state: current };
  }
  checkAgeFilter(wanted, state);
  const untilMs = monotonicMs() + CHANGE_MS;
  let [records, from] = [0, wanted.from];
  const { before = Number.POSITIVE_INFINITY } = certain ?? {};
  for (;;) {
    const jobs = jobsOf(view(), state!, from, JOBS_AT_ONCE).filter((job) => job.offset < before);
    const chosen: PartitionJob[] = [];
    for (const job of jobs) {
      if (records + chosen.length === max || monotonicMs() >= untilMs) break;
      if (await matches(parts, wanted, job)) chosen.push(job);
      from = job.offset + 1;
    }
    records += await changeIfStill(parts, chosen);
    const isAll = jobs.length < JOBS_AT_ONCE && from > (jobs.at(-1)?.offset ?? -1);
    if (isAll) return certain?.isAll === false ? { records, next: before } : { records };
    if (records >= max || monotonicMs() >= untilMs) return { records, next: from };
    await nextTick();
  }
}

/**
 * While dead letters were read, a job may have changed its state, or may have been redriven and died again.
 * @returns how many jobs were changed.
 */
async function changeIfStill(parts: JobChangeParts, jobs: readonly PartitionJob[]): Promise<number> {
  const view = parts.view();
  const isUnchanged = ({ offset, state, deadSinceMs }: PartitionJob): boolean =>
    stateOf(view, offset) === state &&
    (deadSinceMs === undefined || view.queue.dead.get(offset)?.timeMs === deadSinceMs);
  const unchanged = jobs.filter(isUnchanged).map(({ offset }) => offset);
  return unchanged.length === 0 ? 0 : await parts.change(unchanged);
}

type AgeFilter = Pick<JobChange, 'olderThanMs' | 'newerThanMs'>;

export function hasAgeFilter({ olderThanMs, newerThanMs }: AgeFilter): boolean {
  return olderThanMs !== undefined || newerThanMs !== undefined;
}

/** The age of a job is the time since it died, so jobs in other states have none. @throws LogError INVALID */
export function checkAgeFilter(filter: AgeFilter, state: string | undefined): void {
  if (!hasAgeFilter(filter) || state === undefined || state === 'dead') return;
  const what = `An age filter selects dead jobs by the time since they died, and cannot select ${state} jobs.`;
  throw new LogError('INVALID', `${what} Nothing was changed. Select them by id, error or count.`);
}

async function matches(parts: JobChangeParts, wanted: JobChange, job: PartitionJob): Promise<boolean> {
  const { view, reasonIn, isLetterLost } = parts;
  const { copy, error, olderThanMs = 0, newerThanMs = Number.POSITIVE_INFINITY } = wanted;
  if (hasAgeFilter(wanted)) {
    // The time of death is recorded when the dead letter has been written.
    if (job.deadSinceMs === undefined) return false;
    const ageMs = Math.max(0, view().nowMs - job.deadSinceMs);
    if (ageMs < olderThanMs || ageMs > newerThanMs) return false;
  }
  if (copy !== undefined && (copy.group !== job.copy?.group || (copy.offset ?? job.copy.offset) !== job.copy.offset)) {
    return false;
  }
  // The offset of a lost letter names the job whose letter is there now.
  if (copy?.offset !== undefined && (await isLetterLost(job.copy!, job.offset))) return false;
  if (error === undefined || job.error === error) return true;
  // The queue keeps the start of recent errors only. The dead letter has the whole text.
  const mayBeTruncated = job.state === 'dead' && (job.error?.length ?? 0) >= ERROR_CHARS_MAX - 1;
  if (job.copy === undefined || (job.error !== undefined && !mayBeTruncated)) return false;
  return (await reasonIn(job.copy, job.offset)) === error;
}
