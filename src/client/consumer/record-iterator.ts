/**
 * The two async iterators of a subscription. Records of a received batch are returned as resolved promises, without a
 * generator: each record costs only two small objects.
 */

import type { DecodedRecord, LogError } from '../../protocol/index.ts';
import type { ReceivedBatch } from '../connection/received-data.ts';
import { asLogError } from '../connection/requests.ts';
import type { Decoder } from '../records/codec.ts';
import { decodeRecord, NewRecords, type RecordBatch } from '../records/decode.ts';
import type { LogRecord } from '../records/record.ts';
import { isPromise } from '../records/schema.ts';
import type { TimeSlicer } from '../time-slicer.ts';
import type { PartitionReader } from './partition-reader.ts';
import type { PassOver } from './undecodable.ts';

/** A batch taken for the application, and the reader to which its progress is reported. */
export interface Taken {
  readonly reader: PartitionReader;
  readonly batch: ReceivedBatch;
  /** The reader's generation when the batch was taken. */
  readonly generation: number;
}

/** The subscription as its iterators use it. */
export interface RecordSource {
  readonly slicer: TimeSlicer;
  readonly isPaused: boolean;
  /** Handles a record that the codec refuses. Without it, such a record fails the iteration. */
  readonly passOver: PassOver | undefined;
  /** Whether its records may be delivered now. */
  isCurrent(taken: Taken): boolean;
  /** The next received batch, if there is one. */
  takeNow(): Taken | undefined;
  hasBatch(): boolean;
  /** Resolves with true when `isReached` is true, and with false at the end of the iteration. @throws its failure. */
  changed(isReached: () => boolean): Promise<boolean>;
  /** Called when the application has read more records. */
  onChange(): void;
  /** Makes the iteration throw `error`. */
  fail(error: LogError): void;
  close(): Promise<void>;
}

/** Whether the rest of the batch is not to be delivered. */
export function isDiscarded({ reader, generation }: Taken): boolean {
  return reader.generation !== generation;
}

type Delivery<V, K> = IteratorYieldResult<LogRecord<V, K>> & { readonly done: false };

const NO_RECORDS: readonly DecodedRecord[] = Object.freeze([]);
/** How many records are decoded at a time. */
const PART_RECORDS = 256;

export class RecordIterator<V, K> implements AsyncIterator<LogRecord<V, K>> {
  readonly #subscription: RecordSource;
  readonly #topic: string;
  readonly #codec: Decoder<V, K>;
  #taken: Taken | undefined;
  /** Decodes the next chunk of the batch. `#records` is the chunk that is being delivered. */
  #decoder: NewRecords | undefined;
  #records: readonly DecodedRecord[] = NO_RECORDS;
  #at = 0;
  /** Records before this index are delivered without checking the clock. */
  #end = 0;
  /** Set while a call yields to the event loop. Later calls queue behind it. */
  #pause: Promise<void> | undefined;
  /** Set while the codec converts a value, or a record is passed over. Later calls queue behind it. */
  #conversion: Promise<void> | undefined;

  constructor(subscription: RecordSource, topic: string, codec: Decoder<V, K>) {
    this.#subscription = subscription;
    this.#topic = topic;
    this.#codec = codec;
  }

  next(): Promise<IteratorResult<LogRecord<V, K>>> {
    return this.#next();
  }

