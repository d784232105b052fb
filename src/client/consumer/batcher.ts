/** Decides when a partition has a batch for one loop or for run(), and builds that batch. */
import type { TimerHandle } from '../../base/env.ts';
import { integer } from '../connection/options.ts';
import { asLogError } from '../connection/requests.ts';
import type { RecordBatch } from '../records/decode.ts';
import type { PartitionReader } from './partition-reader.ts';
import { type BatchSize, type Decoding, PendingRecords } from './pending-records.ts';
import { isDiscarded, type RecordSource } from './record-source.ts';
import { BATCH_DEFAULTS, type BatchOptions } from './subscription.ts';

const RECORDS_MAX = 100_000;
const WAIT_MS_MAX = 3_600_000;

/** @throws LogError INVALID */
export function batchSizeOf(options: BatchOptions): BatchSize {
  const { maxRecords = BATCH_DEFAULTS.maxRecords, waitMs = BATCH_DEFAULTS.waitMs } = options;
  return {
    maxRecords: integer('maxRecords', maxRecords, 1, RECORDS_MAX),
    waitMs: integer('waitMs', waitMs, 0, WAIT_MS_MAX),
  };
}

/** Returns the monotonic time at which a partition's batch is due: 0 for at once, and Infinity for never. */
type DueTime<V, K> = (pending: PendingRecords<V, K>) => number;

export class Batcher<V, K> {
  readonly #source: RecordSource;
  readonly #decoding: Decoding<V, K>;
  readonly #size: BatchSize | undefined;
  readonly #dueMsOf: DueTime<V, K>;
  readonly #pending = new WeakMap<PartitionReader, PendingRecords<V, K>>();

  /** @param size Without it, each stored batch is a batch. */
  constructor(
    source: RecordSource,
    decoding: Decoding<V, K>,
    size: BatchSize | undefined,
    dueMsOf: DueTime<V, K> = (pending) => pending.dueMs,
  ) {
    this.#source = source;
    this.#decoding = decoding;
    this.#size = size;
    this.#dueMsOf = dueMsOf;
  }

  /** Returns the records of the next partition whose batch is due. */
  next(): PendingRecords<V, K> | undefined {
    const nowMs = this.#source.platform.clock.monotonicMs();
    const reader = this.#source.nextReader((each) => this.#dueMsOf(this.#pendingOf(each)) <= nowMs);
    return reader && this.#pendingOf(reader);
  }

  /** Resolves with true when a batch is due, and with false at the end. @throws the failure of the subscription. */
  async untilDue(): Promise<boolean> {
    const { clock, timers } = this.#source.platform;
    let timer: TimerHandle | undefined;
    let wakeMs = Number.POSITIVE_INFINITY;
    const wake = (): void => {
      wakeMs = Number.POSITIVE_INFINITY;
      this.#source.onChange();
    };
    const isDue = (reader: PartitionReader): boolean => {
      const dueMs = this.#dueMsOf(this.#pendingOf(reader));
      if (dueMs === Number.POSITIVE_INFINITY) return false;
      const leftMs = dueMs - clock.monotonicMs();
      if (leftMs > 0 && dueMs < wakeMs) {
        timer?.cancel();
        timer = timers.after(Math.ceil(leftMs), wake);
        wakeMs = dueMs;
      }
      return leftMs <= 0;
    };
    try {
      return await this.#source.untilReady(isDue);
    } finally {
      timer?.cancel();
    }
  }

  /**
   * Builds the batch. Pass the result to mayDeliver(), in the same step as the delivery.
   * @param mayGrow Whether it takes more records from the buffer.
   * @throws LogError after it has made the subscription fail.
   */
  async build(pending: PendingRecords<V, K>, mayGrow = true): Promise<RecordBatch<V, K> | undefined> {
    try {
      if (mayGrow) pending.fill();
      return await pending.peek();
    } catch (error) {
      if (isDiscarded(pending)) return undefined;
      this.#source.fail(asLogError(error));
      throw error;
    }
  }

  /** Whether the application gets the batch now. One without records is passed instead. */
  mayDeliver(pending: PendingRecords<V, K>, batch: RecordBatch<V, K> | undefined): batch is RecordBatch<V, K> {
    if (batch === undefined || isDiscarded(pending) || !this.#source.mayDeliver(pending.reader)) return false;
    if (batch.records.length === 0) this.pass(pending, batch.nextOffset);
    return batch.records.length > 0;
  }

  pass(pending: PendingRecords<V, K>, offset: number): void {
    pending.pass(offset);
    this.#source.onChange();
  }

  #pendingOf(reader: PartitionReader): PendingRecords<V, K> {
    let pending = this.#pending.get(reader);
    if (pending === undefined || isDiscarded(pending)) {
      pending = new PendingRecords(reader, this.#decoding, this.#size);
      this.#pending.set(reader, pending);
    }
    return pending;
  }
}
