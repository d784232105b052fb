/**
 * Job schedulers. A scheduler is a cell and one delayed job, its *run*. The worker that takes a run plans the next.
 *
 * Why no crash ends a scheduler:
 *
 * 1. A change stores the new run in the cell as pending, then enqueues it, and then clears the mark. Whoever reads
 *    a pending cell completes those steps. The run's id is its name, so repeating them adds no second job.
 * 2. The previous run exists until then. A worker has not started it yet, and an upsert drops it last. So that run is
 *    delivered after a crash, and its worker reads the cell.
 * 3. Whoever drops a run reads the cell afterwards, and enqueues the run again if it has become the current one.
 * 4. A restore or an operator can leave a cell without its run. The next older or newer run that is delivered repairs
 *    that, and so does housekeeping. A scheduler whose last run has ended is marked, and stays so.
 */

import type { JobsOptions, RepeatableOptions } from 'bullmq';
import { mapBounded } from '../base/map-bounded.ts';
import { expectZoneName } from '../client/schedule/zone-names.ts';
import { addJob, announceJob } from './adding.ts';
import type { Cell } from './cells.ts';
import { runExists, unsupported } from './errors.ts';
import { dropQueued, type FoundJob, findJob, isQueued } from './lookup.ts';
import { checkJobOptions, recordOf, type StoredJob } from './records.ts';
import { collect } from './sequences.ts';
import { firstSlot, slotAfter } from './slots.ts';
import type { Store } from './store.ts';

export interface Definition {
  readonly times: RepeatableOptions;
  /** The data and options of the template, as JSON text. */
  readonly data: string;
  readonly opts: string;
}

export interface Scheduler {
  readonly key: string;
  readonly definition: Definition;
  readonly iterations: number;
  readonly offset: number;
  readonly nextMs: number;
  readonly runOpts: JobsOptions & { readonly repeat?: { readonly count?: number } };
  readonly plannedMs: number;
  /** Set until the run is known to be enqueued. */
  readonly isPending?: true | undefined;
  /** Set if BullMQ has planned nothing after the current run, as at its `limit` or `endDate`. */
  readonly hasEnded?: true;
  /** The ref of an outdated job that has the id of the pending run. */
  readonly replaces?: string | undefined;
}

export const SCHEDULERS = 'scheduler/';

/** @returns the id and the delay of the next run. */
export function upsertScheduler(
  store: Store,
  key: string,
  definition: Definition,
  patternMs: number,
  runOpts: JobsOptions,
): Promise<[string, number]> {
  const { times } = definition;
  if (times.every && !(times.every > 0)) throw unsupported(`every: ${times.every}`);
  checkJobOptions({ delay: times.every ?? 0 });
  const plannedMs = Date.now();
  return store.turns.run(SCHEDULERS + key, async () => {
    for (;;) {
      const cell = await readScheduler(store, key);
      const old = cell.value;
      checkZone(times, old?.definition.times);
      const previous = old && (await findJob(store, runIdOf(old)));
      const queued = previous && isQueued(previous) ? previous : undefined;
      let nextMs = times.every ? slotOf(times.every, times, old, queued !== undefined, plannedMs) : patternMs;
      while (!(queued && nextMs === old?.nextMs) && (await findJob(store, runIdOf({ key, nextMs })))) {
        // The run of this time was promoted, which must not fail the next upsert.
        // If another process has just planned it, the swap below fails.
        if (!times.every && !queued && (await store.cells.read(cell.name)).etag === cell.etag) throw runExists();
        nextMs += Number(times.every || 1);
      }
      const replaces = nextMs === old?.nextMs ? queued?.job : undefined;
      const result: [string, number] = [runIdOf({ key, nextMs }), Math.max(0, nextMs - plannedMs)];
      // Each process of an application typically repeats the same upsert when it starts. That restarts a limit.
      if (replaces && !times.limit && JSON.stringify(old?.definition) === JSON.stringify(definition)) return result;
      const offset = times.every ? times.offset || nextMs % times.every : 0;
      const iterations = old?.iterations ?? 1;
      const scheduler = { key, definition, iterations, offset, nextMs, runOpts, plannedMs, replaces };
      // A pending run that cannot be enqueued would fail every later read.
      checkJobOptions(runOf(scheduler).opts);
      if (!(await store.cells.swap(cell, { ...scheduler, isPending: true }))) continue;
      await readScheduler(store, key);
      if (queued && !replaces) await dropRun(store, key, queued);
      return result;
    }
  });
}

