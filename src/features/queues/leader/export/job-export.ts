/**
 * Converts between the state of a queue in one partition and the form in which backups and mirrors carry it. That form
 * has no workers and no log indexes, because these mean nothing in another cluster.
 */

import { type FinishedJobs, firstChars, type OffsetSpan } from '../../../../protocol/index.ts';
import type { JobExportPage, PartitionExportedJob } from '../../calls.ts';
import { withoutCause } from '../../history/entries.ts';
import { type ImportedJob, type PendingJobs, type Queue, type QueueCommand, textBytesOf } from '../../machine/index.ts';

/** The limits of one page: its jobs, and the characters of their errors and names. */
const JOBS_MAX = 2_000;
const CHARS_MAX = 256 * 1024;
/** The limit of one page for dispatched ranges, and for dropped ones. Each replaced job can add one of both. */
const RANGES_MAX = 20_000;
const WORKER_CHARS_MAX = 100;

/**
 * The state of the offsets from `from` on, up to the end of the page.
 * @param archive The dead jobs of earlier queues of this name, which a redrive would find.
 */
export function exportPage(queue: Queue, archive: Queue | undefined, from: number): JobExportPage {
  const tables = [queue.postponed, queue.dead, ...(archive === undefined ? [] : [archive.dead])];
  const candidates = new Set([...queue.open.keys()].filter((offset) => offset >= from));
  for (const table of tables) {
    let left = JOBS_MAX + 1;
    for (const { offset } of table.from(from)) {
      candidates.add(offset);
      left -= 1;
      if (left === 0) break;
    }
  }
  const { pending, unknownBelow, dropped: allDropped } = queue.outcomes;
  const ahead = queue.ahead.runs(from, RANGES_MAX + 1);
  const jobs: PartitionExportedJob[] = [];
  const ends = [endOfRows(within(pending, from)), endOfRanges(ahead, from), endOfRanges(allDropped, from)].filter(
    (end) => end !== undefined,
  );
  let next = ends.length === 0 ? undefined : Math.min(...ends);
  let chars = 0;
  for (const [at, offset] of [...candidates].sort((a, b) => a - b).entries()) {
    if (next !== undefined && offset >= next) break;
    if (at === JOBS_MAX || chars > CHARS_MAX) {
      next = offset;
      break;
    }
    const job = jobAt(queue, offset) ?? (queue.isSettled(offset) ? jobAt(archive!, offset) : undefined);
    if (job === undefined) continue;
    jobs.push(job);
    chars += `${job.error}${job.worker}${job.awaits}`.length;
  }
  const runs = [{ first: 0, last: queue.next - 1 }, ...ahead];
  const unarchivedBelow = archive?.hasAdopted === false ? archive.next : undefined;
  // Until a queue has adopted its dead letters, any dispatched record may have one.
  const unscannedBelow = queue.hasAdopted ? unarchivedBelow : (queue.ahead.lastOffset ?? queue.next - 1) + 1;
  const [dropped, finished] = [within(allDropped, from, next), within(pending, from, next).map(exportedRow)];
  return {
    firstOpen: queue.firstUnsettled,
    dispatched: within(runs, from, next),
    jobs,
    unscannedBelow,
    orderBarrier: queue.barrier?.tails,
    ...(queue.cuts.length > 0 && { orderCuts: queue.cuts.map(({ tails }) => tails) }),
    ...(dropped.length > 0 && { dropped }),
    ...(unknownBelow > 0 && { unknownBelow }),
    ...(finished.length > 0 && { finished }),
    next,
  };
}

/** An import has no fields for the start time and the cause. */
function exportedRow({ startedMs: _ms, ...row }: PendingJobs): FinishedJobs {
  return withoutCause(row);
}

/** The offset at which pending rows fill a page, or undefined if they all fit. */
function endOfRows(rows: readonly FinishedJobs[]): number | undefined {
  const sorted = rows.toSorted((a, b) => a.first - b.first);
  let bytes = 0;
  for (const [at, row] of sorted.entries()) {
    if ((at >= JOBS_MAX || bytes > CHARS_MAX) && row.first > sorted[0]!.first) return row.first;
    bytes += textBytesOf(row);
  }
  return undefined;
}

/** The offset at which sorted ranges fill a page, or undefined if they all fit. */
function endOfRanges(ranges: readonly OffsetSpan[], from: number): number | undefined {
  return ranges.filter(({ last }) => last >= from)[RANGES_MAX]?.first;
}

function jobAt(queue: Queue, offset: number): PartitionExportedJob | undefined {
  const { error, worker } = queue.notes.get(offset) ?? {};
  const note = { error: error || undefined, worker: worker || undefined };
  const dead = queue.dead.get(offset);
  if (dead !== undefined) {
    const { timeMs, deliveries, losses, keyHash, copy } = dead;
    return { offset, state: 'dead', timeMs, deliveries, losses, keyHash, copy, ...note };
  }
  const record = queue.find(offset);
  if (record === undefined) return undefined;
  const { dueMs: timeMs, losses, keyHash, copy, reason } = record;
  // The attempt of a running job is not counted, so that its last attempt is not lost with the cluster.
  const deliveries = record.deliveries - (record.worker === undefined ? 0 : 1);
  const job = { offset, timeMs, deliveries, losses, keyHash, copy, ...note };
  if (reason !== undefined) return { ...job, state: 'rejected', error: reason || undefined };
  return { ...job, state: 'open', awaits: queue.waits.get(offset) };
}

/** The command that adds exported state to a queue, cut to the records that the partition has. */
export function importCommand(
  queue: string,
  { dispatched, jobs }: Pick<JobExportPage, 'dispatched' | 'jobs'>,
  { earliest, tail }: { readonly earliest: number; readonly tail: number },
  carried?: Pick<ReadonlySet<number>, 'has'>,
): QueueCommand {
  // A job whose record was trimmed lives on in its dead letter or in a parcel.
  const kept = jobs.filter(
    ({ offset, copy }) => offset < tail && (offset >= earliest || copy !== undefined || carried?.has(offset) === true),
  );
  return { kind: 'import', queue, ranges: within(dispatched, 0, tail), jobs: kept.map(importedJob) };
}

/** The command that adds exported outcomes, if there are any. New jobs reuse the offsets from `tail` on. */
export function importOutcomes(
  queue: string,
  { dropped = [], finished = [], unknownBelow = 0 }: Pick<JobExportPage, 'dropped' | 'finished' | 'unknownBelow'>,
  tail: number,
): readonly QueueCommand[] {
  if (dropped.length + finished.length + unknownBelow === 0) return [];
  const kept = { dropped: within(dropped, 0, tail), finished: within(finished, 0, tail) };
  return [{ kind: 'import-outcomes', queue, unknownBelow: Math.min(unknownBelow, tail), ...kept }];
}

function importedJob({ copy, error = '', worker = '', awaits = [], ...job }: PartitionExportedJob): ImportedJob {
  const { offset, state, timeMs, deliveries, losses, keyHash = 0 } = job;
  const counts = { timeMs, deliveries, losses, keyHash };
  return { offset, state, ...counts, copy, error, worker: firstChars(worker, WORKER_CHARS_MAX), awaits };
}

/** The parts of the ranges that lie in [from, to). */
function within<Range extends OffsetSpan>(
  ranges: readonly Range[],
  from: number,
  to = Number.POSITIVE_INFINITY,
): readonly Range[] {
  return ranges
    .map((range) => ({ ...range, first: Math.max(range.first, from), last: Math.min(range.last, to - 1) }))
    .filter(({ first, last }) => first <= last);
}
