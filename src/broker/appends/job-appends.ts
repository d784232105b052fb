/** The appends that the leader of a partition checks against the names of its jobs. */
import type { AppendOutcome, Partition } from '../../partition/index.ts';
import { type BatchHeader, JOB_HEADER, OPTIONS_HEADER, type ProducerTuple } from '../../protocol/index.ts';
import type { Turn } from './append-turns.ts';

export interface JobAppend {
  /** One enqueued job, a list of them, or delayed and outbox records that are due. */
  readonly origin: 'job' | 'list' | 'delivery';
  readonly batch: Uint8Array;
  readonly header: BatchHeader;
  readonly producer: ProducerTuple | undefined;
  readonly demands: NonNullable<Parameters<Partition['append']>[3]>;
  /** Holds back the sender's later appends. The leader ends it when it proposes the batch. */
  readonly turn: Turn | undefined;
}

/** What became of the jobs of a batch, if that differs from a plain append. */
export interface PlacedJobs {
  /** The offset of each job's record, or of the job that has its name. */
  readonly offsets?: readonly number[] | undefined;
  /** The indexes of the jobs whose names were taken. */
  readonly duplicates?: readonly number[] | undefined;
}

export interface JobAppendOutcome extends PlacedJobs {
  readonly outcome: AppendOutcome;
}

export interface JobGate {
  appendJobs(partition: Partition, append: JobAppend): Promise<JobAppendOutcome>;
}

const HEADER_BYTES = Buffer.from(OPTIONS_HEADER);
const MARK_BYTES = Buffer.from(JOB_HEADER);

/** False if no record of the batch has OPTIONS_HEADER. It decodes nothing. */
export function mayHaveOptions(batch: Uint8Array): boolean {
  return Buffer.from(batch.buffer, batch.byteOffset, batch.byteLength).includes(HEADER_BYTES);
}

/** Like mayHaveOptions(), for JOB_HEADER. */
export function mayHaveMarks(batch: Uint8Array): boolean {
  return Buffer.from(batch.buffer, batch.byteOffset, batch.byteLength).includes(MARK_BYTES);
}
