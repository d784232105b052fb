/** Changes stored jobs: their notes, their logs, and their place in the queue. */
import type { JobProgress, RetryOptions } from 'bullmq';
import { endClaim } from './deduplication.ts';
import { missingJob, unsupported, wrongState } from './errors.ts';
import { jobsOf } from './lists.ts';
import { changedMsOf, changing, expectJob, type FoundJob, findJob, inspect, isQueued, stateOf } from './lookup.ts';
import { persist } from './outages.ts';
import { type JobNotes, rankOf, recordOf } from './records.ts';
import { mapBounded } from './sequences.ts';
import type { Store } from './store.ts';

export async function updateJob(store: Store, id: string, command: string, notes: JobNotes): Promise<void> {
  const lease = store.active.get(id)?.lease;
  if (lease !== undefined) return await persist(store.closed, () => store.journals.note(lease.id, notes));
  await changing(store, id, async () => {
    const job = await expectJob(store, id, command);
    await store.journals.note(job.job, notes);
    if (job.state !== 'completed' && job.state !== 'dead') await store.notices.announceNotes(job.job);
  });
}

export async function updateProgress(store: Store, jobId: string, progress: JobProgress): Promise<void> {
  const data = JSON.stringify(progress) ?? 'null';
  const isActive = store.active.has(jobId);
  // The event of an active job must precede that of its end, even if the processor does not await this call.
  if (isActive) store.events.emit('progress', { jobId, data });
  await updateJob(store, jobId, 'updateProgress', { progress: JSON.parse(data) });
  if (!isActive) store.events.emit('progress', { jobId, data });
}

export function addLog(store: Store, id: string, row: string, keep: number | undefined): Promise<number> {
  const lease = store.active.get(id)?.lease;
  if (lease !== undefined) return persist(store.closed, () => store.journals.log(lease.id, row, keep));
  return changing(store, id, async () => store.journals.log((await expectJob(store, id, 'addLog')).job, row, keep));
}

export async function changeDelay(store: Store, jobId: string, delay: number): Promise<void> {
  const dueMs = Date.now() + delay;
  await changing(store, jobId, async () =>
    replace(store, await expectJob(store, jobId, 'changeDelay', 'delayed'), 'changeDelay()', { delay }, dueMs),
  );
  store.events.emit('delayed', { jobId, delay: dueMs });
}

export async function changePriority(store: Store, id: string, priority: number, lifo: boolean): Promise<void> {
  if (lifo) throw unsupported('the option lifo');
  rankOf(priority);
  if (priority > 0) await store.notices.announcePriorities();
  const active = store.active.get(id);
  if (active !== undefined) {
    active.json.priority = priority;
    return await updateJob(store, id, 'changePriority', { priority });
  }
  await changing(store, id, async () => {
    const job = await expectJob(store, id, 'changePriority');
    if (!isQueued(job)) throw unsupported(`changePriority() for job ${id}, which is ${stateOf(job)}`);
    await replace(store, job, 'changePriority()', { priority }, job.dueMs);
  });
}

export async function promoteJob(store: Store, id: string): Promise<void> {
  if (!(await promote(store, await expectJob(store, id, 'promote', 'delayed'))))
    throw wrongState(id, 'delayed', 'promote');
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
    if ((await changedMsOf(store, job)) > untilMs) return;
    if (state === 'failed') return void (await retry(store, job, {}));
    const id = store.ids.idOf(job.job, job.value);
    await changing(store, id, async () => (await findJob(store, id))?.job === job.job && retry(store, job, {}));
  });
}

async function promote({ queue, events, ids }: Store, { job, value }: FoundJob): Promise<boolean> {
  const wasDelayed = await queue.runJob(job);
  if (wasDelayed) events.emit('waiting', { jobId: ids.idOf(job, value), prev: 'delayed' });
  return wasDelayed;
}

async function retry(store: Store, job: FoundJob, options: RetryOptions): Promise<boolean> {
  const notes: JobNotes = {
    failedReason: '',
    processedOn: 0,
    ...(options.resetAttemptsMade && { attemptsMade: 0 }),
    ...(options.resetAttemptsStarted && { attemptsStarted: 0 }),
  };
  if (job.state === 'completed') {
    await replace(store, job, 'retrying a completed job', { ...notes, returnvalue: 'null' }, undefined);
    await store.queue.removeCompletedJobs({ job: job.job });
  } else {
    await store.journals.note(job.job, notes);
    await endClaim(store, job, 'retry');
    if ((await store.queue.redrive({ job: job.job })) === 0) return false;
  }
  store.events.emit('waiting', { jobId: store.ids.idOf(job.job, job.value), prev: stateOf(job) });
  return true;
}

/** A record cannot change, so a new job takes over its name. An automatic id would not survive that. */
async function replace(
  store: Store,
  job: FoundJob,
  what: string,
  changes: JobNotes,
  at: number | undefined,
): Promise<void> {
  if (!job.value.opts.jobId) throw unsupported(`${what} without a jobId`);
  const { journals, appender } = store;
  const [noted, rows] = await Promise.all([journals.notes(job.job), journals.logs(job.job)]);
  const { data, ...notes } = { ...job.value.notes, ...noted, ...(job.result as JobNotes), ...changes };
  const value = { ...job.value, notes, ...(data !== undefined && { data: JSON.parse(data) }) };
  const { id: ref } = await appender.append({ ...recordOf(value), at, replace: true });
  const old = await inspect(store, job.job);
  if (old?.outcome === 'dropped' && !old.isReplaced) {
    // drain(), clean() and operators take no lock.
    await store.queue.dropJobs({ job: ref, freeName: true });
    throw missingJob(job.value.opts.jobId, what);
  }
  for (const row of rows) await journals.log(ref, row);
}
