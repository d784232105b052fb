/**
 * Ends the attempt of an active job. Notes are written before the settlement, so the next delivery finds them. A crash
 * in between leaves the job to stall, with that attempt counted.
 */

import type { WorkerOptions } from 'bullmq';
import type { LeaseSettlement } from '../client/index.ts';
import type { ActiveJob } from './active.ts';
import { handOver } from './claims.ts';
import { hasCode, missingLock, unsupported, wrongState, wrongToken } from './errors.ts';
import { expectJob } from './lookup.ts';
import { numberOf } from './numbers.ts';
import { persist } from './outages.ts';
import { type JobNotes, rankOf } from './records.ts';
import { type KeepOption, keepOf } from './retention.ts';
import { noteLastRun } from './schedulers.ts';
import type { Store } from './store.ts';
import type { Next } from './taker.ts';
import { HOUR_MS } from './timing.ts';

export type Failure = Pick<JobNotes, 'failedReason' | 'stacktrace'>;

export interface Ending {
  readonly id: string;
  readonly token: string | undefined;
  readonly options: Partial<WorkerOptions>;
  /** Takes the worker's next job. It does not throw. */
  readonly takeNext?: (() => Promise<Next | undefined>) | undefined;
}

export interface Finished {
  readonly result: Next | undefined;
  readonly finishedOn: number;
}

/** The token with which BullMQ skips the check of the lock. */
const ANY_TOKEN = '0';
/** A larger result does not fit into the history, and becomes a note. */
const RESULT_BYTES_MAX = 16_000;
const REASON_CHARS_MAX = 16_000;
const TRACES_CHARS_MAX = 128_000;

/** @returns undefined if the lock is known to be lost, or else whether the node confirms it. */
export function extendLock({ active }: Store, id: string, token: string, ms: number): Promise<boolean> | undefined {
  const job = active.get(id);
  if (job === undefined || job.token !== token) return undefined;
  // The node knows only the queue's lease, which a blocked process would lose.
  if (ms > job.lockMs)
    throw unsupported(`extendLock() for longer than lockDuration, ${job.lockMs} ms. Raise lockDuration`);
  return active.lock(job, Math.ceil(ms)) ? job.leases.confirm(job.lease) : undefined;
}

/** @param returnvalue The result as JSON. */
export async function complete(
  store: Store,
  ending: Ending,
  returnvalue: string,
  option: KeepOption,
): Promise<Finished> {
  const keep = keepOf(option, ending.options.removeOnComplete);
  const finishedOn = Date.now();
  const report = ({ json, lease }: ActiveJob): void => {
    store.events.emit('completed', { jobId: ending.id, returnvalue, prev: 'active', $job: lease.offset });
    store.retention.request('completed', lease.id, keep, finishedOn - json.timestamp);
    count(store, ending, 'completed', finishedOn);
  };
  const result = await settle(store, ending, 'moveToFinished', report, async (job) => {
    if (keep.count === 0) return { how: 'ack', ...removalOf(job) };
    const notes = { ...attemptOf(job, true), finishedOn, returnvalue };
    if (Buffer.byteLength(JSON.stringify(notes)) <= RESULT_BYTES_MAX) return { how: 'ack', result: notes };
    await note(store, job, notes);
    return { how: 'ack' };
  });
  return finished(store, result, finishedOn);
}

export async function fail(store: Store, ending: Ending, given: Failure, option: KeepOption): Promise<Finished> {
  const keep = keepOf(option, ending.options.removeOnFail);
  const [finishedOn, jobId, failure] = [Date.now(), ending.id, bounded(given)];
  const report = ({ json, lease }: ActiveJob): void => {
    const attemptsMade = json.attemptsMade + 1;
    store.events.emit('failed', { jobId, failedReason: failure.failedReason, prev: 'active', $job: lease.offset });
    if (attemptsMade >= (json.opts.attempts ?? 0)) store.events.emit('retries-exhausted', { jobId, attemptsMade });
    store.retention.request('dead', lease.id, keep, 0);
    count(store, ending, 'failed', finishedOn);
  };
  const result = await settle(store, ending, 'moveToFinished', report, async (job) => {
    if (keep.count === 0) return { how: 'reject', ...removalOf(job) };
    await note(store, job, { ...attemptOf(job, true), ...failure, finishedOn, deferredFailure: '', crashes: 0 });
    return { how: 'reject', reason: reasonOf(failure) };
  });
  return finished(store, result, finishedOn);
}

/** Returns a job to the queue. With a failure, the attempt counts. With `delay`, the job is delayed. */
export function requeue(
  store: Store,
  ending: Ending,
  command: string,
  given?: Failure,
  delay?: number,
): Promise<Next | undefined> {
  const [dueMs, failure] = [Date.now() + (delay ?? 0), given && bounded(given)];
  const report = (): void => {
    if (delay === undefined) store.events.emit('waiting', { jobId: ending.id, prev: 'active' });
    else store.events.emit('delayed', { jobId: ending.id, delay: dueMs });
  };
  return settle(store, ending, command, report, async (job) => {
    const keepsPlace = (failure ?? delay) === undefined && job.json.priority === (job.json.opts.priority ?? 0);
    // A job that keeps its place looks new to the next worker.
    if (keepsPlace) await persist(store.closed, () => store.notices.announceNotes(job.lease.id));
    await note(store, job, { ...attemptOf(job, failure !== undefined), ...failure, delay: delay ?? 0 });
    // Without any delay, a postponed job would return ahead of the waiting ones.
    const afterMs = delay === undefined ? 0 : Math.max(1, Math.ceil(dueMs - Date.now()));
    const when = { afterMs, priority: rankOf(job.json.priority) };
    if (failure !== undefined) return { how: 'retry', ...when, reason: reasonOf(failure) };
    return keepsPlace ? { how: 'return' } : { how: 'postpone', ...when };
  });
}

