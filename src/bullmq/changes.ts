/** Changes stored jobs: their notes, their logs, and their place in the queue. */
import type { RetryOptions } from 'bullmq';
import { mapBounded } from '../base/map-bounded.ts';
import { endClaim } from './claims.ts';
import { unsupported, wrongState } from './errors.ts';
import { jobsOf } from './lists.ts';
import { changedMsOf, changing, expectJob, type FoundJob } from './lookup.ts';
import { durationOf } from './numbers.ts';
import { checkJobOptions, type JobNotes, rankOf } from './records.ts';
import type { Store } from './store.ts';

/** The advice for a change that needs another record. */
const ADD_AGAIN = 'Add a job with another id instead, and remove this one';

export async function updateJob(store: Store, id: string, command: string, notes: JobNotes): Promise<void> {
  const lease = store.active.get(id)?.lease;
  if (lease !== undefined) return await store.journals.note(lease.id, notes, store.closed);
  await changing(store, id, async () => {
    const job = await expectJob(store, id, command);
    await store.journals.note(job.job, notes);
    if (job.state !== 'completed' && job.state !== 'dead') await store.notices.announceNotes(job.job);
  });
}

/** @param data The progress as JSON. */
export async function updateProgress(store: Store, jobId: string, data: string): Promise<void> {
  const isActive = store.active.get(jobId) !== undefined;
  // The event of an active job must precede that of its end, even if the processor does not await this call.
  if (isActive) store.events.emit('progress', { jobId, data });
  await updateJob(store, jobId, 'updateProgress', { progress: JSON.parse(data) });
  if (!isActive) store.events.emit('progress', { jobId, data });
}

export function addLog(store: Store, id: string, row: string, keep: number | undefined): Promise<number> {
  const lease = store.active.get(id)?.lease;
  if (lease !== undefined) return store.journals.log(lease.id, row, keep, store.closed);
  return changing(store, id, async () => store.journals.log((await expectJob(store, id, 'addLog')).job, row, keep));
}

/** The new priority of an active job applies to its retries. */
export async function changePriority(store: Store, id: string, priority: number, lifo: boolean): Promise<void> {
  if (lifo) throw unsupported('the option lifo');
  rankOf(priority);
  const active = store.active.get(id);
  if (active === undefined) {
    await expectJob(store, id, 'changePriority');
    throw unsupported(`changePriority() outside of the job's processor. ${ADD_AGAIN}`);
  }
  active.json.priority = priority;
  await updateJob(store, id, 'changePriority', { priority });
}

export function changeDelay(store: Store, id: string, given: number): Promise<void> {
  checkJobOptions({ delay: given });
  const delay = durationOf('A delay', given);
  const { journals, events } = store;
  return changing(store, id, async () => {
    const { job } = await expectJob(store, id, 'changeDelay', 'delayed');
    const dueMs = Date.now() + delay;
    if (!(await delayJob(store, job, delay))) throw wrongState(id, 'delayed', 'changeDelay');
    events.emit('delayed', { jobId: id, delay: dueMs });
    await journals.note(job, { delay });
  });
}

export function promoteJob(store: Store, id: string): Promise<void> {
  return changing(store, id, async () => {
    const job = await expectJob(store, id, 'promote', 'delayed');
    if (!(await promote(store, job))) throw wrongState(id, 'delayed', 'promote');
  });
}

export async function promoteAll(store: Store): Promise<void> {
  // A promoted run of a scheduler adds another delayed job, which must stay.
  const { offset: end } = await store.client.topic(store.topic).tail();
  await mapBounded(jobsOf(store, 'delayed'), async (job) => void (job.offset < end && (await promote(store, job))));
}

export async function retryJob(
  store: Store,
  id: string,
  state: 'failed' | 'completed',
  options: RetryOptions,
): Promise<void> {
  await changing(store, id, async () => {
    const job = await expectJob(store, id, 'reprocessJob', state);
    if (!(await retry(store, job, options))) throw wrongState(id, state, 'reprocessJob');
  });
}

export async function retryAll(store: Store, state: 'failed' | 'completed', untilMs: number): Promise<void> {
  await mapBounded(jobsOf(store, state), async (job) => {
    if ((await changedMsOf(store, job)) <= untilMs) await retry(store, job, {});
  });
}

/** @returns false if the job is no longer delayed. */
async function delayJob({ client, topic }: Store, job: string, afterMs: number): Promise<boolean> {
  return (await client.admin.run('delayJob', { topic, queue: topic, job, afterMs })).records > 0;
}

async function promote({ queue, events, ids }: Store, { job, value }: FoundJob): Promise<boolean> {
  const wasDelayed = await queue.runJob(job);
  if (wasDelayed) events.emit('waiting', { jobId: ids.idOf(job, value), prev: 'delayed' });
  return wasDelayed;
}

async function retry(store: Store, job: FoundJob, options: RetryOptions): Promise<boolean> {
  if (job.state === 'completed') throw unsupported(`retrying a completed job. ${ADD_AGAIN}`);
  await store.journals.note(job.job, {
    failedReason: '',
    processedOn: 0,
    ...(options.resetAttemptsMade && { attemptsMade: 0 }),
    ...(options.resetAttemptsStarted && { attemptsStarted: 0 }),
  });
  await endClaim(store, job, 'retry');
  if ((await store.queue.redrive({ job: job.job })) === 0) return false;
  store.events.emit('waiting', { jobId: store.ids.idOf(job.job, job.value), prev: 'failed' });
  return true;
}
