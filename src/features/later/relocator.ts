/**
 * Keeps the log of `.later` short. The log is trimmed only from its start, so one batch that is delayed for months
 * would retain the remains of every batch since. Once an hour, the leader therefore relocates what is older than a day:
 *
 *   1. That part of the log is read once. Batches that are due in more than two minutes are appended again under their
 *      ids, and so are cancellations. Canceled batches, and those of deleted topics, are left to the trim.
 *   2. When the batches that were due sooner are delivered, the log is trimmed up to there. Those of demoted
 *      targets are copied instead (held-buckets.ts).
 *
 * A crash before 2 leaves two copies, of which a bucket uses the newest. A copy that is appended after its batch was
 * delivered, because the clock jumped, lies below the watermark and is not sent again.
 */
import { onLogError } from '../../base/background.ts';
import type { Env } from '../../base/env.ts';
import { unreadable } from '../../broker/reads/stored-records.ts';
import type { StreamLog } from '../../node/index.ts';
import { crc32c } from '../../partition/index.ts';
import { type DecodedRecord, decodeRecords, encodeRecordBatch, readBatchHeader } from '../../protocol/index.ts';
import { BUCKET_MS } from './machine/index.ts';
import { bucketOf, canceledBy, copyOf, readDelayed } from './records.ts';

export interface RelocatorParts {
  readonly env: Env;
  readonly log: Pick<StreamLog, 'reads'>;
  isUsed(bucket: number): boolean;
  /** Whether records of the bucket were moved to other partitions. */
  hasMoved(bucket: number): boolean;
  isDeleted(target: number): boolean;
  onDropped(records: number): void;
  /** The last bucket whose batches may be in flight. */
  nearBucket(): number;
  /** @param dueMs No record of the batch is due earlier. */
  append(dueMs: number, batch: Uint8Array): Promise<void>;
  /** Whether this node has lost the leadership of the partition. */
  isEnded(): boolean;
}

/** Below `before`, the log is needed only for the buckets up to this one. */
export interface Copied {
  readonly before: number;
  readonly bucket: number;
}

const DAY_MS = 24 * 3_600_000;
const READ_BYTES = 256 * 1024;
/** The limit of cancellations in memory. Canceled batches beyond it are copied like others until there is room. */
const CANCELED_MAX = 1_000_000;

export class Relocator {
  readonly #parts: RelocatorParts;
  /** The part of the log that can be trimmed once its buckets are delivered. */
  copied: Copied | undefined;
  /** The log is relocated up to this offset. */
  #done = 0;
  /** The last bucket whose batches were not relocated. */
  #near = 0;
  /** The ids that are canceled by the records from `#done` up to `#scanned`. */
  readonly #canceled = new Set<number>();
  #scanned = 0;
  #isMoving = false;

  constructor(parts: RelocatorParts) {
    this.#parts = parts;
  }

  /** Starts a relocation unless one is running. @param first The offset of the oldest record that is still needed. */
  begin(first: number): void {
    if (this.#isMoving) return;
    this.#isMoving = true;
    this.#relocate(first)
      .catch(
        onLogError((error) => {
          // The next hourly run retries.
          const { env, isEnded } = this.#parts;
          if (!isEnded()) env.logger.warn({ err: error }, 'old delayed records cannot be copied');
        }),
      )
      .finally(() => {
        this.#isMoving = false;
      });
  }

  async #relocate(first: number): Promise<void> {
    const { env, log, isEnded, nearBucket } = this.#parts;
    const { reads } = log;
    const found = await reads.offsetOfTime(env.clock.nowMs() - DAY_MS);
    if (found.kind !== 'offset' || first >= found.offset) return;
    const before = found.offset;
    // The bound never decreases, even if the clock goes back.
    this.#near = Math.max(this.#near, nearBucket());
    const { tail } = reads;
    for await (const records of this.#read(this.#scanned, tail)) this.#noteCancellations(records);
    this.#scanned = tail;
    const passed: number[] = [];
    for await (const records of this.#read(this.#done, before)) await this.#copy(records, passed);
    if (isEnded()) return;
    // The next scan finds the cancellations that were copied. They are kept until here, because a batch that was
    // canceled during its relocation follows its cancellation.
    for (const id of passed) this.#canceled.delete(id);
    this.#done = before;
    // The leader may have loaded more buckets by now, and reads their batches at the old offsets.
    this.#near = Math.max(this.#near, nearBucket());
    this.copied = { before, bucket: this.#near };
  }

  /** The records of buckets between two offsets, in chunks. */
  async *#read(from: number, before: number): AsyncGenerator<readonly DecodedRecord[]> {
    const { log, isEnded } = this.#parts;
    for (let next = Math.max(from, log.reads.earliest); next < before && !isEnded();) {
      const outcome = await log.reads.read(next, READ_BYTES);
      if (outcome.kind !== 'batches') throw unreadable(next, outcome.kind);
      const first = next;
      const records = outcome.batches.flatMap((batch) => decodeRecords(batch));
      yield records.filter((record) => record.offset >= first && record.offset < before && bucketOf(record) >= 0);
      next = outcome.nextOffset;
    }
  }

  #noteCancellations(records: readonly DecodedRecord[]): void {
    for (const record of records) {
      const id = bucketOf(record) > this.#near ? canceledBy(record) : undefined;
      if (id !== undefined && this.#canceled.size < CANCELED_MAX) this.#canceled.add(id);
    }
  }

  /** @param passed Collects the ids of `#canceled` whose cancellations are among the records. */
  async #copy(records: readonly DecodedRecord[], passed: number[]): Promise<void> {
    const { env, isUsed, hasMoved, isDeleted, nearBucket, append, onDropped } = this.#parts;
    // A batch that fell due meanwhile may be revised, and a copy of the original would replace the revision.
    this.#near = Math.max(this.#near, nearBucket());
    const needed: DecodedRecord[] = [];
    let dropped = 0;
    for (const record of records) {
      const bucket = bucketOf(record);
      // The clock went back after the move. A copy of the original would bring the moved records back.
      if (bucket > this.#near && hasMoved(bucket)) this.#near = bucket;
      const id = canceledBy(record);
      if (id !== undefined && this.#canceled.has(id)) passed.push(id);
      const delayed = bucket > this.#near && isUsed(bucket) ? readDelayed(record) : undefined;
      if (delayed === undefined || (typeof delayed === 'object' && this.#canceled.has(delayed.id))) continue;
      if (typeof delayed === 'object' && isDeleted(delayed.target))
        dropped += readBatchHeader(delayed.batch).recordCount;
      else needed.push(record);
    }
    if (needed.length > 0) {
      const dueMs = needed.reduce((least, record) => Math.min(least, bucketOf(record)), Infinity) * BUCKET_MS;
      await append(dueMs, encodeRecordBatch(needed.map(copyOf), { nowMs: env.clock.nowMs(), crc32c }));
    }
    onDropped(dropped);
  }
}
