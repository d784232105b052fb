/**
 * What the leader adds to a manual take, whose caller decides about each job itself and so needs its counts.
 *
 * Crash argument: each command here precedes its settlement in the log, so a settlement never commits without it. If
 * only the command commits, the job is still leased and keeps its name, and the worker repeats the settlement. At
 * worst, `deliveries` is then one too high, which no limit counts.
 */
import type { JobRange, TakenRange } from '../../../../protocol/index.ts';
import type { TakeRequest } from '../../calls.ts';
import { type DecodedSettlement, isGivenUp } from '../../jobs/intents.ts';
import { isFree, offsetsOf, type Queue, type QueueCommand } from '../../machine/index.ts';
import { attemptsOf } from './retry-policy.ts';

/** The command that must precede a settlement of a manual take, if any. */
export function manualCommand(jobs: DecodedSettlement, queue: string): QueueCommand | undefined {
  const { first, last, grant, intent, freesName } = jobs;
  const kind = freesName === true ? 'free-names' : intent.kind === 'postponed' ? 'forgive' : undefined;
  return kind && { kind, queue, grant, ranges: [{ first, last }] };
}

/**
 * The jobs whose retry or delay has no effect, because their lease has ended. One that has taken effect has moved its
 * job to the postponed table, so its repetition is not listed.
 */
export function expiredJobs(state: Queue | undefined, { isManual, settle }: TakeRequest): readonly JobRange[] {
  if (isManual !== true) return [];
  const delays = settle.filter((jobs) =>
    jobs.how === 'retry' ? !isGivenUp(jobs) : jobs.how === 'return' && jobs.delayMs,
  );
  return delays.flatMap(({ first, last, grant }) =>
    offsetsOf([{ first, last }]).flatMap((offset) => {
      const record = state?.open.get(offset);
      return record?.grant === grant && isFree(record) ? { first: offset, last: offset, grant } : [];
    }),
  );
}

/** Adds the counts of the jobs, and splits the ranges where they differ. */
export function withCounts(taken: readonly TakenRange[], state: Queue | undefined): readonly TakenRange[] {
  return taken.flatMap((range) => {
    const { grant, deliveries } = range;
    const parts: { -readonly [Field in keyof TakenRange]: TakenRange[Field] }[] = [];
    for (const offset of offsetsOf([range])) {
      const { standing, copy } = state?.find(offset) ?? {};
      const failures = Math.max(0, attemptsOf({ deliveries, standing }) - 1) || undefined;
      const [crashes, isRedriven] = [standing?.crashes || undefined, copy && true];
      const part = parts.at(-1);
      if (part && part.failures === failures && part.crashes === crashes && part.isRedriven === isRedriven)
        part.last = offset;
      else parts.push({ first: offset, last: offset, grant, deliveries, failures, crashes, isRedriven });
    }
    return parts;
  });
}
