/** Adds a job, unless its `jobId` belongs to one that exists. */
import { exists, inspect } from './lookup.ts';
import { offsetOf } from './names.ts';
import { dueMsOf, jobOffsets, recordOf, type StoredJob } from './records.ts';
import type { Store } from './store.ts';

/** @returns the BullMQ id of the job. */
export async function addJob(store: Store, job: StoredJob, chars?: number): Promise<string> {
  const record = recordOf(job);
  let { id: ref, isNew, wasTaken } = await store.appender.append(record, chars);
  if (wasTaken && (await freeIfGone(store, ref))) ({ id: ref, isNew } = await store.appender.append(record, chars));
  const jobId = store.ids.idOf(ref, job);
  if (job.opts.jobId) jobOffsets.set(job.opts, offsetOf(ref));
  if (isNew) announceJob(store, jobId, job);
  else store.events.emit('duplicated', { jobId });
  return jobId;
}

export function announceJob({ events }: Store, jobId: string, job: StoredJob): void {
  const delay = dueMsOf(job);
  events.emit('added', { jobId, name: job.name });
  events.emit(delay === undefined ? 'waiting' : 'delayed', { jobId, delay });
}

/** A name outlasts a job that has expired, or that an operator has removed. */
async function freeIfGone(store: Store, ref: string): Promise<boolean> {
  await store.retention.flush();
  const holder = await inspect(store, ref);
  if (holder !== undefined && exists(holder) && (holder.record !== undefined || holder.state !== 'completed'))
    return false;
  await store.queue.dropJobs({ job: ref, freeName: true });
  return true;
}
