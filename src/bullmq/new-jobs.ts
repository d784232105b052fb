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

/** @returns the ids in the order of the list. After a failure, no further round begins. */
export async function addAll(store: Store, jobs: readonly NewJob[], onAdded?: OnAdded): Promise<string[]> {
  const ids = new Array<string>(jobs.length);
  for (const round of roundsOf(store, jobs)) {
    const adding = round.map(async (index) => {
      ids[index] = await add(store, jobs[index]!);
      onAdded?.(index, ids[index]);
    });
    await Promise.allSettled(adding);
    await Promise.all(adding);
  }
  return ids;
}

/**
 * Divides the indexes of a list into rounds that are added one after the other. A job that needs other requests first
 * has its own round, so nothing overtakes it. Its duplicates join that round, because a worker could otherwise finish
 * the job before they are compared with it.
 */
function roundsOf(store: Store, jobs: readonly NewJob[]): number[][] {
  const rounds = new Map<string | number, number[]>();
  let plain = 0;
  for (const [index, { job }] of jobs.entries()) {
    const { deduplication, jobId } = job.opts;
    const ownKey = deduplication ? `deduplication/${deduplication.id}` : pendingChangesOf(store, job) && `id/${jobId}`;
    if (ownKey !== undefined && !rounds.has(ownKey)) plain += 1;
    const key = ownKey ?? plain;
    if (rounds.get(key)?.push(index) === undefined) rounds.set(key, [index]);
  }
  return [...rounds.values()];
}

function pendingChangesOf(store: Store, { opts }: StoredJob): Promise<unknown> | undefined {
  return opts.jobId ? pendingChanges(store, opts.jobId) : undefined;
}
