/**
 * The last error and worker of each failed job, for operators. They are replicated so that an election during an
 * incident does not lose them. Only the newest are kept.
 */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';

export interface Note {
  readonly error: string;
  /** The worker's name, or empty if it has none. */
  readonly worker: string;
  /** When the attempt began. See OpenRecord. */
  readonly startedMs?: number | undefined;
}

const NOTES_MAX = 10_000;

export class Notes {
  /** The notes by offset, oldest first. */
  #notes = new Map<number, Note>();
  /** The map is shared with a snapshot, and must be copied before the next change. */
  #isShared = false;
  /**
   * The position of the oldest note during a run of evictions, because a new iterator would skip all evicted slots
   * again. Other changes discard it, since an idle iterator retains the outgrown tables of its map.
   */
  #oldest: Iterator<number> | undefined;

  get size(): number {
    return this.#notes.size;
  }

  get(offset: number): Note | undefined {
    return this.#notes.get(offset);
  }

  offsets(): Iterable<number> {
    return this.#notes.keys();
  }

  set(offset: number, note: Note): void {
    this.#own();
    this.#notes.delete(offset);
    this.#notes.set(offset, note);
    this.#oldest = this.#notes.size > NOTES_MAX ? (this.#oldest ?? this.#notes.keys()) : undefined;
    if (this.#oldest !== undefined) this.#notes.delete(this.#oldest.next().value);
  }

  delete(offset: number): void {
    if (!this.#notes.has(offset)) return;
    this.#own();
    this.#notes.delete(offset);
    this.#oldest = undefined;
  }

  copy(): Notes {
    const copy = new Notes();
    copy.#notes = this.#notes;
    copy.#isShared = true;
    this.#isShared = true;
    return copy;
  }

  encode(writer: ByteWriter): void {
    writer.varint(this.#notes.size);
    for (const [offset, { error, worker }] of this.#notes) {
      writer.varint(offset);
      writer.text(error);
      writer.text(worker);
    }
  }

  get hasStarts(): boolean {
    for (const { startedMs } of this.#notes.values()) if (startedMs !== undefined) return true;
    return false;
  }

  /** Encodes what encode() leaves out. */
  encodeStarts(writer: ByteWriter): void {
    for (const { startedMs = 0 } of this.#notes.values()) writer.varint(startedMs);
  }

  decodeStarts(reader: ByteReader): void {
    for (const [offset, note] of this.#notes) {
      const startedMs = reader.varint();
      if (startedMs > 0) this.#notes.set(offset, { ...note, startedMs });
    }
  }

  static decode(reader: ByteReader): Notes {
    const notes = new Notes();
    for (let left = reader.varint(); left > 0; left -= 1) {
      notes.#notes.set(reader.varint(), { error: reader.text(), worker: reader.text() });
    }
    return notes;
  }

  #own(): void {
    if (!this.#isShared) return;
    this.#notes = new Map(this.#notes);
    this.#oldest = undefined;
    this.#isShared = false;
  }
}
