/**
 * The records that a loop over batches has taken from one partition and not passed yet. A batch for the application is
 * built from the first of them, and the position moves only when the loop passes it.
 */
import { type DecodedRecord, formatReadToken } from '../../protocol/index.ts';
import type { ReceivedBatch } from '../connection/received-data.ts';
import type { Decoder } from '../records/codec.ts';
import { decodeNew, decodeRecord, type RecordBatch } from '../records/decode.ts';
import type { LogRecord } from '../records/record.ts';
import { isPromise } from '../records/schema.ts';
import type { PartitionReader } from './partition-reader.ts';
import { isDiscarded, type Taken, withUndecodableRemedy } from './record-source.ts';
import type { PassOver } from './undecodable.ts';

export interface Decoding<V, K> {
  readonly topic: string;
  readonly codec: Decoder<V, K>;
  readonly passOver: PassOver | undefined;
}

export interface BatchSize {
  readonly maxRecords: number;
  /** How long a smaller batch waits for more records, from the arrival of its first one. */
  readonly waitMs: number;
  /** A batch never ends between records that were appended together, so it can exceed `maxRecords`. */
  readonly keepsAppends?: boolean;
}

export class PendingRecords<V, K> implements Taken {
  readonly reader: PartitionReader;
  readonly generation: number;
  /** Limits the batches further, while their output is too large or too slow for one commit. */
  recordsMax: number = Number.POSITIVE_INFINITY;
  readonly #decoding: Decoding<V, K>;
  /** Without a size, each stored batch is a batch. */
  readonly #size: BatchSize | undefined;
  /** The stored batches that are not passed completely. */
  readonly #batches: ReceivedBatch[] = [];
  /** Their records. Those before the index `#at` are passed. */
  #records: DecodedRecord[] = [];
  #at = 0;
  /** The offset up to which they are passed. */
  #offset = 0;
  /** The monotonic time at which the last stored batch arrived. Only its records can be left over. */
  #arrivedMs = 0;
  /** The offsets of the undecodable records that are already skipped or parked. */
  readonly #refused = new Set<number>();

  constructor(reader: PartitionReader, decoding: Decoding<V, K>, size: BatchSize | undefined) {
    this.reader = reader;
    this.generation = reader.generation;
    this.#decoding = decoding;
    this.#size = size;
  }

  get isEmpty(): boolean {
    return this.#batches.length === 0;
  }

