/** Removes jobs, and frees their ids. Only obliterate() removes the next run of a scheduler. */

import { mapBounded, REQUESTS_AT_ONCE } from '../base/map-bounded.ts';
import { CLAIMS, endClaim } from './claims.ts';
import { ownedByScheduler } from './errors.ts';
import { HOLD } from './hold.ts';
import { jobsOf } from './lists.ts';
import {
  changedMsOf,
  changing,
  dropQueued,
  type FoundJob,
  findJob,
  isFinished,
  isQueued,
  stateOf,
  statusOf,
} from './lookup.ts';
import { NOTICES } from './notices.ts';
import { isCurrentRun, listSchedulers, reviveScheduler, SCHEDULERS } from './schedulers.ts';
import { flushStore, type Store } from './store.ts';

/** @returns false if the job is active. */
export function removeJob(store: Store, jobId: string): Promise<boolean> {
  return changing(store, jobId, async () => {
    for (;;) {
      const job = await findJob(store, jobId);
      if (job === undefined) return await freeId(store, jobId).then(() => true);
      if (job.state === 'running') return false;
      if (await isProtected(store, job)) throw ownedByScheduler(jobId);
      if (!(await drop(store, job))) continue;
      // An interrupted changeDelay() of 0.11.0 can have left a copy, which is named after the id.
      if (job.name === undefined && isQueued(job)) await dropQueued(store, { name: String(jobId) });
      store.events.emit('removed', { jobId, prev: stateOf(job) === 'waiting' ? 'wait' : stateOf(job) });
      return true;
    }
  });
}

export async function drain(store: Store, withDelayed: boolean): Promise<void> {
  if (await hasSchedulersOrClaims(store)) {
    const { offset: end } = await store.client.topic(store.topic).tail();
    for (const type of [...(withDelayed ? ['delayed'] : []), 'waiting', 'prioritized']) {
      await mapBounded(jobsOf(store, type), async (job) => {
        if (job.offset < end && !(await isProtected(store, job))) await drop(store, job);
      });
    }
    return;
  }
  if (withDelayed) await store.queue.dropJobs({ state: 'postponed', freeName: true });
  await store.queue.dropJobs({ state: 'waiting', freeName: true });
  // A scheduler may have been added meanwhile.
  await mapBounded(await listSchedulers(store), ({ key }) => reviveScheduler(store, key));
}

/** Removes the jobs of a state that have not changed since `untilMs`. Active jobs are locked. @returns their ids. */
export async function clean(store: Store, type: string, untilMs: number, limit: number): Promise<string[]> {
  const ids: string[] = [];
  const candidates: FoundJob[] = [];
  const removeOld = async (job: FoundJob): Promise<string | undefined> => {
    if ((await changedMsOf(store, job)) > untilMs || (await isProtected(store, job))) return undefined;
    return (await drop(store, job)) ? store.ids.idOf(job.job, job.value) : undefined;
  };
  // BullMQ takes a short result for the end, so the limit counts removals rather than candidates.
  const wanted = limit > 0 ? limit : Number.POSITIVE_INFINITY;
  for await (const job of jobsOf(store, type)) {
    if (type === 'completed' && (await changedMsOf(store, job)) > untilMs) break;
    if (job.state === 'running' || (isQueued(job) && job.value.timestamp > untilMs)) continue;
    if (candidates.push(job) < Math.min(REQUESTS_AT_ONCE, wanted - ids.length)) continue;
    if (ids.push(...(await mapBounded(candidates.splice(0), removeOld))) >= wanted) break;
  }
  ids.push(...(await mapBounded(candidates, removeOld)));
  if (type === 'completed' && ids.length < wanted) await store.expiry.freeIds(Date.now() - untilMs);
  store.events.emit('cleaned', { count: ids.length });
  return ids;
}

/** Empties a paused queue, and resumes it. Its topics stay, because other processes may be using them. */
export async function obliterate(store: Store, force: boolean): Promise<void> {
  const { queue, cells } = store;
  if (!force && (await queue.counts()).running > 0) throw new Error('Cannot obliterate queue with active jobs');
  await flushStore(store);
  await mapBounded(cells.list(), async ({ stream }) => {
    if (stream === NOTICES) await store.notices.change(() => ({ meta: {} }));
    else if (stream !== HOLD) await cells.update(stream, () => undefined);
  });
  for (const state of ['running', 'postponed', 'waiting', 'dead'] as const)
    await queue.dropJobs({ state, freeName: true });
  await queue.removeCompletedJobs({ all: true, freeName: true });
  await store.expiry.freeIds(0);
  await trimEvents(store, 0);
  await queue.set({ paused: false, concurrency: null });
}

/** Keeps at least `kept` events, since a record has one or more. @returns the number of removed records. */
export async function trimEvents({ client, topic, events }: Store, kept: number): Promise<number> {
  await events.flush();
  const { offset, earliest } = await client.topic(`${topic}.events`).tail();
  const removed = Math.max(0, offset - kept - earliest);
  if (removed > 0) await client.admin.trim(`${topic}.events`, offset - kept);
  return removed;
}

/** Frees the id of a job whose data has expired. */
async function freeId(store: Store, jobId: string): Promise<void> {
  const holder = await statusOf(store, { name: String(jobId) });
  if (holder === undefined || !isFinished(holder)) return;
  const which = { job: holder.job, freeName: true };
  // The history of a job can outlast its record.
  if ((await store.queue.removeCompletedJobs(which)) === 0) await store.queue.dropJobs(which);
}

async function isProtected(store: Store, job: FoundJob): Promise<boolean> {
  return isQueued(job) && (await isCurrentRun(store, job.value));
}

/** @returns false if the job has left its state. */
async function drop(store: Store, found: FoundJob): Promise<boolean> {
  const { state } = found;
  const which = { job: found.job, freeName: true };
  const count = await (state === 'completed'
    ? store.queue.removeCompletedJobs(which)
    : store.queue.dropJobs({ ...which, state }));
  if (count > 0) await endClaim(store, found, 'removal');
  return count > 0;
}

async function hasSchedulersOrClaims({ cells }: Store): Promise<boolean> {
  for await (const { stream } of cells.list())
    if (stream.startsWith(SCHEDULERS) || stream.startsWith(CLAIMS)) return true;
  return false;
}
