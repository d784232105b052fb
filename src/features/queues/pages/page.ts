/** Collects the rows of one response, within its limits of jobs, bytes and time. */
import type { CatalogTopic } from '../../../machines/index.ts';
import {
  type DecodedRecord,
  type ListedJob,
  LogError,
  type MissingJobPart,
  stringifyExact,
} from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { recordFields, wholeRecordOf } from '../jobs/job-records.ts';
import { unreadablePart } from '../jobs/unreadable-part.ts';

/** The record of a job, undefined if it is gone, or the error that keeps it from being read. */
export type FoundRecord = DecodedRecord | LogError | undefined;

export interface PageRequest {
  readonly topic: CatalogTopic;
  readonly queue: string;
  readonly isNewest: boolean;
  readonly skip: number;
  readonly max: number;
  readonly after: string | undefined;
  readonly hasValues: boolean;
  readonly isPartial: boolean;
}

/** The size of a page as JSON, which leaves room in a response of 4 MiB. A record of 2 MiB fits in base64. */
const PAGE_BYTES_MAX = 3 * 1024 * 1024;
/** A page ends early if its reads take this long. */
const PAGE_MS = 2_000;
const NUMBER_CHARS_MAX = 25;

export class Page {
  readonly jobs: ListedJob[] = [];
  readonly #context: Pick<QueueContext, 'time'>;
  readonly #request: PageRequest;
  readonly #untilMs: number;
  /** The upper bound of each row's size. */
  readonly #bounds: number[] = [];
  /** The size of the first `#measured` rows, plus the bounds of the others. */
  #bytesMax = 0;
  #measured = 0;

  constructor(context: Pick<QueueContext, 'time'>, request: PageRequest) {
    this.#context = context;
    this.#request = request;
    this.#untilMs = context.time.nowMs + PAGE_MS;
  }

  get isFull(): boolean {
    const { length } = this.jobs;
    return length === this.#request.max || (length > 0 && this.#context.time.nowMs > this.#untilMs);
  }

  /** Completes the job in place, which is much faster than a copy. @returns false if it belongs to the next page. */
  add(job: ListedJob, record: FoundRecord): boolean {
    if (this.isFull) return false;
    const whole = this.#rowOf(job, record);
    const bytesMax = jsonBytesMax(whole);
    if (bytesMax <= PAGE_BYTES_MAX && this.#push(whole, bytesMax)) return true;
    for (const row of formsOf(whole, record)) {
      const bytes = jsonBytes(row);
      if (bytes <= PAGE_BYTES_MAX) return this.#push(row, bytes);
    }
    return false;
  }

  #rowOf(job: ListedJob, record: FoundRecord): ListedJob {
    const { topic, hasValues } = this.#request;
    if (record === undefined || LogError.is(record)) {
      const why = record === undefined ? { reason: 'is gone or malformed' } : unreadablePart('record', record);
      return { ...(hasValues ? withoutRecord(job, why) : job), isKeyUnknown: true };
    }
    const row = Object.assign(job, recordFields(topic, record));
    return hasValues ? Object.assign(row, { record: wholeRecordOf(record) }) : row;
  }

  /** Adds a row if it fits. The earlier rows are measured only as far as their upper bounds leave no room. */
  #push(row: ListedJob, bytesMax: number): boolean {
    for (; this.#bytesMax + bytesMax > PAGE_BYTES_MAX; this.#measured += 1) {
      if (this.#measured === this.jobs.length) return false;
      this.#bytesMax -= this.#bounds[this.#measured]! - jsonBytes(this.jobs[this.#measured]!);
    }
    this.#bytesMax += bytesMax;
    this.#bounds.push(bytesMax);
    this.jobs.push(row);
    return true;
  }
}

/** A row, followed by smaller forms in case it is too large. The last one always fits. */
function* formsOf(row: ListedJob, record: FoundRecord): Generator<ListedJob> {
  yield row;
  if (row.record === undefined || record === undefined || LogError.is(record)) return;
  // JSON needs six bytes for a control character.
  yield { ...row, record: wholeRecordOf(record, 'base64') };
  yield withoutRecord(row, { reason: 'is too large for a list' });
}

function withoutRecord({ record: _, ...job }: ListedJob, why: Omit<MissingJobPart, 'part'>): ListedJob {
  return { ...job, missing: [...(job.missing ?? []), { part: 'record', ...why }] };
}

function jsonBytes(row: ListedJob): number {
  return Buffer.byteLength(stringifyExact(row));
}

/** An upper bound of jsonBytes() that takes a fraction of its time. */
function jsonBytesMax(value: unknown): number {
  if (typeof value === 'string') return 6 * value.length + 2;
  if (typeof value === 'bigint') return String(value).length;
  if (typeof value !== 'object' || value === null) return NUMBER_CHARS_MAX;
  let bytes = 2;
  for (const key in value) bytes += 6 * key.length + 4 + jsonBytesMax(value[key as keyof object]);
  return bytes;
}

/** Turns lasting damage into a result, so that it does not hide the other jobs of a list. */
export function unlessTransient(error: unknown): LogError {
  if (!LogError.is(error) || error.retriable) throw error;
  return error;
}

export function invalidCursor(): LogError {
  return new LogError('INVALID', 'after is the `next` of an earlier page with the same state and order.');
}
