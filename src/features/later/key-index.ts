/**
 * Finds the pending batches that have a key, without loading every bucket. For each bucket it keeps the hash of each
 * key with the id of its batch, in 12 bytes. The first search builds the index, and later ones read what was appended.
 *
 * Invariant: once a search has updated the index, it has the keys of every batch whose append ended before that search.
 * It may have more, because the bucket decides what is pending. A copy of a batch has the same id and no other keys.
 * The index is not stored, and the part of a bucket is freed with that bucket.
 */
import { type Chunked, runInChunks } from '../../base/chunks.ts';
import type { Timers } from '../../base/env.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import { withDeadline } from '../../base/waits.ts';
import { crc32c } from '../../partition/index.ts';
import { assert, type DecodedRecord, LogError, visitKeys } from '../../protocol/index.ts';
import { type LaterReads, offsetsAfter, readAt } from './bucket.ts';
import type { BucketCache } from './bucket-cache.ts';
import type { LaterMachine } from './machine/index.ts';
import { type DelayedBatch, nameOf, readDelayed } from './records.ts';

export interface KeyIndexParts {
  readonly timers: Timers;
  readonly reads: LaterReads;
  readonly machine: LaterMachine;
  cache(): BucketCache;
  usedBuckets(): Promise<readonly number[]>;
  isEnded(): boolean;
}

/** How long a search waits for the index. The update continues after that, so that a retry succeeds. */
const UPDATE_MS = 2_000;
/** Keys that are compared in one event-loop tick. */
const KEYS_AT_ONCE = 200_000;
/** Batches that are in memory at once. */
const BATCHES_AT_ONCE = 64;

/** Returns the hashes of the keys in a batch. */
export function keyHashesOf(batch: Uint8Array): ReadonlySet<number> {
  const hashes = new Set<number>();
  visitKeys(batch, ({ key }) => {
    if (key !== undefined) hashes.add(hashOf(key));
  });
  return hashes;
}

export function hashOf(key: Uint8Array): number {
  return crc32c(key) | 0;
}

export class KeyIndex {
  readonly #parts: KeyIndexParts;
  readonly #buckets = new Map<number, BucketKeys>();
  /** The buckets that may have batches whose keys are not in the index. */
  readonly #outdated = new Set<number>();
  readonly #updates = new SerialQueue();
  #knowsBuckets = false;

  constructor(parts: KeyIndexParts) {
    this.#parts = parts;
  }

  /** Called after an append to a bucket has ended, and before it is acknowledged. */
  onAppended(bucket: number): void {
    this.#outdated.add(bucket);
  }

  forget(bucket: number): void {
    this.#buckets.delete(bucket);
    this.#outdated.delete(bucket);
  }

  /**
   * Yields the pending batches of these targets that have a key with one of the hashes, a few at a time.
   * @throws LogError NOT_YET
   */
  async *pending(targets: readonly number[], hashes: ReadonlySet<number>): AsyncGenerator<readonly DelayedBatch[]> {
    const { timers, machine, cache } = this.#parts;
    const late = (): LogError => new LogError('NOT_YET', 'The keys of delayed records are still being indexed.');
    const updated = this.#updates.run(() => this.#update());
    await withDeadline(timers, UPDATE_MS, updated, late);
    for (const [bucket, ids] of await runInChunks(this.#idsWith(hashes), timers)) {
      if (!cache().isUsed(bucket)) continue;
      const loaded = await cache().load(bucket, Number.POSITIVE_INFINITY);
      const offsets: number[] = [];
      for (const target of targets) {
        await loaded.forEachPending(target, machine.stateOf(target), ({ id, offset }) => {
          if (ids.has(id)) offsets.push(offset);
        });
      }
      for (let at = 0; at < offsets.length; at += BATCHES_AT_ONCE) {
        const some = offsets.slice(at, at + BATCHES_AT_ONCE);
        const batches = await cache().read(some);
        if (batches.length < some.length) throw new LogError('NOT_YET', 'Delayed records are being relocated.');
        yield batches;
      }
    }
  }

  /** Returns the ids of the batches that have one of the hashes, by bucket. */
  *#idsWith(wanted: ReadonlySet<number>): Chunked<ReadonlyMap<number, ReadonlySet<number>>> {
    const found = new Map<number, Set<number>>();
    let compared = 0;
    for (const [bucket, keys] of this.#buckets) {
      for (let at = 0; at < keys.size; at += 1) {
        if (wanted.has(keys.hashes[at]!))
          found.set(bucket, (found.get(bucket) ?? new Set<number>()).add(keys.ids[at]!));
        compared += 1;
        if (compared % KEYS_AT_ONCE === 0) yield;
      }
    }
    return found;
  }

  async #update(): Promise<void> {
    if (!this.#knowsBuckets) {
      for (const bucket of await this.#parts.usedBuckets()) this.#outdated.add(bucket);
      this.#knowsBuckets = true;
    }
    for (const bucket of [...this.#outdated]) {
      if (this.#parts.isEnded()) throw new LogError('NOT_LEADER');
      this.#outdated.delete(bucket);
      try {
        await this.#read(bucket);
      } catch (error) {
        this.#outdated.add(bucket);
        throw error;
      }
    }
  }

  async #read(bucket: number): Promise<void> {
    const { timers, reads, cache } = this.#parts;
    if (!cache().isUsed(bucket)) return;
    const known = this.#buckets.get(bucket);
    // The index reads a trimmed bucket again. Otherwise each relocation would add the same keys once more.
    const keys = known !== undefined && known.earliest === reads.earliest ? known : new BucketKeys(reads.earliest);
    const visit = (record: DecodedRecord): void => {
      const delayed = readDelayed(record);
      if (typeof delayed === 'object') for (const hash of keyHashesOf(delayed.batch)) keys.add(hash, delayed.id);
    };
    for (;;) {
      const offsets = await offsetsAfter(reads, nameOf(bucket), keys.lastOffset);
      if (offsets.length === 0) break;
      assert(offsets[0]! > keys.lastOffset, 'the index reads a bucket in the order of its offsets');
      await readAt(reads, offsets, visit, timers);
      keys.lastOffset = offsets.at(-1)!;
    }
    this.#buckets.set(bucket, keys);
  }
}

/** The keys of one bucket. Millions of batches may be due in one minute, so they are kept outside the heap. */
class BucketKeys {
  /** The first offset of the log when the bucket was first read. */
  readonly earliest: number;
  /** The offset of the last record that was read. */
  lastOffset = -1;
  size = 0;
  hashes = new Int32Array(4);
  ids = new Float64Array(4);

  constructor(earliest: number) {
    this.earliest = earliest;
  }

  add(hash: number, id: number): void {
    if (this.size === this.ids.length) {
      this.hashes = new Int32Array(this.hashes.buffer.transfer(2 * this.hashes.byteLength));
      this.ids = new Float64Array(this.ids.buffer.transfer(2 * this.ids.byteLength));
    }
    this.hashes[this.size] = hash;
    this.ids[this.size] = id;
    this.size += 1;
  }
}
