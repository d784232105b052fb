/**
 * Remembers the targets in each listed bucket, so that a list skips the buckets of other topics. Backups and mirrors
 * list every topic, and would otherwise read the records of all topics for each one.
 *
 * Invariant: an entry has the target of every batch of its bucket up to `lastOffset`. It may have further targets, as
 * after a trim. The entries belong to one leader, whose log only grows, so none becomes wrong.
 */
import type { Timers } from '../../base/env.ts';
import type { DecodedRecord } from '../../protocol/index.ts';
import { type Bucket, type LaterReads, offsetsAfter, readAt } from './bucket.ts';
import { bucketOf, nameOf, readDelayed } from './records.ts';

interface Entry {
  readonly lastOffset: number;
  readonly targets: readonly number[];
}

export class BucketTargets {
  readonly #reads: LaterReads;
  readonly #timers: Pick<Timers, 'soon'>;
  readonly #entries = new Map<number, Entry>();

  constructor(reads: LaterReads, timers: Pick<Timers, 'soon'>) {
    this.#reads = reads;
    this.#timers = timers;
  }

  note(bucket: number, { lastOffset, targets }: Pick<Bucket, 'lastOffset' | 'targets'>): void {
    this.#entries.set(bucket, { lastOffset, targets: [...targets] });
  }

  /**
   * Whether a bucket may have a batch for one of the targets. It reads only the records that are newer than its entry.
   * @param lastOffset The offset of the last record of the bucket.
   * @throws LogError when the log cannot be read now.
   */
  async mayHave(bucket: number, lastOffset: number, wanted: ReadonlySet<number>): Promise<boolean> {
    for (let entry = this.#entries.get(bucket); entry !== undefined; entry = this.#entries.get(bucket)) {
      if (entry.targets.some((target) => wanted.has(target))) return true;
      if (entry.lastOffset >= lastOffset) return false;
      const offsets = await offsetsAfter(this.#reads, nameOf(bucket), entry.lastOffset);
      if (offsets.length === 0) return true;
      const targets = new Set(entry.targets);
      const visit = (record: DecodedRecord): void => {
        const delayed = bucketOf(record) === bucket ? readDelayed(record) : undefined;
        if (typeof delayed === 'object') targets.add(delayed.target);
      };
      await readAt(this.#reads, offsets, visit, this.#timers);
      if (this.#entries.get(bucket) === entry) this.note(bucket, { lastOffset: offsets.at(-1)!, targets });
    }
    return true;
  }

  /** Forgets the buckets before `first`, which no longer hold records. */
  deleteBefore(first: number): void {
    for (const bucket of this.#entries.keys()) if (bucket < first) this.#entries.delete(bucket);
  }
}