/** A sandboxed processor does not await its moves. The first one must end the lock before the next one looks at it. */
function settle(...call: Parameters<typeof settleNow>): Promise<Next | undefined> {
  const [{ turns }, { id }] = call;
  return turns.run(`end/${id}`, () => settleNow(...call));
}

async function settleNow(
  store: Store,
  { id, token = ANY_TOKEN, takeNext }: Ending,
  command: string,
  report: (job: ActiveJob) => void,
  prepare: (job: ActiveJob) => Promise<LeaseSettlement>,
): Promise<Next | undefined> {
  const job = store.active.get(id);
  if (job === undefined) throw await refusalOf(store, id, token, command);
  if (token !== ANY_TOKEN && token !== job.token) throw wrongToken(id, command);
  const { lease, leases } = job;
  // BullMQ has stopped renewing the lock, which must outlast the writing of the notes.
  if (!store.active.lock(job, HOUR_MS)) {
    await expectJob(store, id, command);
    throw missingLock(id, command);
  }
  let next: Promise<Next | undefined> | undefined;
  try {
    const { repeatJobKey, timestamp } = job.json;
    if (repeatJobKey !== undefined) await persist(store.closed, () => noteLastRun(store, repeatJobKey, id, timestamp));
    await store.journals.flush(lease.id);
    const settlement = await prepare(job);
    const { deduplication } = job.json.opts;
    if (deduplication?.keepLastIfActive && (settlement.how === 'ack' || settlement.how === 'reject')) {
      await persist(store.closed, () => handOver(store, deduplication.id, lease.name));
    }
    const settling = leases.settle(lease, settlement);
    next = takeNext?.();
    await settling;
  } catch (error) {
    // BullMQ now tries to fail the job. If it cannot, the job stalls.
    store.active.lock(job);
    await undoTake(store, await next);
    throw hasCode(error, 'NOT_HELD') ? missingLock(id, command) : error;
  }
  store.active.forget(job);
  report(job);
  return await next;
}

async function undoTake({ active, report }: Store, next: Next | undefined): Promise<void> {
  const job = active.get(next?.[1] ?? '');
  if (job === undefined) return;
  active.forget(job);
  await job.leases.settle(job.lease, { how: 'return' }).catch(report);
}

async function refusalOf(store: Store, id: string, token: string, command: string): Promise<Error> {
  const { state } = await expectJob(store, id, command);
  return token === ANY_TOKEN && state !== 'running' ? wrongState(id, 'active', command) : missingLock(id, command);
}

function finished({ active, events }: Store, result: Next | undefined, finishedOn: number): Finished {
  if (result?.length === 0 && active.all().length === 0) {
    events.emitOnce('drained');
    // An idle worker adds no further events, and a caller may be waiting for these.
    void events.flush();
  }
  return { result, finishedOn };
}

function count({ metrics }: Store, { options }: Ending, outcome: 'completed' | 'failed', atMs: number): void {
  const pointsMax = numberOf(options.metrics?.maxDataPoints);
  if (pointsMax) metrics.count(outcome, atMs, pointsMax);
}

function note({ closed, journals }: Store, { lease }: ActiveJob, notes: JobNotes): Promise<void> {
  return journals.note(lease.id, notes, closed);
}

/** A removal frees a `jobId`. The random name of a deduplicated job lasts for its `ttl`. */
function removalOf({ json }: ActiveJob): { readonly discard: true; readonly freeName: boolean } {
  return { discard: true, freeName: Boolean(json.opts.jobId) || !json.opts.deduplication };
}

function attemptOf({ json }: ActiveJob, counts: boolean): JobNotes {
  const { attemptsMade, attemptsStarted, processedOn, processedBy } = json;
  return { attemptsMade: attemptsMade + Number(counts), attemptsStarted, processedOn, processedBy };
}

/** A failure must always fit into a record, or its job could never end. The oldest stack traces go first. */
function bounded({ failedReason, stacktrace = '[]' }: Failure): Failure {
  const traces = (JSON.parse(stacktrace) as unknown[]).map((trace) => String(trace).slice(0, REASON_CHARS_MAX));
  let chars = 0;
  const lastDropped = traces.findLastIndex((trace) => {
    chars += trace.length;
    return chars > TRACES_CHARS_MAX;
  });
  return {
    failedReason: String(failedReason ?? '').slice(0, REASON_CHARS_MAX),
    stacktrace: JSON.stringify(traces.slice(lastDropped + 1)),
  };
}

function reasonOf({ failedReason }: Failure): string {
  return failedReason || 'failed';
}
