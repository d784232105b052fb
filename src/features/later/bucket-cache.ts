/** Access to the time buckets of a partition of `.later`, with a cache of the most recently used ones. */
import { Bucket, type BucketParts, type LaterReads, offsetsAfter, readAt, withoutIndex } from './bucket.ts';
import { bucketOf, type DelayedBatch, movedNameOf, nameOf, readDelayed } from './records.ts';

/** With fewer cached buckets, lagging targets would load the same ones again and again. */
const LOADED_MAX = 8;

export class BucketCache {
  readonly #reads: LaterReads;
  readonly #parts: BucketParts;
  /** The cached buckets, least recently used first. */
  readonly #loaded = new Map<number, Bucket>();

  constructor(parts: BucketParts) {
    this.#reads = parts.reads;
    this.#parts = parts;
  }

  /** Whether the bucket has records, committed or not. */
  isUsed(bucket: number): boolean {
    return this.firstOffsetOf(bucket) !== undefined;
  }

  /** The offset of the first record of a bucket. Undefined: it is empty. @throws LogError NOT_YET */
  firstOffsetOf(bucket: number): number | undefined {
    return this.#rowOf(bucket)?.first;
  }

  /** Like firstOffsetOf(), for the last record, committed or not. */
  lastOffsetOf(bucket: number): number | undefined {
    return this.#rowOf(bucket)?.last;
  }

  #rowOf(bucket: number): ReturnType<LaterReads['streamRow']> {
    if (!this.#reads.hasStreams) throw withoutIndex();
    const row = this.#reads.streamRow(nameOf(bucket));
    return row?.isDeleted === false ? row : undefined;
  }

  /** Returns the bucket with every batch that is due by `untilMs`. See Bucket.load(). */
  async load(bucket: number, untilMs: number): Promise<Bucket> {
    const loaded = this.#loaded.get(bucket) ?? new Bucket(bucket, this.#parts);
    this.#loaded.delete(bucket);
    this.#loaded.set(bucket, loaded);
    const [oldest] = this.#loaded.keys();
    if (this.#loaded.size > LOADED_MAX) this.evict(oldest!);
    await loaded.load(untilMs);
    if (!loaded.isTrimmed) return loaded;
    if (this.#loaded.get(bucket) === loaded) this.evict(bucket);
    return await this.load(bucket, untilMs);
  }

  /** Whether records of the bucket were moved to other partitions, even if the move is not committed yet. */
  hasMoved(bucket: number): boolean {
    if (!this.#reads.hasStreams) throw withoutIndex();
    return this.#reads.streamRow(movedNameOf(bucket)) !== undefined;
  }

  /** Whether records of one batch were moved to other partitions. */
  async isMoved(bucket: number, id: number): Promise<boolean> {
    return (await this.movedAmong(bucket, [id])).has(id);
  }

  /** Returns those of the ids whose batches had records moved. The notes of the bucket are read once. */
  async movedAmong(bucket: number, ids: readonly number[]): Promise<ReadonlySet<number>> {
    const [wanted, moved] = [new Set(ids), new Set<number>()];
    if (!this.hasMoved(bucket)) return moved;
    for (let after = Math.min(...ids); moved.size < wanted.size;) {
      const notes = await offsetsAfter(this.#reads, movedNameOf(bucket), after);
      if (notes.length === 0) break;
      await readAt(this.#reads, notes, ({ value }) => {
        const id = Number(Buffer.from(value).toString());
        if (wanted.has(id)) moved.add(id);
      });
      after = notes.at(-1)!;
    }
    return moved;
  }

  /** Evicts all buckets: after a rewind, the loaded ones may be incomplete. */
  clear(): void {
    for (const bucket of [...this.#loaded.keys()]) this.evict(bucket);
  }

  evict(bucket: number): void {
    this.#loaded.get(bucket)?.release();
    this.#loaded.delete(bucket);
  }

  /** Reads the batches that are still stored at these offsets, in the order given. */
  async read(offsets: readonly number[]): Promise<readonly DelayedBatch[]> {
    const found = new Map<number, DelayedBatch>();
    await readAt(
      this.#reads,
      [...offsets].sort((a, b) => a - b),
      (record) => {
        // The caller of a cancellation can name any offset.
        const delayed = bucketOf(record) >= 0 ? readDelayed(record) : undefined;
        if (typeof delayed === 'object') found.set(delayed.offset, delayed);
      },
      this.#parts.timers,
    );
    return offsets.flatMap((offset) => found.get(offset) ?? []);
  }
}
