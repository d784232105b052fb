/** The postponed jobs that wait for an answer, with the names that they wait for. */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import { NAMES } from './commands.ts';

/** How many jobs are encoded or decoded between two yields. */
const JOBS_PER_YIELD = 2_000;

export class Waits {
  /** The names by offset, in the order in which the jobs began to wait. */
  #names = new Map<number, readonly string[]>();
  /** The map is shared with a snapshot, and must be copied before the next change. */
  #isShared = false;

  get size(): number {
    return this.#names.size;
  }

  get(offset: number): readonly string[] | undefined {
    return this.#names.get(offset);
  }

  offsets(): Iterable<number> {
    return this.#names.keys();
  }

  set(offset: number, names: readonly string[]): void {
    this.#own().set(offset, names);
  }

  delete(offset: number): void {
    if (this.#names.has(offset)) this.#own().delete(offset);
  }

  copy(): Waits {
    const copy = new Waits();
    copy.#names = this.#names;
    copy.#isShared = true;
    this.#isShared = true;
    return copy;
  }

  *encode(writer: ByteWriter): Chunked<void> {
    writer.varint(this.#names.size);
    let count = 0;
    for (const [offset, names] of this.#names) {
      writer.varint(offset);
      NAMES.write(writer, names);
      count += 1;
      if (count % JOBS_PER_YIELD === 0) yield;
    }
  }

  static *decode(reader: ByteReader): Chunked<Waits> {
    const waits = new Waits();
    for (let left = reader.varint(); left > 0; left -= 1) {
      waits.#names.set(reader.varint(), NAMES.read(reader));
      if (left % JOBS_PER_YIELD === 0) yield;
    }
    return waits;
  }

  #own(): Map<number, readonly string[]> {
    if (this.#isShared) this.#names = new Map(this.#names);
    this.#isShared = false;
    return this.#names;
  }
}
