/**
 * The iterator over the records of a subscription. Records of a received batch are returned as resolved promises,
 * without a generator: each record costs only two small objects.
 *
 * Partitions take turns of equal length, whatever the size of their stored batches.
 */

import type { DecodedRecord, LogError } from '../../protocol/index.ts';
import type { ReceivedBatch } from '../connection/received-data.ts';
import { asLogError } from '../connection/requests.ts';
import type { Decoder } from '../records/codec.ts';
import { decodeRecord, NewRecords } from '../records/decode.ts';
import type { LogRecord } from '../records/record.ts';
import { isPromise } from '../records/schema.ts';
import type { PartitionReader } from './partition-reader.ts';
import { isDiscarded, type RecordSource, type Taken, withUndecodableRemedy } from './record-source.ts';

/** A batch whose records one loop delivers. */
interface OpenBatch extends Taken {
  readonly batch: ReceivedBatch;
  /** Decodes the next part of the batch. */
  decoder: NewRecords | undefined;
  /** The part that is being delivered, from the index `at` on. */
  records: readonly DecodedRecord[];
  at: number;
}

type Delivery<V, K> = IteratorYieldResult<LogRecord<V, K>> & { readonly done: false };

const NO_RECORDS: readonly DecodedRecord[] = Object.freeze([]);
/** How many records are decoded at a time. */
const PART_RECORDS = 256;
/** How many records a partition delivers in its turn. */
const TURN_RECORDS = 100;

export class RecordIterator<V, K> implements AsyncIterator<LogRecord<V, K>> {
  readonly #subscription: RecordSource;
  readonly #topic: string;
  readonly #codec: Decoder<V, K>;
  /** The batch of the partition whose turn it is. */
  #open: OpenBatch | undefined;
  /** The batches that were left unfinished at the end of a turn. */
  readonly #suspended = new WeakMap<PartitionReader, OpenBatch>();
  #leftInTurn = 0;
  /** Records before this index of the open batch are delivered without checking the clock and the turn. */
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
    const open = this.#open;
    if (open === undefined || open.at >= this.#end || !this.#isCurrent(open)) return this.#nextLater();
    const result = this.#deliver(open);
    return 'done' in result ? Promise.resolve(result) : result.then((later) => later ?? this.#next());
  }

  /** Called when the application leaves the loop. */
  async return(): Promise<IteratorResult<LogRecord<V, K>>> {
    await this.#subscription.close();
    return { value: undefined, done: true };
  }

  #isCurrent(open: OpenBatch): boolean {
    return !isDiscarded(open) && this.#subscription.mayDeliver(open.reader);
  }

  /** A promise resolves with undefined if the application does not get this record now. */
  #deliver(open: OpenBatch): Delivery<V, K> | Promise<Delivery<V, K> | undefined> {
    const { reader, batch, records, at } = open;
    let record: LogRecord<V, K> | Promise<LogRecord<V, K>>;
    try {
      record = decodeRecord(records[at]!, batch, this.#topic, reader.partition, this.#codec);
    } catch (error) {
      record = Promise.reject(error);
    }
    if (!isPromise(record)) return this.#hand(open, record);
    const delivery = this.#deliverLater(open, record);
    this.#conversion = delivery.then(noop, noop);
    return delivery;
  }

  async #deliverLater(open: OpenBatch, converted: Promise<LogRecord<V, K>>): Promise<Delivery<V, K> | undefined> {
    const source = open.records[open.at]!;
    try {
      const record = await converted.catch((error: LogError) => this.#passOver(open, source, error));
      // The subscription may have been paused, closed or repositioned meanwhile.
      return record !== undefined && this.#isCurrent(open) ? this.#hand(open, record) : undefined;
    } catch (error) {
      this.#subscription.fail(asLogError(error));
      throw error;
    } finally {
      this.#conversion = undefined;
    }
  }