  get #count(): number {
    return this.#records.length - this.#at;
  }

  /** The monotonic time at which a batch is due: 0 for at once, and Infinity without records. */
  get dueMs(): number {
    const { reader } = this;
    const arrivedMs = this.isEmpty ? reader.arrivedMs : this.#arrivedMs;
    if (arrivedMs === undefined) return Number.POSITIVE_INFINITY;
    const { maxRecords = 0, waitMs = 0 } = this.#size ?? {};
    return reader.isFull || this.#count + reader.bufferedOffsets >= maxRecords ? 0 : arrivedMs + waitMs;
  }

  /** Takes the stored batches for one batch from the reader's buffer. @throws LogError INVALID */
  fill(): void {
    const { reader } = this;
    const { maxRecords = 0 } = this.#size ?? {};
    for (let isFirst = true; reader.hasBatch && (this.isEmpty || this.#count < maxRecords); isFirst = false) {
      if (this.#at > 0) [this.#records, this.#at] = [this.#records.slice(this.#at), 0];
      this.#arrivedMs = reader.arrivedMs!;
      const batch = reader.take(isFirst)!;
      for (const record of decodeNew(batch, reader)) this.#records.push(record);
      this.#batches.push(batch);
    }
  }

  /**
   * Returns the first records as a batch, which may be empty. It ends before a record that fails the subscription.
   * @throws LogError if that is the first record; or rejects with it.
   */
  peek(): RecordBatch<V, K> | Promise<RecordBatch<V, K>> {
    const { topic, codec } = this.#decoding;
    const { keepsAppends = false, maxRecords = this.#count } = this.#size ?? {};
    const count = keepsAppends ? this.#countOfAppends() : Math.min(maxRecords, this.recordsMax);
    const sources = this.#records.slice(this.#at, this.#at + count);
    let index = 0;
    const records = sources.map((source) => {
      while (source.offset >= this.#batches[index]!.nextOffset) index++;
      try {
        return decodeRecord(source, this.#batches[index]!, topic, this.reader.partition, codec);
      } catch (error) {
        return Promise.reject(error);
      }
    });
    if (records.some(isPromise)) return this.#settle(sources, records);
    return this.#batchOf(sources.length, records as readonly LogRecord<V, K>[]);
  }

  /** The number of records in the whole appends that fit into `recordsMax`, or else in the first append. */
  #countOfAppends(): number {
    if (this.#count <= this.recordsMax) return this.#count;
    const appendAt = (index: number): ReceivedBatch =>
      this.#batches.find(({ nextOffset }) => this.#records[this.#at + index]!.offset < nextOffset)!;
    const end = Math.max(appendAt(0).nextOffset, appendAt(this.recordsMax).fromOffset);
    return this.#records.findLastIndex(({ offset }) => offset < end) + 1 - this.#at;
  }

  async #settle(
    sources: readonly DecodedRecord[],
    records: readonly (LogRecord<V, K> | Promise<LogRecord<V, K>>)[],
  ): Promise<RecordBatch<V, K>> {
    const { passOver } = this.#decoding;
    const kept: LogRecord<V, K>[] = [];
    for (const [at, result] of (await Promise.allSettled(records)).entries()) {
      const record = sources[at]!;
      if (result.status === 'fulfilled') {
        kept.push(result.value);
        continue;
      }
      try {
        if (passOver === undefined) throw withUndecodableRemedy(result.reason);
        if (this.#refused.has(record.offset)) continue;
        await passOver({ record, error: result.reason }, this.reader.partition, () => !isDiscarded(this));
        this.#refused.add(record.offset);
      } catch (error) {
        const appended = this.#batches.find(({ nextOffset }) => record.offset < nextOffset)!;
        const end = this.#size?.keepsAppends === true ? appended.fromOffset : record.offset;
        const count = sources.findIndex(({ offset }) => offset >= end);
        if (count === 0) throw error;
        const before = kept.filter(({ offset }) => offset < end);
        return this.#batchOf(count, before);
      }
    }
    return this.#batchOf(sources.length, kept);
  }

  /** @param count The number of stored records that the batch covers. */
  #batchOf(count: number, records: readonly LogRecord<V, K>[]): RecordBatch<V, K> {
    const { topicId, partition } = this.reader;
    const offset = Math.max(this.#offset, this.#batches[0]!.fromOffset);
    const nextOffset = this.#records[this.#at + count]?.offset ?? Math.max(offset, this.#endOf(this.#batches.at(-1)!));
    const last = count === 0 ? undefined : this.#records[this.#at + count - 1]!;
    const term = last && this.#batches.find((batch) => last.offset < batch.nextOffset)!.term;
    const token = last && formatReadToken({ topicId, partition, offset: last.offset, term: term! });
    const cursor = this.reader.cursorAt(nextOffset)!;
    return { topic: this.#decoding.topic, partition, offset, nextOffset, cursor, records, token };
  }

  #endOf({ nextOffset }: ReceivedBatch): number {
    return Math.min(nextOffset, this.reader.endOffset ?? nextOffset);
  }

  /** Moves the reader's position past the records below `offset`. */
  pass(offset: number): void {
    this.#offset = offset;
    while (this.#at < this.#records.length && this.#records[this.#at]!.offset < offset) this.#at++;
    if (this.#at === this.#records.length) [this.#records, this.#at] = [[], 0];
    for (const refused of this.#refused) if (refused < offset) this.#refused.delete(refused);
    const left = this.#batches.findIndex((batch) => this.#endOf(batch) > offset);
    for (const batch of this.#batches.splice(0, left < 0 ? this.#batches.length : left)) {
      this.reader.delivered(batch, batch.nextOffset);
    }
    const [begun] = this.#batches;
    if (begun !== undefined && offset > begun.fromOffset) this.reader.delivered(begun, offset);
  }
}