/** The time of the next run of a scheduler with an interval. An unchanged interval keeps its slots. */
function slotOf(
  every: number,
  times: Definition['times'],
  old: Scheduler | undefined,
  isRunQueued: boolean,
  plannedMs: number,
): number {
  if (!old || Number(old.definition.times.every) !== Number(every)) return firstSlot(every, times, plannedMs);
  return isRunQueued ? old.nextMs : slotAfter(old.nextMs, every, old.offset, plannedMs);
}

/** Refuses an abbreviation as `tz`, unless the scheduler is stored with these times. @throws LogError INVALID */
function checkZone({ pattern, tz }: RepeatableOptions, stored: RepeatableOptions | undefined): void {
  if (pattern && (stored?.pattern !== pattern || stored.tz !== tz)) expectZoneName(tz, 'tz');
}

/** Plans the run after `runId`. @returns its id, or null if `runId` is not the current run. */
export function advanceScheduler(store: Store, key: string, runId: string, patternMs: number): Promise<string | null> {
  const [plannedMs, runMs] = [Date.now(), Number(runId.split(':').at(-1))];
  return store.turns.run(SCHEDULERS + key, async () => {
    for (;;) {
      const cell = await readScheduler(store, key);
      const old = cell.value;
      if (old === undefined || old.hasEnded) return null;
      if (runMs < old.nextMs) return await reviveScheduler(store, key).then(() => null);
      if (runMs !== old.nextMs && (await hasLiveRun(store, old))) return null;
      const { every } = old.definition.times;
      const nextMs = every ? slotAfter(runMs, every, old.offset, plannedMs) : patternMs;
      // The options come from the cell, because those of the run can predate an upsert.
      const repeat = { ...old.runOpts.repeat, count: (old.runOpts.repeat?.count ?? 0) + 1 };
      const runOpts = { ...old.runOpts, repeat, timestamp: plannedMs, prevMillis: patternMs };
      const id = await plan(store, cell, { ...old, iterations: old.iterations + 1, nextMs, runOpts, plannedMs });
      if (id !== undefined) return id;
    }
  });
}

/** Enqueues the current run again if it has disappeared. */
export async function reviveScheduler(store: Store, key: string): Promise<void> {
  const cell = await readScheduler(store, key);
  if (cell.value && !cell.value.hasEnded && !(await hasLiveRun(store, cell.value))) await plan(store, cell, cell.value);
}

/** Precedes the settlement of a run. If that is still the current one, BullMQ has planned nothing after it. */
export async function noteLastRun(store: Store, key: string, runId: string, plannedMs: number): Promise<void> {
  for (;;) {
    const cell = await readScheduler(store, key);
    const old = cell.value;
    if (old === undefined || old.hasEnded || runIdOf(old) !== runId) return;
    // A run that started during an upsert has the limits of the earlier definition, which must not end the new one.
    const isOutdated = old.plannedMs !== plannedMs;
    if (await (isOutdated ? plan(store, cell, old) : store.cells.swap(cell, { ...old, hasEnded: true }))) return;
  }
}

/** @returns false if there is no such scheduler. */
export function removeScheduler(store: Store, key: string): Promise<boolean> {
  return store.turns.run(SCHEDULERS + key, async () => {
    for (;;) {
      const cell = await store.cells.read<Scheduler>(SCHEDULERS + key);
      if (cell.value === undefined) return false;
      if (!(await store.cells.swap(cell, undefined))) continue;
      const jobId = runIdOf(cell.value);
      const run = await findJob(store, jobId);
      // On Redis, a due run stays delayed until a worker asks for it.
      if (run === undefined || !isQueued(run) || !run.value.opts.delay) return true;
      await dropRun(store, key, run);
      store.events.emit('removed', { jobId, prev: 'delayed' });
      return true;
    }
  });
}

