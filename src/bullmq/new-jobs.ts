/** Serves add() and addBulk(): checks the jobs, and stores a list in its order. */
import type { JobJson } from 'bullmq';
import { LogError } from '../client/index.ts';
import { addJob } from './adding.ts';
import { addDeduplicated } from './deduplication.ts';
import { unsupported } from './errors.ts';
import { keepHouse } from './housekeeping.ts';
import { pendingChanges } from './lookup.ts';
import { numberOf, withoutInfinity } from './numbers.ts';
import { checkJobOptions, isRepeatable, type StoredJob } from './records.ts';
import type { Store } from './store.ts';

interface NewJob {
  readonly job: StoredJob;
  /** The length of the job's data as JSON. */
  readonly chars: number;
}

export type OnAdded = (index: number, id: string) => void;

/** Leaves room for the options in a record, so that a list is refused before any of its jobs is stored. */
const DATA_BYTES_MAX = 1_000_000;

/** Checks a job, and copies the nested options, which the caller may change before the job is stored. */
export function newJobOf({ name, data = '{}', opts, timestamp, repeatJobKey }: JobJson): NewJob {
  if (Buffer.byteLength(data) > DATA_BYTES_MAX) {
    throw new LogError('TOO_LARGE', `The data of job "${name}" has more than ${DATA_BYTES_MAX} bytes as JSON.`);
  }
  checkJobOptions(opts);
  if (isRepeatable(opts)) throw unsupported('the option repeat outside of queue.add()');
  // The object must stay that of the Job, because it is the key of jobOffsets.
  Object.assign(opts, withoutInfinity(opts));
  const job = { name, data: JSON.parse(data), opts, timestamp: numberOf(timestamp) ?? timestamp, repeatJobKey };
  return { job, chars: data.length };
}

/** @returns the id of the job, or of the job that it duplicates. */
export async function add(store: Store, { job, chars }: NewJob): Promise<string> {
  // An earlier remove() frees the id first. Other jobs do not wait, so that they keep their order.
  const pending = pendingChangesOf(store, job);
  if (pending) await pending;
  if (job.opts.deduplication) keepHouse(store);
  return await (job.opts.deduplication ? addDeduplicated(store, job) : addJob(store, job, chars));
}

/** Consecutive jobs share a request. A job that needs other requests first is added alone, so nothing overtakes it. */
export async function addAll(store: Store, jobs: readonly NewJob[], onAdded?: OnAdded): Promise<string[]> {
  const goesAlone = ({ job }: NewJob): boolean => Boolean(job.opts.deduplication || pendingChangesOf(store, job));
  const ids: string[] = [];
  while (ids.length < jobs.length) {
    const first = ids.length;
    let end = first;
    while (end < jobs.length && !goesAlone(jobs[end]!)) end += 1;
    const adding = jobs.slice(first, Math.max(end, first + 1)).map(async (job, at) => {
      const id = await add(store, job);
      onAdded?.(first + at, id);
      return id;
    });
    await Promise.allSettled(adding);
    for (const id of await Promise.all(adding)) ids.push(id);
  }
  return ids;
}

function pendingChangesOf(store: Store, { opts }: StoredJob): Promise<unknown> | undefined {
  return opts.jobId ? pendingChanges(store, opts.jobId) : undefined;
}