  async #passOver(open: OpenBatch, record: DecodedRecord, error: LogError): Promise<undefined> {
    const isWanted = (): boolean => !isDiscarded(open);
    const { passOver } = this.#subscription;
    if (!isWanted()) return;
    if (passOver === undefined) throw withUndecodableRemedy(error);
    await passOver({ record, error }, open.reader.partition, isWanted);
    if (isWanted()) this.#advance(open, record.offset);
    // A long run of skipped records must not block the event loop. Yielding here keeps later calls behind this one.
    await this.#subscription.slicer.next();
  }

  #hand(open: OpenBatch, record: LogRecord<V, K>): Delivery<V, K> {
    this.onDelivery?.(open.reader, record.offset);
    this.#advance(open, record.offset);
    return { value: record, done: false };
  }

  /** Called just before the application receives the record at this offset. */
  protected onDelivery?(reader: PartitionReader, offset: number): void;

  #advance(open: OpenBatch, offset: number): void {
    this.#leftInTurn--;
    // Only the next part says whether there is another record for the application.
    if (++open.at < open.records.length || this.#decodePart(open)) open.reader.delivered(open.batch, offset + 1);
    else this.#finish(open);
  }

  #finish({ reader, batch }: OpenBatch): void {
    reader.delivered(batch, batch.nextOffset);
    this.#subscription.onChange();
  }

  async #nextLater(): Promise<IteratorResult<LogRecord<V, K>>> {
    const subscription = this.#subscription;
    this.#pause ??= subscription.slicer.next();
    if (this.#pause !== undefined) await this.#pause;
    this.#pause = undefined;
    for (;;) {
      while (this.#conversion !== undefined) await this.#conversion;
      const open = this.#choose();
      if (open === undefined) {
        if (!(await subscription.untilReady(this.#hasRecords))) return { value: undefined, done: true };
      } else if (hasMore(open)) {
        this.#end = Math.min(open.records.length, open.at + Math.min(subscription.slicer.steps, this.#leftInTurn));
        const result = await this.#deliver(open);
        if (result !== undefined) return result;
      }
    }
  }

  readonly #hasRecords = (reader: PartitionReader): boolean => reader.hasBatch || hasMore(this.#openOf(reader));

  #openOf(reader: PartitionReader): OpenBatch | undefined {
    return this.#open?.reader === reader ? this.#open : this.#suspended.get(reader);
  }

  /** Returns the batch of the partition whose turn it is now. It may have no record for the application. */
  #choose(): OpenBatch | undefined {
    const last = this.#open;
    let reader = last?.reader;
    const goesOn = reader && this.#leftInTurn > 0 && this.#subscription.mayDeliver(reader) && this.#hasRecords(reader);
    if (!goesOn) {
      reader = this.#subscription.nextReader(this.#hasRecords);
      this.#leftInTurn = TURN_RECORDS;
    }
    if (reader === undefined) return undefined;
    const begun = this.#openOf(reader);
    if (last !== undefined && last.reader !== reader) {
      if (hasMore(last)) this.#suspended.set(last.reader, last);
      this.#suspended.delete(reader);
    }
    this.#end = 0;
    this.#open = hasMore(begun) ? begun : this.#take(reader);
    return this.#open;
  }

  #take(reader: PartitionReader): OpenBatch {
    const { generation } = reader;
    const open = { reader, generation, batch: reader.take()!, decoder: undefined, records: NO_RECORDS, at: 0 };
    // It has only markers, or lies after the end.
    if (!this.#decodePart(open)) this.#finish(open);
    return open;
  }

  /** @returns false at the end of the batch. A part that cannot be decoded makes the iteration fail. */
  #decodePart(open: OpenBatch): boolean {
    open.records = NO_RECORDS;
    open.at = 0;
    this.#end = 0;
    try {
      open.decoder ??= new NewRecords(open.batch, open.reader);
      open.records = open.decoder.next(PART_RECORDS);
    } catch (error) {
      this.#subscription.fail(asLogError(error));
      return true;
    }
    return open.records.length > 0;
  }
}

function hasMore(open: OpenBatch | undefined): boolean {
  return open !== undefined && open.at < open.records.length && !isDiscarded(open);
}

function noop(): void {}