/** Reads a scheduler, after enqueuing its run if that is pending. */
export async function readScheduler(store: Store, key: string): Promise<Cell<Scheduler>> {
  for (;;) {
    const cell = await store.cells.read<Scheduler>(SCHEDULERS + key);
    const scheduler = cell.value;
    if (!scheduler?.isPending) return cell;
    const [id, job] = [runIdOf(scheduler), runOf(scheduler)];
    const existing = await findJob(store, id);
    if (existing === undefined) await addJob(store, job);
    else if (existing.job === scheduler.replaces && isQueued(existing)) {
      await store.appender.append({ ...recordOf(job), replace: true });
      announceJob(store, id, job);
    }
    if (await store.cells.swap(cell, { ...scheduler, isPending: undefined, replaces: undefined })) continue;
    // A concurrent removal or upsert may have looked for this run before it existed.
    const run = await findJob(store, id);
    if (run?.state === 'postponed' && run.deliveries === 0 && !(await isCurrentRun(store, job))) {
      await dropRun(store, key, run);
    }
  }
}

export function getScheduler({ cells }: Store, key: string): Promise<Scheduler | undefined> {
  return cells.get(SCHEDULERS + key);
}

/** All schedulers, in the order of their next runs. */
export async function listSchedulers({ cells }: Store): Promise<Scheduler[]> {
  const all = await mapBounded(cells.list(SCHEDULERS), ({ stream }) => cells.get<Scheduler>(stream));
  return all.sort((a, b) => a.nextMs - b.nextMs || (a.key < b.key ? -1 : 1));
}

export async function countSchedulers({ cells }: Store): Promise<number> {
  return (await collect(cells.list(SCHEDULERS))).length;
}

/** Whether removing this job would end a scheduler. */
export async function isCurrentRun(store: Store, { repeatJobKey, opts }: StoredJob): Promise<boolean> {
  const scheduler = repeatJobKey === undefined ? undefined : (await readScheduler(store, repeatJobKey)).value;
  return scheduler !== undefined && runIdOf(scheduler) === opts.jobId;
}

/** A scheduler in the form that BullMQ parses. */
export function fieldsOf({ definition: { times, data, opts }, offset, iterations }: Scheduler): Record<string, string> {
  const fields = Object.entries({ ...times, offset, ic: iterations, data, opts });
  const present = fields.filter(([, value]) => value !== undefined && value !== null && value !== '{}');
  return Object.fromEntries(present.map(([name, value]) => [name, String(value)]));
}

/** @returns the id of the run, or undefined if the cell has changed. */
async function plan(store: Store, cell: Cell<Scheduler>, wanted: Scheduler): Promise<string | undefined> {
  const scheduler = { ...wanted, isPending: true as const };
  // An earlier run can still have this id. It would never plan another.
  while (await hasStarted(store, runIdOf(scheduler))) scheduler.nextMs += Number(wanted.definition.times.every || 1);
  checkJobOptions(runOf(scheduler).opts);
  if (!(await store.cells.swap(cell, scheduler))) return undefined;
  await readScheduler(store, wanted.key);
  return runIdOf(scheduler);
}

async function hasLiveRun(store: Store, scheduler: Scheduler): Promise<boolean> {
  const run = await findJob(store, runIdOf(scheduler));
  return run !== undefined && (isQueued(run) || run.state === 'running');
}

async function dropRun(store: Store, key: string, { job, value }: FoundJob): Promise<void> {
  await dropQueued(store, job);
  const scheduler = await getScheduler(store, key);
  if (scheduler !== undefined && runIdOf(scheduler) === value.opts.jobId) await addJob(store, runOf(scheduler));
}

async function hasStarted(store: Store, id: string): Promise<boolean> {
  const job = await findJob(store, id);
  return job !== undefined && !isQueued(job);
}

function runIdOf({ key, nextMs }: Pick<Scheduler, 'key' | 'nextMs'>): string {
  return `repeat:${key}:${nextMs}`;
}

function runOf(scheduler: Scheduler): StoredJob {
  const { key, definition, runOpts, nextMs, plannedMs } = scheduler;
  const opts = { ...runOpts, jobId: runIdOf(scheduler), delay: Math.max(0, nextMs - plannedMs) };
  return {
    name: definition.times.name,
    data: JSON.parse(definition.data),
    opts,
    timestamp: plannedMs,
    repeatJobKey: key,
  };
}
