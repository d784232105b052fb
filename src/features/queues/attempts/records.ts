/**
 * How failed attempts are stored: one record each, in the internal topic `.attempts`. Neighboring jobs share a stream,
 * because a stream per job would cost each node about 40 bytes of memory per failed job.
 */
import type { CatalogTopic } from '../../../machines/index.ts';
import type { DecodedRecord, FailedAttempt, NewRecord } from '../../../protocol/index.ts';
import { type JobPosition, jobIdAt } from '../job-ids.ts';

export const ATTEMPTS_TOPIC = { name: '.attempts', partitions: 1, level: 10, streams: true } as const;

export interface StoredAttempt extends FailedAttempt {
  /** Identifies the report, which a worker or a node may repeat. An attempt from another cluster has none. */
  readonly report?: string | undefined;
}

/** Where the attempts of a job are stored. */
export interface JobAddress {
  readonly stream: string;
  /** The id tells apart the jobs that have had one offset before and after a promotion. */
  readonly job: string;
}

const JOBS_PER_STREAM = 8;
const JOB_HEADER = 'job';
const DECODER = new TextDecoder();

export function addressOf(topic: CatalogTopic, queue: string, { partition, offset }: JobPosition): JobAddress {
  const stream = `${topic.id}/${queue}/${partition}/${Math.floor(offset / JOBS_PER_STREAM)}`;
  return { stream, job: jobIdAt(topic, partition, offset) };
}

export function recordOf({ stream, job }: JobAddress, attempt: StoredAttempt): NewRecord {
  const headers = [{ key: JOB_HEADER, value: Buffer.from(job) }];
  return { key: Buffer.from(stream), value: Buffer.from(JSON.stringify(attempt)), headers };
}

/** @returns undefined if the record belongs to another job. */
export function attemptIn({ headers, value }: DecodedRecord, job: string): StoredAttempt | undefined {
  return DECODER.decode(headers[0]?.value) === job ? JSON.parse(DECODER.decode(value)) : undefined;
}

/** Removes repeated reports, and imported copies of attempts that are there already. The order is kept. */
export function distinct(stored: readonly StoredAttempt[]): readonly FailedAttempt[] {
  const seen = new Set<string>();
  return stored.flatMap(({ report, ...attempt }) => {
    const content = `${attempt.timeMs} ${attempt.delivery} ${attempt.worker}`;
    if (seen.has(report ?? content)) return [];
    seen.add(content).add(report ?? content);
    return [attempt];
  });
}
