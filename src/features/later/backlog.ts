/**
 * Limits the delayed bytes of each target. The leader adds what it accepts, and recounts a bucket only when a batch
 * does not fit. The limit is soft: a new leader accepts records while it counts those in the log.
 */

import { Background } from '../../base/background.ts';
import type { Clock, Logger } from '../../base/env.ts';
import { largestOf } from '../../base/shares.ts';
import { LogError } from '../../protocol/index.ts';

export interface BacklogParts {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly logger: Pick<Logger, 'debug'>;
  readonly bytesMax: number;
  /** The buckets that hold records. */
  buckets(): Promise<readonly number[]>;
  /** Counts the pending bytes of a bucket, by target. */
  count(bucket: number): Promise<ReadonlyMap<number, number>>;
  /** The latest bucket whose records may have been delivered. */
  currentBucket(): number;
  isEnded(): boolean;
}

interface Tally {
  total: number;
  readonly byBucket: Map<number, number>;
  /** Buckets that may hold less than was counted. */
  readonly shrunk: Set<number>;
  /** Monotonic time of the last recount. */
  countedMs: number;
}

/** A target at its limit is counted again at most this often. */
const RECOUNT_MS = 1_000;
/** The fraction of the limit above which measure() recounts a target, so that canceled batches raise no alert. */
const RECOUNTED_ABOVE = 1 / 2;
const MEASURE_MS = 30_000;

export class Backlog {
  readonly #parts: BacklogParts;
  readonly #tallies = new Map<number, Tally>();
  readonly #recounting: Background;
  #recountAtMs = 0;
  #isBegun = false;

  constructor(parts: BacklogParts) {
    this.#parts = parts;
    this.#recounting = new Background(parts.logger, 'the delayed records cannot be counted; retrying');
  }

  /** Returns the fraction of the limit that the fullest target has used. It also keeps high counts up to date. */
  measure(): number {
    const { clock, bytesMax } = this.#parts;
    if (clock.monotonicMs() >= this.#recountAtMs) {
      this.#recountAtMs = clock.monotonicMs() + MEASURE_MS;
      this.#begin();
      this.#recounting.run(async () => {
        for (const target of [...this.#tallies.keys()]) await this.makeRoom(target, bytesMax * (1 - RECOUNTED_ABOVE));
      });
    }
    return largestOf(Array.from(this.#tallies.values(), ({ total }) => total)) / bytesMax;
  }

  /**
   * Subtracts the batches that were delivered or canceled, if the new bytes do not fit otherwise.
   * @throws LogError if the log cannot be read.
   */
  async makeRoom(target: number, bytes: number): Promise<void> {
    const { clock, bytesMax, count, currentBucket } = this.#parts;
    this.#begin();
    const tally = this.#tallies.get(target);
    if (tally === undefined || tally.total + bytes <= bytesMax) return;
    if (clock.monotonicMs() < tally.countedMs + RECOUNT_MS) return;
    tally.countedMs = clock.monotonicMs();
    for (const [bucket, counted] of [...tally.byBucket]) {
      if (!tally.shrunk.delete(bucket) && bucket > currentBucket()) continue;
      const waiting = (await count(bucket)).get(target) ?? 0;
      // Bytes that were reserved during the recount stay counted.
      if (tally.byBucket.has(bucket)) this.#add(target, bucket, Math.min(0, waiting - counted));
    }
  }

  /** @returns false if the bytes do not fit. */
  reserve(target: number, bucket: number, bytes: number): boolean {
    if ((this.#tallies.get(target)?.total ?? 0) + bytes > this.#parts.bytesMax) return false;
    this.#add(target, bucket, bytes);
    return true;
  }

  /** Counts an imported batch. Its source had accepted it, so the limit does not refuse it. */
  imported(target: number, bucket: number, bytes: number): void {
    this.#add(target, bucket, bytes);
  }

  /** Marks a bucket for a recount, because one of its batches was canceled or was not appended after all. */
  shrunk(target: number, bucket: number): void {
    this.#tallies.get(target)?.shrunk.add(bucket);
  }

  /** Subtracts the bytes of a deleted bucket. */
  forget(bucket: number): void {
    for (const [target, { byBucket }] of this.#tallies) this.#add(target, bucket, -(byBucket.get(bucket) ?? 0));
  }

  #add(target: number, bucket: number, bytes: number): void {
    if (bytes === 0) return;
    const tally = this.#tallies.get(target) ?? newTally();
    const before = tally.byBucket.get(bucket) ?? 0;
    const after = Math.max(0, before + bytes);
    tally.total += after - before;
    if (after > 0) tally.byBucket.set(bucket, after);
    else {
      tally.byBucket.delete(bucket);
      tally.shrunk.delete(bucket);
    }
    if (tally.total > 0) this.#tallies.set(target, tally);
    else this.#tallies.delete(target);
  }

  #begin(): void {
    if (this.#isBegun) return;
    this.#isBegun = true;
    this.#countAll().catch((error: unknown) => {
      // The delivery round reports a log that cannot be read. The next batch begins the count again.
      if (!LogError.is(error)) throw error;
      this.#isBegun = false;
    });
  }

  async #countAll(): Promise<void> {
    const { buckets, count, isEnded } = this.#parts;
    for (const bucket of await buckets()) {
      if (isEnded()) return;
      for (const [target, bytes] of await count(bucket)) {
        this.#add(target, bucket, Math.max(0, bytes - (this.#tallies.get(target)?.byBucket.get(bucket) ?? 0)));
      }
    }
  }
}

function newTally(): Tally {
  return { total: 0, byBucket: new Map(), shrunk: new Set(), countedMs: Number.NEGATIVE_INFINITY };
}
