/**
 * Reads the records of a list from one partition, on any node. Records that lie close together share one read. A log
 * is read forward, so a descending list must guess where each read begins, from the sizes that it has seen.
 */
import type { ReadResult } from '../../../broker/api.ts';
import {
  type DecodedRecord,
  decodeRecords,
  LogError,
  type ReadLevel,
  readBatchHeader,
} from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { inTime, readLog } from '../jobs/job-records.ts';

export interface StoredRecord {
  readonly record: DecodedRecord;
  readonly appendTimeMs: number;
}

export interface ReadPlan {
  readonly isDescending: boolean;
  /** How many readers the list has, which share its memory. */
  readonly readers: number;
}

const READ_BYTES_MAX = 1024 * 1024;
const READ_BYTES_MIN = 32 * 1024;
/** A second read is cheaper than passing over more than this. */
const GAP_BYTES_MAX = 64 * 1024;
const FIRST_BYTES_PER_OFFSET = 512;
/** How long a replica that lags may wait for a record. */
const LAG_MS = 1_000;

export class RecordReader {
  readonly #context: QueueContext;
  readonly #where: { readonly topic: { readonly id: number }; readonly partition: number };
  readonly #isDescending: boolean;
  readonly #readBytes: number;
  readonly #unread = new Set<number>();
  /** The records that were read and not taken yet. Undefined stands for one that is erased or malformed. */
  readonly #found = new Map<number, StoredRecord | undefined>();
  #bytesPerOffset = FIRST_BYTES_PER_OFFSET;
  #earliest = 0;

  constructor(context: QueueContext, topicId: number, partition: number, { isDescending, readers }: ReadPlan) {
    this.#context = context;
    this.#where = { topic: { id: topicId }, partition };
    this.#isDescending = isDescending;
    this.#readBytes = Math.max(READ_BYTES_MIN, READ_BYTES_MAX / readers);
  }

  /** The log start, as far as a read has run into it. */
  get earliest(): number {
    return this.#earliest;
  }

  /** Announces a record that is likely to be taken. */
  expect(offset: number): void {
    if (!this.#found.has(offset)) this.#unread.add(offset);
  }

  expects(offset: number): boolean {
    return this.#unread.has(offset) || this.#found.has(offset);
  }

  /** Takes a record that an earlier read has found, which saves a promise. Otherwise, call take(). */
  takeFound(offset: number): StoredRecord | undefined {
    const found = this.#found.get(offset);
    if (found !== undefined) this.#found.delete(offset);
    return found;
  }

  /** @returns undefined if the record is trimmed, erased or malformed. @throws LogError if it cannot be read. */
  async take(offset: number): Promise<StoredRecord | undefined> {
    for (let isAlone = false; !this.#found.has(offset) && offset >= this.#earliest;) {
      this.#unread.add(offset);
      const farthest = isAlone ? offset : this.#farthestFrom(offset);
      try {
        await this.#read(Math.min(offset, farthest), Math.max(offset, farthest));
      } catch (error) {
        // The damage may be in another record.
        if (farthest === offset || !LogError.is(error) || error.retriable) throw error;
        isAlone = true;
      }
    }
    const found = this.#found.get(offset);
    this.#found.delete(offset);
    this.#unread.delete(offset);
    return found;
  }

  /** The last unread record, in the direction of the list, that should share the read of this one. */
  #farthestFrom(offset: number): number {
    const sign = this.#isDescending ? -1 : 1;
    const distanceMax = this.#readBytes / this.#bytesPerOffset;
    const distances: number[] = [];
    for (const other of this.#unread) {
      const distance = sign * (other - offset);
      if (distance > 0 && distance < distanceMax && other >= this.#earliest) distances.push(distance);
    }
    let farthest = 0;
    for (const distance of Float64Array.from(distances).sort()) {
      if ((distance - farthest - 1) * this.#bytesPerOffset > GAP_BYTES_MAX) break;
      farthest = distance;
    }
    return offset + sign * farthest;
  }

  /** Reads at least the record at `first`, and tries to reach the one at `last`. */
  async #read(first: number, last: number, level: ReadLevel = 'any'): Promise<void> {
    const bytesMax = first === last ? 1 : Math.ceil((last - first + 1) * this.#bytesPerOffset);
    // Records never change, so any replica that has them will do.
    const waitMs = level === 'any' ? LAG_MS : 0;
    const how = { start: { kind: 'offset', offset: first }, bytesMax, level, waitMs } as const;
    let read: ReadResult;
    try {
      read = await inTime(this.#context, readLog(this.#context, { ...this.#where, ...how }));
    } catch (error) {
      if (!LogError.is(error) || error.code !== 'TRIMMED') throw error;
      this.#earliest = Math.max(first + 1, error.details.earliest ?? 0);
      return;
    }
    const { batches, appendTimes, nextOffset } = read;
    if (nextOffset <= first) {
      if (level === 'any') return await this.#read(first, last, 'linearizable');
      // Anyone who may append to the steps topic can write the history of a job that does not exist.
      throw new LogError('OUT_OF_RANGE', `The partition has no record at offset ${first}.`);
    }
    const from = Math.min(first, batches.length === 0 ? first : readBatchHeader(batches[0]!).baseOffset);
    let [lowest, highest] = [first, first];
    for (const offset of this.#unread) {
      if (offset < Math.max(from, read.earliest) || offset >= nextOffset) continue;
      [lowest, highest] = [Math.min(lowest, offset), Math.max(highest, offset)];
      this.#unread.delete(offset);
      this.#found.set(offset, undefined);
    }
    if (!this.#found.has(first)) this.#earliest = first + 1;
    let bytes = 0;
    for (const [at, batch] of batches.entries()) {
      bytes += batch.length;
      for (const record of wellFormed(batch, lowest, highest - lowest + 1)) {
        if (this.#found.has(record.offset))
          this.#found.set(record.offset, { record, appendTimeMs: appendTimes?.[at] ?? record.timestampMs });
      }
    }
    // The limit of a read also counts the entries between the batches, so the estimate has a margin.
    const estimate = Math.max(1, (2 * bytes) / (nextOffset - from));
    const isShort = nextOffset <= last;
    this.#bytesPerOffset = isShort
      ? Math.max(estimate, 2 * this.#bytesPerOffset)
      : Math.min(estimate, this.#bytesPerOffset);
    if (first === last) this.#bytesPerOffset = estimate;
  }
}

function wellFormed(batch: Uint8Array, fromOffset: number, max: number): readonly DecodedRecord[] {
  try {
    return decodeRecords(batch, fromOffset, max);
  } catch (error) {
    if (LogError.is(error)) return [];
    throw error;
  }
}
