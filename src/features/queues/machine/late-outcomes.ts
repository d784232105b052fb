/**
 * The outcomes of the last jobs that ended below `unknownBelow`. A low offset is not an old outcome: a reminder or a
 * redriven job may end weeks after its neighbors, and its caller is still waiting.
 *
 * Snapshots have them once the queue has level 12. Until then, a replica knows those that it applied since its start.
 */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import { flag } from '../../../machines/index.ts';

type Outcome = 'completed' | 'dropped';

/** At least this many outcomes are kept, and at most twice as many. */
export const LATE_OUTCOMES_MIN = 10_000;

export class LateOutcomes {
  #newer = new Map<number, Outcome>();
  /** The previous generation. It never changes, so snapshots share it. */
  #older: ReadonlyMap<number, Outcome> = new Map();

  get(offset: number): Outcome | undefined {
    return this.#newer.get(offset) ?? this.#older.get(offset);
  }

  set(offset: number, outcome: Outcome): void {
    this.#newer.set(offset, outcome);
    if (this.#newer.size < LATE_OUTCOMES_MIN) return;
    this.#older = this.#newer;
    this.#newer = new Map();
  }

  clear(): void {
    this.#newer = new Map();
    this.#older = new Map();
  }

  copy(): LateOutcomes {
    const copy = new LateOutcomes();
    copy.#newer = new Map(this.#newer);
    copy.#older = this.#older;
    return copy;
  }

  *encode(writer: ByteWriter): Chunked<void> {
    for (const generation of [this.#older, this.#newer]) {
      writer.varint(generation.size);
      for (const offset of Float64Array.from(generation.keys()).sort()) {
        writer.varint(offset);
        flag.write(writer, generation.get(offset) === 'completed');
      }
      if (generation.size > 0) yield;
    }
  }

  *decode(reader: ByteReader): Chunked<void> {
    this.#older = yield* generationIn(reader);
    this.#newer = yield* generationIn(reader);
  }
}

function* generationIn(reader: ByteReader): Chunked<Map<number, Outcome>> {
  const generation = new Map<number, Outcome>();
  for (let left = reader.varint(); left > 0; left -= 1)
    generation.set(reader.varint(), flag.read(reader) ? 'completed' : 'dropped');
  if (generation.size > 0) yield;
  return generation;
}