  #next(): Promise<IteratorResult<LogRecord<V, K>>> {
    if (this.#conversion !== undefined) return this.#conversion.then(() => this.#next());
    const taken = this.#taken;
    if (taken === undefined || this.#at >= this.#end || !this.#subscription.isCurrent(taken)) return this.#nextLater();
    const result = this.#deliver(taken);
    return 'done' in result ? Promise.resolve(result) : result.then((later) => later ?? this.#next());
  }

  /** Called when the application leaves the loop. */
  async return(): Promise<IteratorResult<LogRecord<V, K>>> {
    await this.#subscription.close();
    return { value: undefined, done: true };
  }

  /** A promise resolves with undefined if the application does not get this record now. */
  #deliver(taken: Taken): Delivery<V, K> | Promise<Delivery<V, K> | undefined> {
    const { reader, batch } = taken;
    let record: LogRecord<V, K> | Promise<LogRecord<V, K>>;
    try {
      record = decodeRecord(this.#records[this.#at]!, batch, this.#topic, reader.partition, this.#codec);
    } catch (error) {
      record = Promise.reject(error);
    }
    if (!isPromise(record)) {
      this.delivered(taken, record);
      return { value: record, done: false };
    }
    const delivery = this.#deliverLater(taken, record);
    this.#conversion = delivery.then(noop, noop);
    return delivery;
  }

  async #deliverLater(taken: Taken, converted: Promise<LogRecord<V, K>>): Promise<Delivery<V, K> | undefined> {
    const subscription = this.#subscription;
    const source = this.#records[this.#at]!;
    try {
      const record = await converted.catch((error: LogError) => this.#passOver(taken, source, error));
      // The subscription was paused, closed or repositioned meanwhile.
      if (record === undefined || !subscription.isCurrent(taken)) return undefined;
      this.delivered(taken, record);
      return { value: record, done: false };
    } catch (error) {
      subscription.fail(asLogError(error));
      throw error;
    } finally {
      this.#conversion = undefined;
    }
  }

  async #passOver(taken: Taken, record: DecodedRecord, error: LogError): Promise<undefined> {
    const isWanted = (): boolean => !isDiscarded(taken);
    const { passOver } = this.#subscription;
    if (!isWanted()) return;
    if (passOver === undefined) throw error;
    await passOver({ record, error }, taken.reader.partition, isWanted);
    if (isWanted()) this.#advance(taken, record.offset);
    // A long run of skipped records must not block the event loop. Yielding here keeps later calls behind this one.
    await this.#subscription.slicer.next();
  }

  /** Called just before the application receives this record. */
  protected delivered(taken: Taken, { offset }: LogRecord<V, K>): void {
    this.#advance(taken, offset);
  }

  #advance({ reader, batch }: Taken, offset: number): void {
    this.#at++;
    // Only the next part says whether there is another record for the application.
    if (this.#at < this.#records.length || this.#decodePart()) reader.delivered(batch, offset + 1);
    else {
      reader.delivered(batch, batch.nextOffset);
      this.#subscription.onChange();
    }
  }

  async #nextLater(): Promise<IteratorResult<LogRecord<V, K>>> {
    const subscription = this.#subscription;
    this.#pause ??= subscription.slicer.next();
    if (this.#pause !== undefined) await this.#pause;
    this.#pause = undefined;
    for (;;) {
      while (this.#conversion !== undefined) await this.#conversion;
      const taken = this.#taken;
      const hasMore = taken !== undefined && this.#at < this.#records.length && !isDiscarded(taken);
      if (hasMore && subscription.isCurrent(taken)) {
        this.#end = Math.min(this.#records.length, this.#at + subscription.slicer.steps);
        const result = await this.#deliver(taken);
        if (result !== undefined) return result;
        continue;
      }
      if (!hasMore) {
        this.#take();
        if (this.#at < this.#records.length) continue;
      }
      const goesOn = await subscription.changed(() => (hasMore ? !subscription.isPaused : subscription.hasBatch()));
      if (!goesOn) return { value: undefined, done: true };
    }
  }

  #take(): void {
    this.#taken = this.#subscription.takeNow();
    this.#decoder = undefined;
    if (this.#decodePart() || this.#taken === undefined) return;
    // The whole batch lies after the end.
    const { reader, batch } = this.#taken;
    reader.delivered(batch, batch.nextOffset);
    this.#subscription.onChange();
  }

  /** @returns false at the end of the batch. A part that cannot be decoded makes the iteration fail. */
  #decodePart(): boolean {
    this.#records = NO_RECORDS;
    this.#at = 0;
    this.#end = 0;
    if (this.#taken === undefined) return false;
    const { reader, batch } = this.#taken;
    try {
      this.#decoder ??= new NewRecords(batch, reader);
      this.#records = this.#decoder.next(PART_RECORDS);
    } catch (error) {
      this.#subscription.fail(asLogError(error));
      return true;
    }
    return this.#records.length > 0;
  }
}

/**
 * @param decode May throw; then the subscription fails at the first record of the batch.
 * @param onDelivery Called before the position moves on.
 */
export function batchIterator<V, K>(
  subscription: RecordSource,
  decode: (taken: Taken) => RecordBatch<V, K> | Promise<RecordBatch<V, K>>,
  onDelivery?: (taken: Taken, batch: RecordBatch<V, K>) => void,
): AsyncIterator<RecordBatch<V, K>> {
  // Later calls queue behind a batch that is being decoded: if all its records are skipped, its call takes the next.
  let decoding: Promise<unknown> | undefined;
  return {
    async next() {
      await subscription.slicer.next();
      for (;;) {
        while (decoding !== undefined) await decoding;
        const taken = subscription.takeNow();
        if (taken !== undefined) {
          let batch: RecordBatch<V, K>;
          try {
            const decoded = decode(taken);
            if (isPromise(decoded)) decoding = decoded.catch(noop);
            batch = isPromise(decoded) ? await decoded : decoded;
            if (isDiscarded(taken)) continue;
          } catch (error) {
            subscription.fail(asLogError(error));
            throw error;
          } finally {
            decoding = undefined;
          }
          onDelivery?.(taken, batch);
          taken.reader.delivered(taken.batch, taken.batch.nextOffset);
          subscription.onChange();
          if (batch.records.length > 0) return { value: batch, done: false };
        } else if (!(await subscription.changed(() => subscription.hasBatch()))) {
          return { value: undefined, done: true };
        }
      }
    },
    async return() {
      await subscription.close();
      return { value: undefined, done: true };
    },
  };
}

function noop(): void {}
