/** Runs the jobs of a topic's queue. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, type Job, type JobDetails, utf8, type WorkQueue } from '../../../src/client/index.ts';
import { listOf } from '../../support/copies.ts';
import { answered, until } from './records.ts';

/** The name of every queue in the matrix. */
export const QUEUE = 'work';

export type Handler = (job: Job<string, string>) => unknown;

interface WorkerOptions {
  readonly concurrency?: number;
  readonly onFailed?: () => void;
}

/** For a handler that throws on purpose. */
export const QUIET: WorkerOptions = { onFailed: () => undefined };

export function queueOf(client: Client, topic: string): WorkQueue<string, string> {
  return client.topic(topic, utf8).queue(QUEUE);
}

/** Runs a worker until `isDone` holds, and returns the jobs in the order in which their handlers ended. */
export async function workUntil(
  client: Client,
  topic: string,
  isDone: (jobs: readonly Job<string, string>[]) => boolean | Promise<boolean>,
  handler: Handler = () => undefined,
  options: WorkerOptions = {},
): Promise<Job<string, string>[]> {
  const jobs: Job<string, string>[] = [];
  const handle: Handler = async (job) => {
    try {
      return await handler(job);
    } finally {
      jobs.push(job);
    }
  };
  const worker = queueOf(client, topic).work(handle, options);
  await until(`the jobs of ${topic}`, () => isDone(jobs));
  await worker.drain();
  return jobs;
}

/** Runs `count` jobs, with calls that every release has. */
export function workOn(
  client: Client,
  topic: string,
  count: number,
  handler?: Handler,
): Promise<Job<string, string>[]> {
  return workUntil(client, topic, (jobs) => jobs.length >= count, handler);
}

/** Runs a worker of today until the queue has no unfinished job, so the result shows every lost or repeated job. */
export function finishJobs(
  client: Client,
  topic: string,
  handler?: Handler,
  options?: WorkerOptions,
): Promise<Job<string, string>[]> {
  const isEmpty = async (): Promise<boolean> => {
    const { partitions } = await client.admin.describeQueue(topic, QUEUE);
    return partitions.every(({ jobs }) => jobs.waiting + jobs.running + jobs.postponed === 0);
  };
  return workUntil(client, topic, isEmpty, handler, options);
}

export async function idsIn(client: Client, topic: string, state: 'waiting' | 'postponed' | 'dead'): Promise<string[]> {
  const jobs = await answered(`the jobs of ${topic}`, () => listOf(client.admin.listJobs(topic, QUEUE, { state })));
  return jobs.map(({ job }) => job);
}

/** Describes the job with a key. A busy node omits the parts that it would have to read, so it is asked again. */
export async function jobWithKey(client: Client, topic: string, key: string): Promise<JobDetails> {
  for (;;) {
    const job = await client.admin.getJob(topic, QUEUE, { key });
    if (!job.missing?.some(({ errorCode }) => errorCode === 'OVERLOADED')) return job;
    await sleep(200);
  }
}

export function sortedValues(jobs: readonly Job<string, string>[]): string[] {
  return jobs.map(({ value }) => value).sort();
}
