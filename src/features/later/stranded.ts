/**
 * Finds batches that were due at once, but carry the time of a clock that was ahead: outbox commits, and records that
 * moved to an added partition. They would wait until the correct clock shows that time, so they are dated again.
 *
 * That is a revision (revisions.ts) which moves a batch to its own target, so a crash leaves the old batch or the new
 * one. It runs within a delivery round, when no sender can choose a batch that is due after the closed timestamp.
 *
 * Batches that are due within SKEW_MS_MAX stay. The others move to the end of that period, earliest first, so that none
 * overtakes another.
 */
import { unreadable } from '../../broker/reads/stored-records.ts';
import type { LaterReads } from './bucket.ts';
import type { BucketCache } from './bucket-cache.ts';
import { isOutOfOrder, type LaterPartition } from './due-batches.ts';
import { SKEW_MS_MAX } from './later-topic.ts';
import { BUCKET_MS, bucketAt } from './machine/index.ts';
import type { Revision } from './revisions.ts';

export interface StrandedParts extends Pick<LaterPartition, 'machine'> {
  readonly reads: LaterReads;
  cache(): BucketCache;
  isDemoted(target: number): boolean;
  revise(revisions: readonly Revision[], dueMs: number): Promise<boolean>;
}

/** The limits of one step, for which due batches have to wait. */
const STEP = { buckets: 1_000, batches: 1_000, bytes: 256 * 1024 } as const;

/** One search through the buckets ahead. A leader begins one when it is elected, and when its clock goes back. */
export class StrandedBatches {
  readonly #parts: StrandedParts;
  #next = 0;
  /** Targets whose batches could not be revised yet. Their later ones wait too, and the search is repeated. */
  readonly #skipped = new Set<number>();

  constructor(parts: StrandedParts) {
    this.#parts = parts;
  }

  /**
   * Searches up to the next bucket that has records.
   * @param nowMs The due time that a commit would get now, which is after the closed timestamp.
   * @throws LogError if the log cannot be read or written now.
   */
  async step(nowMs: number): Promise<'more' | 'waiting' | 'done'> {
    const afterMs = nowMs + SKEW_MS_MAX;
    this.#next = Math.max(this.#next, bucketAt(afterMs));
    if (!(await this.#wasReached(Math.max(afterMs, this.#next * BUCKET_MS - SKEW_MS_MAX)))) {
      if (this.#skipped.size === 0) return 'done';
      this.#skipped.clear();
      this.#next = 0;
      return 'waiting';
    }
    const cache = this.#parts.cache();
    if (cache.isUsed(this.#next) && (await this.#revise(cache, this.#next, afterMs))) return 'more';
    const last = this.#next + STEP.buckets;
    do this.#next += 1;
    while (this.#next < last && !cache.isUsed(this.#next));
    return 'more';
  }

  /** Whether any leader has appended at this time or later. */
  async #wasReached(timeMs: number): Promise<boolean> {
    const { reads } = this.#parts;
    const { tail } = reads;
    const found = await reads.offsetOfTime(timeMs);
    if (found.kind !== 'offset') throw unreadable(reads.earliest, found.kind);
    return found.offset < tail;
  }

  /** @returns false if the bucket has nothing to revise now. */
  async #revise(cache: BucketCache, bucket: number, afterMs: number): Promise<boolean> {
    const { machine, isDemoted, revise } = this.#parts;
    // The states are read first, so that the bucket has the delivery marks of every append that has ended.
    const states = new Map([...machine.targets].map((target) => [target, machine.stateOf(target)]));
    const loaded = await cache.load(bucket, Number.POSITIVE_INFINITY);
    for (const target of loaded.targets) {
      if (this.#skipped.has(target)) continue;
      const state = states.get(target) ?? machine.stateOf(target);
      const offsets: number[] = [];
      let bytes = 0;
      await loaded.forEachPending(target, state, (entry) => {
        if (!entry.isCommitted || entry.dueMs <= afterMs || entry.importedId !== undefined) return;
        bytes += entry.bytes;
        if (offsets.length === 0 || (bytes <= STEP.bytes && offsets.length < STEP.batches)) offsets.push(entry.offset);
      });
      const batches = await cache.read(offsets);
      if (batches.length === 0) continue;
      const { inFlight } = state;
      if (isDemoted(target) || (inFlight !== undefined && (isOutOfOrder(inFlight) || inFlight.last.dueMs > afterMs))) {
        this.#skipped.add(target);
        continue;
      }
      const revisions = batches.map((original) => {
        return { original, kept: undefined, moved: [{ target, batch: original.batch }], dropped: 0 };
      });
      return await revise(revisions, afterMs);
    }
    return false;
  }
}
