/**
 * The carried jobs of a partition: those whose records have a copy in a *parcel*, a later entry of the same log. All
 * queues share the table. Finishing a job does not change it, so a parcel lists its jobs until the leader replaces or
 * frees it (leader/carrying/carrier.ts).
 */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';

export interface Parcel {
  /** The log index of its entry. */
  readonly id: number;
  /** The tail when its records were read. The markers from there on may delete them. */
  readonly position: number;
  /** When it was appended, in ms since the epoch. */
  readonly timeMs: number;
  /** The size of its records. */
  readonly bytes: number;
  /** The offsets of its jobs, ascending and never empty. Erased jobs may have no record. */
  readonly offsets: Float64Array;
  /** The key hash of each job. */
  readonly keyHashes: Float64Array;
}

/** What a queue must know about the carried jobs when the log is trimmed. */
export interface CarriedJobs {
  /** Each unsettled job below this offset has been spared by a trim already. */
  readonly below: number;
  /** Changes whenever an unsettled job loses its copy. Until then, what has() has said of such a job holds. */
  readonly epoch: object;
  has(offset: number): boolean;
}

/** The number of consecutive offsets that share a bucket of the lookup table. */
const BUCKET_OFFSETS = 4_096;

export class Carried implements CarriedJobs {
  /** Oldest first. Snapshots share the array, so it is replaced and never changed. */
  #parcels: readonly Parcel[] = [];
  /** The parcels with a job in each bucket, oldest first. Not part of the state. */
  readonly #buckets = new Map<number, Parcel[]>();
  #below = 0;
  /** The epoch of CarriedJobs. It is not part of the state. */
  epoch: object = {};
  /** The last hit of has(). Trims ask for a million ascending offsets in one event-loop tick. */
  #hit: Float64Array | undefined;
  #hitAt = 0;

  get parcels(): readonly Parcel[] {
    return this.#parcels;
  }

  get below(): number {
    return this.#below;
  }

  has(offset: number): boolean {
    if (this.#hit?.[this.#hitAt + 1] === offset) {
      this.#hitAt += 1;
      return true;
    }
    this.#hit = this.parcelOf(offset)?.offsets;
    this.#hitAt = this.#hit === undefined ? 0 : countBelow(this.#hit, offset);
    return this.#hit !== undefined;
  }

  /** The newest parcel with the job. An import can leave it in several. */
  parcelOf(offset: number): Parcel | undefined {
    return this.#buckets
      .get(bucketOf(offset))
      ?.findLast(({ offsets }) => offsets[countBelow(offsets, offset)] === offset);
  }

  /** The offsets of the jobs with a key hash, ascending. */
  offsetsOfKey(keyHash: number): readonly number[] {
    const found = new Set<number>();
    for (const { offsets, keyHashes } of this.#parcels) {
      for (let at = keyHashes.indexOf(keyHash); at >= 0; at = keyHashes.indexOf(keyHash, at + 1))
        found.add(offsets[at]!);
    }
    return [...found].sort((a, b) => a - b);
  }

  /** The offsets of the newest jobs below an offset, ascending. They share a bucket, and are empty only at the end. */
  newestBelow(before: number): readonly number[] {
    for (const bucket of [...this.#buckets.keys()].sort((a, b) => b - a)) {
      const start = bucket * BUCKET_OFFSETS;
      if (start >= before) continue;
      const end = Math.min(before, start + BUCKET_OFFSETS);
      const inRange = ({ offsets }: Parcel): number[] => [
        ...offsets.subarray(countBelow(offsets, start), countBelow(offsets, end)),
      ];
      const found = new Set(this.#buckets.get(bucket)!.flatMap(inRange));
      if (found.size > 0) return [...found].sort((a, b) => a - b);
    }
    return [];
  }

  /** @param parcel Its id is above all others. */
  add(parcel: Parcel): void {
    this.#parcels = [...this.#parcels, parcel];
    this.#index(parcel);
  }

  /** Removes the jobs below an offset from a parcel, and the parcel if none is left. @returns their offsets. */
  remove(id: number, before: number): Iterable<number> {
    const at = this.#parcels.findIndex((parcel) => parcel.id === id);
    const parcel = this.#parcels[at];
    if (parcel === undefined) return [];
    const count = countBelow(parcel.offsets, before);
    const rest = { ...parcel, offsets: parcel.offsets.slice(count), keyHashes: parcel.keyHashes.slice(count) };
    this.#hit = undefined;
    for (const bucket of bucketsOf(parcel)) {
      const others = this.#buckets.get(bucket)!.filter((other) => other !== parcel);
      if (others.length === 0) this.#buckets.delete(bucket);
      else this.#buckets.set(bucket, others);
    }
    this.#parcels = rest.offsets.length === 0 ? this.#parcels.toSpliced(at, 1) : this.#parcels.with(at, rest);
    this.#index(rest);
    return parcel.offsets.subarray(0, count);
  }

  /** The queues have removed the jobs below the log start that have no copy. Without parcels, nothing is stored. */
  trimmed(logStart: number): void {
    this.#below = this.#parcels.length === 0 ? 0 : Math.max(this.#below, logStart);
  }

  #index(parcel: Parcel): void {
    for (const bucket of bucketsOf(parcel)) {
      const parcels = this.#buckets.get(bucket) ?? [];
      this.#buckets.set(bucket, parcels.toSpliced(parcels.findLastIndex(({ id }) => id < parcel.id) + 1, 0, parcel));
    }
  }

  /** Captures the table for a snapshot. */
  freeze(): (writer: ByteWriter) => Chunked<void> {
    const [parcels, below] = [this.#parcels, this.#below];
    return function* encode(writer) {
      writer.varint(below);
      writer.varint(parcels.length);
      for (const { id, position, timeMs, bytes, offsets, keyHashes } of parcels) {
        for (const number of [id, position, timeMs, bytes, offsets.length]) writer.varint(number);
        for (const [at, offset] of offsets.entries()) {
          writer.varint(offset - (offsets[at - 1] ?? 0));
          writer.varint(keyHashes[at]!);
        }
        yield;
      }
    };
  }

  static *decode(reader: ByteReader): Chunked<Carried> {
    const carried = new Carried();
    carried.#below = reader.varint();
    for (let left = reader.varint(); left > 0; left -= 1) {
      const [id, position, timeMs, bytes] = [reader.varint(), reader.varint(), reader.varint(), reader.varint()];
      const [offsets, keyHashes]: [number[], number[]] = [[], []];
      for (let jobs = reader.varint(); jobs > 0; jobs -= 1) {
        offsets.push((offsets.at(-1) ?? 0) + reader.varint());
        keyHashes.push(reader.varint());
      }
      const columns = { offsets: Float64Array.from(offsets), keyHashes: Float64Array.from(keyHashes) };
      carried.add({ id, position, timeMs, bytes, ...columns });
      yield;
    }
    return carried;
  }
}

function bucketOf(offset: number): number {
  return Math.floor(offset / BUCKET_OFFSETS);
}

function bucketsOf({ offsets }: Parcel): ReadonlySet<number> {
  return new Set(offsets.map(bucketOf));
}

/** How many of the sorted offsets are below `offset`. */
function countBelow(offsets: Float64Array, offset: number): number {
  let [low, high] = [0, offsets.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (offsets[middle]! < offset) low = middle + 1;
    else high = middle;
  }
  return low;
}
