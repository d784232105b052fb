/** Jobs with options, as requests to the broker of a simulated node. */
import {
  crc32cPortable,
  encodeRecordBatch,
  enqueueHeaderOf,
  JOBS_PER_LIST_MAX,
  type JobOptions,
  type JobSettlement,
  type JobState,
  type ListedJob,
  type TakenRange,
} from '../../../src/protocol/index.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { A, acked, type Taken, take } from './workers.ts';

export const PLACE = { topic: 'mails', queue: 'send' } as const;

/** A value of several words has the first one as its key. */
export type TestJob = string | readonly [value: string, options: JobOptions];

export async function enqueue(cluster: SimCluster, jobs: readonly TestJob[], partition = 0): Promise<void> {
  for (let at = 0; at < jobs.length; at += JOBS_PER_LIST_MAX) {
    const records = jobs.slice(at, at + JOBS_PER_LIST_MAX).map((job) => {
      const [value, options] = typeof job === 'string' ? [job, {}] : job;
      const key = value.includes(' ') ? Buffer.from(value.split(' ')[0]!) : undefined;
      return { key, value: Buffer.from(value), headers: [enqueueHeaderOf(options)] };
    });
    const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
    const request = {
      topic: { name: 'mails' },
      partition,
      batch,
      producer: undefined,
      redirect: false,
      isJobList: true,
    };
    await cluster.wait(cluster.broker('n1').append(request));
  }
}

/** Takes jobs, and waits for them for up to a second. */
export function poll(
  cluster: SimCluster,
  options: Parameters<typeof take>[2] = {},
  worker: string = A,
): Promise<Taken> {
  return cluster.wait(take(cluster, worker, { waitMs: 1_000, ...options }));
}

export async function settle(
  cluster: SimCluster,
  taken: readonly TakenRange[],
  how: Omit<JobSettlement, 'first' | 'last' | 'grant'>,
  { worker = A, partition = 0 }: { readonly worker?: string; readonly partition?: number } = {},
): Promise<void> {
  const settlements = taken.map(({ first, last, grant }) => ({ first, last, grant, ...how }));
  await cluster.wait(take(cluster, worker, { settle: settlements, max: 0, partition }));
}

/** Completes jobs until there are no more. @returns their values, one list per response. */
export async function runAll(cluster: SimCluster, options: Parameters<typeof take>[2] = {}): Promise<string[][]> {
  const responses: string[][] = [];
  for (;;) {
    const { taken, values } = await poll(cluster, { max: 1, ...options });
    if (values.length === 0) return responses;
    responses.push([...values]);
    await cluster.wait(take(cluster, A, { ...options, settle: acked(taken), max: 0 }));
  }
}

export async function jobsIn(cluster: SimCluster, state: JobState): Promise<readonly ListedJob[]> {
  return (await cluster.wait(cluster.broker('n1').run('listJobs', { ...PLACE, state }))).jobs;
}
