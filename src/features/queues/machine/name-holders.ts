/**
 * Finds the job that holds a name. This index is derived from the rows of an OptionTable, so no snapshot contains it.
 * It consists of small open-addressing tables, which are resized one at a time.
 */
import type { NameHash } from './option-rows.ts';

const SHARDS = 128;
const SLOTS_MIN = 8;

interface Shard {
  /** The second word of each name's hash, which also determines its slot. */
  readonly tags: Uint32Array;
  /** The offset of each holder plus one, or 0 in an empty slot. */
  readonly jobs: Float64Array;
  size: number;
}

export class NameHolders {
  readonly #shards = new Map<number, Shard>();

  /** @param resolve Returns undefined for a job whose hash matches only in part. */
  find<T>(hash: NameHash, resolve: (offset: number) => T | undefined): T | undefined {
    const shard = this.#shards.get(hash[0] % SHARDS);
    if (shard === undefined) return undefined;
    const { tags, jobs } = shard;
    const mask = tags.length - 1;
    for (let at = hash[1] & mask; jobs[at] !== 0; at = (at + 1) & mask) {
      const found = tags[at] === hash[1] ? resolve(jobs[at]! - 1) : undefined;
      if (found !== undefined) return found;
    }
    return undefined;
  }

  add(hash: NameHash, offset: number): void {
    let shard = this.#shards.get(hash[0] % SHARDS);
    if (shard === undefined || 4 * shard.size >= 3 * shard.tags.length) {
      shard = resized(shard, shard === undefined ? SLOTS_MIN : 2 * shard.tags.length);
      this.#shards.set(hash[0] % SHARDS, shard);
    }
    insert(shard, hash[1], offset + 1);
  }

  /** The job must have been added with this hash. */
  delete(hash: NameHash, offset: number): void {
    const shard = this.#shards.get(hash[0] % SHARDS)!;
    const { tags, jobs } = shard;
    const mask = tags.length - 1;
    let hole = hash[1] & mask;
    while (jobs[hole] !== offset + 1) hole = (hole + 1) & mask;
    // Later entries move up, unless that would put them before their own slot.
    for (let at = (hole + 1) & mask; jobs[at] !== 0; at = (at + 1) & mask) {
      if (((at - tags[at]!) & mask) < ((at - hole) & mask)) continue;
      tags[hole] = tags[at]!;
      jobs[hole] = jobs[at]!;
      hole = at;
    }
    jobs[hole] = 0;
    shard.size -= 1;
    if (shard.size === 0) this.#shards.delete(hash[0] % SHARDS);
    else if (8 * shard.size < tags.length) this.#shards.set(hash[0] % SHARDS, resized(shard, tags.length / 2));
  }
}

function resized(old: Shard | undefined, slots: number): Shard {
  const shard = { tags: new Uint32Array(slots), jobs: new Float64Array(slots), size: 0 };
  for (let at = 0; old !== undefined && at < old.jobs.length; at += 1) {
    if (old.jobs[at] !== 0) insert(shard, old.tags[at]!, old.jobs[at]!);
  }
  return shard;
}

function insert(shard: Shard, tag: number, job: number): void {
  const { tags, jobs } = shard;
  const mask = tags.length - 1;
  let at = tag & mask;
  while (jobs[at] !== 0) at = (at + 1) & mask;
  tags[at] = tag;
  jobs[at] = job;
  shard.size += 1;
}
