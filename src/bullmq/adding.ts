/** Adds a job, unless its `jobId` belongs to one that exists. */
import { exists, inspect, statusOf } from './lookup.ts';
import { offsetOf } from './names.ts';
import { dueMsOf, type JobRecord, jobOffsets, recordOf, type StoredJob } from './records.ts';
import type { Store } from './store.ts';

/** Receives the id of a new job before its events are emitted. */
export type OnStored = (id: string) => void;

/** @returns the BullMQ id of the job. */
export async function addJob(store: Store, job: StoredJob, chars?: number): Promise<string> {
  return store.ids.idOf(await enqueue(store, recordOf(job), chars), job);
}

/** @returns the ref of the job, or of the one that has its name. */
export async function enqueue(store: Store, record: JobRecord, chars?: number, onStored?: OnStored): Promise<string> {
  const job = record.value;
  let { id: ref, isNew, wasTaken } = await store.appender.append(record, chars);
  if (wasTaken && (await freeIfGone(store, ref, job))) {
    const holder = ref;
    ({ id: ref, isNew } = await store.appender.append(record, chars));
    if (ref === holder && job.opts.jobId) store.warnings.onExpiredId();
  }
  const jobId = store.ids.idOf(ref, job);
  if (job.opts.jobId) jobOffsets.set(job.opts, offsetOf(ref));
  if (isNew) onStored?.(jobId);
  if (isNew) announceJob(store, jobId, job);
  else store.events.emit('duplicated', { jobId });
  return ref;
}

export function announceJob({ events }: Store, jobId: string, job: StoredJob): void {
  const delay = dueMsOf(job);
  events.emit('added', { jobId, name: job.name });
  events.emit(delay === undefined ? 'waiting' : 'delayed', { jobId, delay });
}

/**
 * Frees the name of a job that an operator has dropped. A completed job keeps its name after its data has expired,
 * unless it is the run of a scheduler. @returns whether the name may be free now.
 */
async function freeIfGone(store: Store, ref: string, { repeatJobKey }: StoredJob): Promise<boolean> {
  await store.retention.flush();
  const holder = await inspect(store, ref);
  if (holder !== undefined && exists(holder) && (holder.record !== undefined || holder.state !== 'completed'))
    return false;
  const isGone = repeatJobKey !== undefined || (holder ?? (await statusOf(store, { job: ref })))?.state === 'dropped';
  if (isGone) await store.queue.dropJobs({ job: ref, freeName: true });
  return true;
}
