/** Reads the records of carried jobs from the parcels of a partition that this node leads. */
import { recordsOf, unreadable } from '../../../broker/reads/stored-records.ts';
import { crc32c, IndexedBatch, type Reads } from '../../../partition/index.ts';
import { type DecodedRecord, LogError, readBatchHeader } from '../../../protocol/index.ts';
import { type Queues, rangesOf } from '../machine/index.ts';

/** Jobs that were enqueued together are usually due together, so recent parcels are cached. */
const PARCELS_CACHED = 8;

/** The batches of one parcel, or of one read of the log. Each is indexed when it is first needed. */
export class Batches {
  readonly #batches: {
    readonly bytes: Uint8Array;
    readonly first: number;
    readonly last: number;
    index?: IndexedBatch;
  }[];

  constructor(batches: readonly Uint8Array[]) {
    this.#batches = batches.map((bytes) => {
      const { baseOffset, lastOffsetDelta } = readBatchHeader(bytes);
      return { bytes, first: baseOffset, last: baseOffset + lastOffsetDelta };
    });
  }

  /** Copies the records at these ascending offsets, as far as they are here. */
  select(offsets: readonly number[]): readonly Uint8Array[] {
    const selected = new Map<IndexedBatch, number[]>();
    for (const offset of offsets) {
      const batch = this.#batchOf(offset);
      if (batch !== undefined && selected.get(batch)?.push(offset) === undefined) selected.set(batch, [offset]);
    }
    return [...selected].map(([batch, inside]) => batch.records(rangesOf(inside), crc32c));
  }

  /** Parts of one original batch have the same bounds, so several may cover an offset. */
  #batchOf(offset: number): IndexedBatch | undefined {
    for (const batch of this.#batches) {
      if (offset < batch.first || offset > batch.last) continue;
      batch.index ??= new IndexedBatch(batch.bytes);
      if (batch.index.has(offset)) return batch.index;
    }
    return undefined;
  }
}

export class CarriedRecords {
  readonly #machine: Queues;
  readonly #reads: () => Reads | undefined;
  /** The cached parcels by id, most recently used last. */
  readonly #recent = new Map<number, Batches>();
  /** The log's count of rewrites when they were read. */
  #rewrites = 0;

  /** @param reads Returns undefined once the partition is closed. */
  constructor(machine: Queues, reads: () => Reads | undefined) {
    this.#machine = machine;
    this.#reads = reads;
  }

  /**
   * Reads one record as a batch.
   * @returns undefined if the job is not carried, or its copy is erased.
   * @throws LogError if the parcel cannot be read now.
   */
  async batchAt(offset: number): Promise<Uint8Array | undefined> {
    for (;;) {
      const parcel = this.#machine.carried.parcelOf(offset);
      if (parcel === undefined) return undefined;
      const batches = await this.#load(parcel.id);
      if (batches !== undefined) return batches.select([offset])[0];
    }
  }

  /** Like batchAt(), but decoded. Undefined also if the record is malformed. */
  async recordAt(offset: number): Promise<DecodedRecord | undefined> {
    const batch = await this.batchAt(offset);
    return batch && recordsOf(batch)?.get(offset);
  }

  /**
   * Reads the records at these ascending offsets from one parcel.
   * @returns undefined if the parcel has been replaced or freed.
   */
  async select(id: number, offsets: readonly number[]): Promise<readonly Uint8Array[] | undefined> {
    return (await this.#load(id))?.select(offsets);
  }

  async #load(id: number): Promise<Batches | undefined> {
    const reads = this.#reads();
    if (reads === undefined) throw new LogError('NOT_LEADER');
    const { rewrites } = reads;
    if (rewrites !== this.#rewrites) this.#recent.clear();
    this.#rewrites = rewrites;
    let batches = this.#recent.get(id);
    if (batches === undefined) {
      const outcome = await reads.parcelAt(id);
      if ('kind' in outcome) {
        const parcel = this.#machine.carried.parcels.find((other) => other.id === id);
        if (parcel === undefined) return undefined;
        throw unreadable(parcel.offsets[0]!, outcome.kind);
      }
      batches = new Batches(outcome);
      // The copies that were read may have been erased meanwhile.
      if (reads.rewrites !== rewrites) return batches;
    }
    this.#recent.delete(id);
    this.#recent.set(id, batches);
    if (this.#recent.size > PARCELS_CACHED) this.#recent.delete(this.#recent.keys().next().value!);
    return batches;
  }
}
