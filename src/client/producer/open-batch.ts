/**
 * The open batch of one partition. Records are encoded as they are added. Records of send() also store the functions of
 * their promise; those of enqueue() need no object.
 */
import {
  type AckMessage,
  type Crc32c,
  decodeRecords,
  encodeRecordBatch,
  formatReadToken,
  type LogError,
  offsetAt,
  RecordBatchBuilder,
} from '../../protocol/index.ts';
import type { Ack, RecordScratch } from '../records/record.ts';

/** The promise of one record's ack. */
export interface Waiter {
  resolve(ack: Ack): void;
  reject(error: LogError): void;
}

export interface BuiltBatch {
  readonly bytes: Uint8Array;
  readonly recordCount: number;
}

/** A record that has left a refused batch. */
export interface ReturnedRecord {
  readonly record: RecordScratch;
  /** The partition that the application has chosen. */
  readonly partition: number | undefined;
  readonly waiter: Waiter | undefined;
  /** The record's place in the input of a producer with an id. */
  readonly number: number | undefined;
}

export class OpenBatch {
  readonly #builder: RecordBatchBuilder;
  // Three parallel arrays instead of one with objects, for speed.
  readonly #indexes: number[] = [];
  readonly #resolves: ((ack: Ack) => void)[] = [];
  readonly #rejects: ((error: LogError) => void)[] = [];
  /** The indexes of the records whose partition the application has chosen. */
  #explicit: number[] = [];
  /** Each record's place in the input. Empty unless the producer has an id. */
  #numbers: number[] = [];
  /** The batch as it is being sent. */
  #built: Uint8Array | undefined;

  /** Memory of the batch, if it is to be reused (batch-buffers.ts). */
  readonly buffer: Uint8Array | undefined;

  constructor(bytesMax: number, recordsMax: number, buffer?: Uint8Array) {
    this.buffer = buffer;
    this.#builder = new RecordBatchBuilder({ bytesMax, recordsMax, buffer });
  }

  get bytes(): number {
    return this.#builder.bytes;
  }

  get recordCount(): number {
    return this.#builder.recordCount;
  }

  /** @returns false if the batch is full. @throws LogError TOO_LARGE if the record does not fit into an empty batch. */
  tryAdd(record: RecordScratch, waiter: Waiter | undefined, isExplicit: boolean, number: number | undefined): boolean {
    const index = this.#builder.recordCount;
    if (!this.#builder.tryAdd(record, record.timestampMs)) return false;
    if (isExplicit) this.#explicit.push(index);
    if (number !== undefined) this.#numbers.push(number);
    if (waiter !== undefined) {
      this.#indexes.push(index);
      this.#resolves.push(waiter.resolve);
      this.#rejects.push(waiter.reject);
    }
    return true;
  }

  build(crc32c: Crc32c): Uint8Array {
    this.#built = this.#builder.build(crc32c);
    return this.#built;
  }

  /** The records of a batch that was built for this partition, in order. */
  records(partition: number): readonly ReturnedRecord[] {
    const explicit = new Set(this.#explicit);
    const waiters = new Map(
      this.#indexes.map((index, at) => [index, { resolve: this.#resolves[at]!, reject: this.#rejects[at]! }]),
    );
    // With its offset, a record that has passed as a copy passes again.
    return decodeRecords(this.#built!).map(({ key, value, headers, timestampMs, isNull, offset }, index) => ({
      record: { key, value, headers, timestampMs, isNull, offset, checked: undefined, ownHeaders: headers.length },
      partition: explicit.has(index) ? partition : undefined,
      waiter: waiters.get(index),
      number: this.#numbers[index],
    }));
  }

  resolveAll(topic: string, ack: AckMessage): void {
    for (let i = 0; i < this.#indexes.length; i++) this.#resolves[i]!(ackOf(topic, ack, this.#indexes[i]!));
  }

  /**
   * Rejects the records that the error names, such as those of closed streams.
   * @param bytes The batch as it was refused.
   * @returns the others; undefined: there are none, and nothing was rejected.
   */
  without(error: LogError, bytes: Uint8Array, crc32c: Crc32c): BuiltBatch | undefined {
    if (error.details.records === undefined) return undefined;
    const refused = new Set(error.details.records.split(',').map(Number));
    const all = decodeRecords(bytes);
    const keptIndexes = [...all.keys()].filter((index) => !refused.has(index));
    if (keptIndexes.length === 0) return undefined;
    const explicit = new Set(this.#explicit);
    this.#explicit = keptIndexes.flatMap((index, at) => (explicit.has(index) ? at : []));
    this.#numbers = this.#numbers.filter((_, index) => !refused.has(index));
    const waiters = this.#indexes.map((index, at) => [index, this.#resolves[at]!, this.#rejects[at]!] as const);
    for (const list of [this.#indexes, this.#resolves, this.#rejects]) list.length = 0;
    let [at, passed] = [0, 0];
    for (const [index, resolve, reject] of waiters) {
      for (; at < index; at++) if (refused.has(at)) passed++;
      if (refused.has(index)) {
        reject(error);
        continue;
      }
      this.#indexes.push(index - passed);
      this.#resolves.push(resolve);
      this.#rejects.push(reject);
    }
    const kept = keptIndexes.map((index) => all[index]!);
    this.#built = encodeRecordBatch(kept, { nowMs: 0, crc32c });
    return { bytes: this.#built, recordCount: kept.length };
  }

  rejectAll(error: LogError): void {
    for (const reject of this.#rejects) reject(error);
  }
}

/** The ack of the record at `index` of its batch. */
export function ackOf(topic: string, ack: AckMessage, index: number): Ack {
  const { topicId, partition, term, partly } = ack;
  const offset = offsetAt(ack, index);
  return {
    topic,
    partition,
    offset,
    timestamp: ack.appendTimeMs,
    term,
    duplicate: ack.duplicate || (partly !== undefined && index < partly.knownCount),
    token: offset === undefined ? undefined : formatReadToken({ topicId, partition, offset, term }),
  };
}
