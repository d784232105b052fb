/**
 * What a rate below one job per second must remember, so that an election or a restart starts no job early. A faster
 * rate has used up its past within the election.
 */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';

/** The most keys that are remembered from one interval. */
const KEYS_MAX = 100_000;
const KEYS_PER_YIELD = 10_000;

export class Pace {
  /** When the queue last granted a time slot, in ms since the epoch. Only its first partition has this. */
  slotMs = 0;
  #keyIntervalMs = 0;
  /** When each key last started a job, from `#sinceMs` on. */
  #newer = new Map<number, number>();
  #sinceMs = 0;
  /** The map is shared with a snapshot, and must be copied before the next change. */
  #isShared = false;
  /** The previous generation, which never changes. */
  #older: ReadonlyMap<number, number> = new Map();

  /** The time for which the starts of keys are remembered. 0 means not at all. */
  get keyIntervalMs(): number {
    return this.#keyIntervalMs;
  }

  setKeyInterval(intervalMs: number): void {
    this.#keyIntervalMs = intervalMs;
    if (intervalMs === 0) [this.#newer, this.#older, this.#sinceMs] = [new Map(), new Map(), 0];
  }

  /** When the key last started a job, in ms since the epoch, if that is remembered. */
  startOf(keyHash: number): number | undefined {
    return this.#newer.get(keyHash) ?? this.#older.get(keyHash);
  }

  noteStart(keyHash: number, nowMs: number): void {
    if (this.#keyIntervalMs === 0 || keyHash === 0) return;
    if (nowMs - this.#sinceMs >= this.#keyIntervalMs) {
      [this.#older, this.#newer, this.#sinceMs] = [this.#newer, new Map(), nowMs];
    } else if (this.#isShared) this.#newer = new Map(this.#newer);
    this.#isShared = false;
    if (this.#newer.size < KEYS_MAX) this.#newer.set(keyHash, nowMs);
  }

  copy(): Pace {
    const copy = new Pace();
    copy.slotMs = this.slotMs;
    copy.#keyIntervalMs = this.#keyIntervalMs;
    copy.#newer = this.#newer;
    copy.#sinceMs = this.#sinceMs;
    copy.#older = this.#older;
    copy.#isShared = true;
    this.#isShared = true;
    return copy;
  }

  *encode(writer: ByteWriter): Chunked<void> {
    for (const number of [this.slotMs, this.#keyIntervalMs, this.#sinceMs]) writer.varint(number);
    for (const generation of [this.#older, this.#newer]) {
      writer.varint(generation.size);
      let count = 0;
      for (const [keyHash, startMs] of generation) {
        writer.varint(keyHash);
        writer.varint(startMs);
        count += 1;
        if (count % KEYS_PER_YIELD === 0) yield;
      }
    }
  }

  static *decode(reader: ByteReader): Chunked<Pace> {
    const pace = new Pace();
    [pace.slotMs, pace.#keyIntervalMs, pace.#sinceMs] = [reader.varint(), reader.varint(), reader.varint()];
    pace.#older = yield* generationIn(reader);
    pace.#newer = yield* generationIn(reader);
    return pace;
  }
}

function* generationIn(reader: ByteReader): Chunked<Map<number, number>> {
  const generation = new Map<number, number>();
  for (let left = reader.varint(); left > 0; left -= 1) {
    generation.set(reader.varint(), reader.varint());
    if (left % KEYS_PER_YIELD === 0) yield;
  }
  return generation;
}
