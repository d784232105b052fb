/**
 * Keeps the log of `.later` short. Records that were sent leave a trace there, and one that waits for months would keep
 * the traces of all that came since. So, once an hour, the leader copies to the end of the log what waits for over a
 * day, in these steps:
 *
 *   1. Everything older than a day is read once. What is due later than in two minutes is appended again under its id,
 *      and so are cancellations. Records that were canceled, or whose topic was deleted, are left to the trim.
 *   2. When all that was due sooner is sent, the log is trimmed up to there.
 *
 * A crash before 2 leaves two copies, of which a minute takes the newest. A copy that comes too late, because the clock
 * has leapt, has the place of a record that was sent, and is sent no more.
 */
import type { Env } from '../../base/env.ts';
import type { StreamLog } from '../../node/index.ts';
import { crc32c } from '../../partition/index.ts';
import {
  type DecodedRecord,
  decodeRecords,
  encodeRecordBatch,
  LogError,
  readBatchHeader,
} from '../../protocol/index.ts';
import { unreadable } from '../queues/dead-letters/letters.ts';
import { MINUTE_MS } from './machine/index.ts';
import { bucketOf, cancelledBy, copyOf, readWaiting } from './waiting.ts';

export interface MoverParts {
  readonly env: Env;
  readonly log: Pick<StreamLog, 'reads'>;
  isUsed(minute: number): boolean;
  /** Whether records of the bucket were moved to other partitions. */
  hasMoved(minute: number): boolean;
  isDeleted(target: number): boolean;
  onDropped(records: number): void;
  /** What is due up to this minute may be on its way. */
  nearMinute(): number;
  /** @param dueMs Nothing in it is due before. */
  append(dueMs: number, batch: Uint8Array): Promise<void>;
  /** Another node leads the partition. */
  isEnded(): boolean;
}

/** Below `before` the log has only records that are due up to this minute. */
interface Copied {
  readonly before: number;
  readonly minute: number;
}

const DAY_MS = 24 * 3_600_000;
const READ_BYTES = 256 * 1024;
/** Cancellations that are kept in memory. The records of further ones are copied until there is room. */
const CANCELLED_MAX = 1_000_000;

export class Mover {
  readonly #parts: MoverParts;
  /** What can be trimmed later. */
  copied: Copied | undefined;
  /** The copies of all below it are behind it. */
  #done = 0;
  /** The last minute of which records are left there. */
  #near = 0;
  /** The ids that the cancellations from `#done` up to `#scanned` name. */
  readonly #cancelled = new Set<number>();
  #scanned = 0;
  #isMoving = false;

  constructor(parts: MoverParts) {
    this.#parts = parts;
  }

  /** @param first The first record that waits. */
  begin(first: number): void {
    if (this.#isMoving) return;
    this.#isMoving = true;
    this.#move(first)
      .catch((error: unknown) => {
        // The next hour tries again.
        if (!LogError.is(error)) throw error;
        if (!this.#parts.isEnded())
          this.#parts.env.logger.warn({ err: error }, 'old records for later cannot be copied');
      })
      .finally(() => {
        this.#isMoving = false;
      });
  }

  async #move(first: number): Promise<void> {
    const { env, log, isEnded, nearMinute } = this.#parts;
    const { reads } = log;
    const found = await reads.offsetOfTime(env.clock.nowMs() - DAY_MS);
    if (found.kind !== 'offset' || first >= found.offset) return;
    const before = found.offset;
    // Also what was near before a clock went back.
    this.#near = Math.max(this.#near, nearMinute());
    const { tail } = reads;
    for await (const records of this.#read(this.#scanned, tail)) this.#noteCancellations(records);
    this.#scanned = tail;
    for await (const records of this.#read(this.#done, before)) await this.#copy(records);
    if (isEnded()) return;
    this.#done = before;
    // The leader may know more minutes by now, and read their records where they were.
    this.#near = Math.max(this.#near, nearMinute());
    this.copied = { before, minute: this.#near };
  }

  /** The records of buckets between two offsets, in chunks. */
  async *#read(from: number, before: number): AsyncGenerator<readonly DecodedRecord[]> {
    const { log, isEnded } = this.#parts;
    for (let next = Math.max(from, log.reads.earliest); next < before && !isEnded(); ) {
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
      const id = bucketOf(record) > this.#near ? cancelledBy(record) : undefined;
      if (id !== undefined && this.#cancelled.size < CANCELLED_MAX) this.#cancelled.add(id);
    }
  }

  async #copy(records: readonly DecodedRecord[]): Promise<void> {
    const { env, isUsed, hasMoved, isDeleted, nearMinute, append, onDropped } = this.#parts;
    // A batch that fell due meanwhile may be revised, and a copy of the original would replace the revision.
    this.#near = Math.max(this.#near, nearMinute());
    const needed: DecodedRecord[] = [];
    let dropped = 0;
    for (const record of records) {
      const minute = bucketOf(record);
      // The clock went back after the move. A copy of the original would bring the moved records back.
      if (minute > this.#near && hasMoved(minute)) this.#near = minute;
      // If the cancellation is copied, the next scan finds it again.
      const id = cancelledBy(record);
      if (id !== undefined) this.#cancelled.delete(id);
      const waiting = minute > this.#near && isUsed(minute) ? readWaiting(record) : undefined;
      if (waiting === undefined || (typeof waiting === 'object' && this.#cancelled.has(waiting.id))) continue;
      if (typeof waiting === 'object' && isDeleted(waiting.target))
        dropped += readBatchHeader(waiting.batch).recordCount;
      else needed.push(record);
    }
    if (needed.length > 0) {
      const dueMs = needed.reduce((least, record) => Math.min(least, bucketOf(record)), Infinity) * MINUTE_MS;
      await append(dueMs, encodeRecordBatch(needed.map(copyOf), { nowMs: env.clock.nowMs(), crc32c }));
    }
    onDropped(dropped);
  }
}
