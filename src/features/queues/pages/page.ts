/** Collects the rows of one response, within its limits of jobs, bytes and time. */
import type { CatalogTopic } from '../../../machines/index.ts';
import { type DecodedRecord, type ListedJob, LogError } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { jobRecordOf, recordFields, wholeRecordOf } from '../job-records.ts';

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

/** The size of a page as JSON, which leaves room in a response of 4 MiB. The largest record fits in base64. */
const PAGE_BYTES_MAX = 3 * 1024 * 1024;
/** A page ends early if its reads take this long. */
const PAGE_MS = 2_000;

export class Page {
  readonly jobs: ListedJob[] = [];
  readonly #context: Pick<QueueContext, 'time'>;
  readonly #request: PageRequest;
  readonly #untilMs: number;
  #bytes = 0;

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
    for (const row of this.#formsOf(job, record)) {
      const bytes = Buffer.byteLength(JSON.stringify(row));
      if (bytes > PAGE_BYTES_MAX) continue;
      if (this.#bytes + bytes > PAGE_BYTES_MAX) break;
      this.#bytes += bytes;
      this.jobs.push(row);
      return true;
    }
    return false;
  }

  /** The row of a job, followed by smaller forms in case it is too large. The last one always fits. */
  *#formsOf(job: ListedJob, record: FoundRecord): Generator<ListedJob> {
    const { topic, hasValues } = this.#request;
    if (record === undefined || LogError.is(record)) {
      // The message is left out, because it may name a topic that the caller may not know.
      const reason = record === undefined ? 'is gone or malformed' : `cannot be read now (${record.code})`;
      const missing = [...(job.missing ?? []), { part: 'record', reason } as const];
      return yield { ...job, isKeyUnknown: true, ...(hasValues && { missing }) };
    }
    const row = Object.assign(job, recordFields(topic, record));
    if (!hasValues) return yield row;
    yield Object.assign(row, { record: wholeRecordOf(record) });
    // JSON needs six bytes for a control character.
    yield { ...row, record: wholeRecordOf(record, 'base64') };
    // Only a producer that builds its own batches can exceed the size limit of a record.
    yield { ...row, record: jobRecordOf(record) };
  }
}

/** Turns lasting damage into a result, so that it does not hide the other jobs of a list. */
export function unlessTransient(error: unknown): LogError {
  if (!LogError.is(error) || error.retriable) throw error;
  return error;
}

export function invalidCursor(): LogError {
  return new LogError('INVALID', 'after is the `next` of an earlier page with the same state and order.');
}
