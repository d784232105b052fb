/** The jobs of a queue in one partition, as operators see them. */

import {
  firstChars,
  type JobState,
  type JobWait,
  REASON_CHARS_MAX,
  TIME_MS_MAX,
  waitingReasonOf,
} from '../../../../protocol/index.ts';
import type { InspectedJob, PartitionJob } from '../../calls.ts';
import { decodeEntry, describes, encodeEntry, stateAfter } from '../../history/entries.ts';
import { awaitedNames } from '../../jobs/intents.ts';
import { ERROR_CHARS_MAX, type JobRow, type Queue } from '../../machine/index.ts';
import { firstOf, neverDispatched, offsetsIn, type QueueMoment, stateOf } from './job-state.ts';

/** How many postponed jobs unsettledPage() looks at. */
const ROWS_PER_PAGE = 50_000;

export interface JobsView extends QueueMoment {
  nameOf(worker: string): string | undefined;
}

/** Lists up to `max` jobs in a state, in order from an offset on. */
export function jobsOf(view: JobsView, state: JobState, from: number, max: number): readonly PartitionJob[] {
  return offsetsIn(view, state, from, max).map((offset) => describe(view, offset, state));
}

/** The first `max` offsets in [from, before) that are not settled, and where the next page begins. */
export function unsettledPage(
  queue: Queue,
  { from, before, max }: { readonly from: number; readonly before: number; readonly max: number },
  isOmitted: (postponed: JobRow) => boolean,
): { readonly offsets: readonly number[]; readonly next: number | undefined } {
  const postponed: number[] = [];
  let [end, visits] = [before, 0];
  for (const row of queue.postponed.from(from)) {
    if (row.offset >= before || postponed.length === max || visits === ROWS_PER_PAGE) {
      end = Math.min(before, row.offset);
      break;
    }
    visits += 1;
    if (!isOmitted(row)) postponed.push(row.offset);
  }
  const all = [...queue.open.keys(), ...postponed, ...firstOf(neverDispatched(queue, from, end), max)];
  const offsets = all.filter((offset) => from <= offset && offset < end).sort((a, b) => a - b);
  if (offsets.length >= max) return { offsets: offsets.slice(0, max), next: offsets[max - 1]! + 1 };
  return { offsets, next: end < before ? end : undefined };
}

export function describe({ queue, nameOf }: JobsView, offset: number, state: JobState): PartitionJob {
  const [record, row, note] = [queue.find(offset), queue.dead.get(offset), queue.notes.get(offset)];
  const { deliveries = 0, copy } = row ?? record ?? {};
  const worker = record?.worker === undefined ? undefined : nameOf(record.worker);
  const awaited = queue.waits.get(offset);
  const isUntilAnswered = awaited !== undefined && record?.dueMs === TIME_MS_MAX;
  return {
    offset,
    state,
    deliveries,
    copy,
    // A job that was returned before its first start has had a lease too.
    startedMs: (deliveries > 0 ? record?.startedMs : undefined) ?? note?.startedMs,
    dueMs: state === 'postponed' && !isUntilAnswered ? record?.dueMs : undefined,
    deadSinceMs: row?.timeMs,
    error: marked(note?.error) || record?.reason || (awaited && firstChars(waitingReasonOf(awaited), REASON_CHARS_MAX)),
    worker: worker ?? (note?.worker || undefined),
  };
}

/** What the leader knows about a waiting job beyond the state of its queue. */
export type WorkerWait = Omit<Extract<JobWait, { kind: 'worker' }>, 'kind' | 'ahead'>;

/** Describes a job in any state, with what it waits for. @param offset Below the tail. */
export function inspect(view: JobsView, offset: number, waitOf: (offset: number) => WorkerWait): InspectedJob {
  const job = describeWithWait(view, offset, waitOf);
  const priority = view.queue.standingOf(offset)?.priority;
  return priority === undefined ? job : { ...job, priority };
}

function describeWithWait(view: JobsView, offset: number, waitOf: (offset: number) => WorkerWait): InspectedJob {
  const state = stateOf(view, offset);
  if (state === undefined) return describeFinished(view.queue, offset);
  const { queue } = view;
  const job = describe(view, offset, state);
  if (state === 'waiting')
    return {
      ...job,
      waitsFor: {
        kind: 'worker',
        ...waitOf(offset),
        ahead: queue.priorityOf(offset) > 0 ? 0 : newBelow(queue, offset),
      },
    };
  if (state !== 'postponed') return job;
  const names = awaitedNames(queue, offset);
  const { dueMs: untilMs } = job;
  return {
    ...job,
    waitsFor: names.length > 0 ? { kind: 'answer', names, untilMs } : { kind: 'time', untilMs: untilMs! },
  };
}

/** Describes a job that has left the queue, with its history if that is still pending. */
export function describeFinished({ outcomes }: Queue, offset: number): InspectedJob {
  const [state, row] = [outcomes.stateOf(offset), outcomes.pendingAt(offset)];
  const entry = row !== undefined && describes(row, state) ? decodeEntry(encodeEntry(row)) : undefined;
  return entry === undefined ? { offset, state, deliveries: 0 } : { offset, state: stateAfter(entry), ...entry };
}

/** How many records below an offset have never been dispatched. */
function newBelow({ next, ahead }: Queue, offset: number): number {
  return Math.max(0, offset - next - ahead.sizeBelow(offset));
}

/**
 * The state keeps only the start of an error, so one that fills its limit is taken to be cut. A cut before a surrogate
 * pair leaves one character less.
 */
function marked(error: string | undefined): string | undefined {
  return error !== undefined && error.length >= ERROR_CHARS_MAX - 1 ? `${error}…` : error;
}
