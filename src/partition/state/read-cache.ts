/**
 * Small batches that were read from disk, for all logs of a node: the first record of a stream and its newest one are
 * read again and again. There are two generations. When the younger one has used half of the memory it becomes the
 * older one, and what was not read again since then is dropped.
 */
import type { Offset } from '../../../storage/index.ts';

export interface ReadBatch {
  readonly batch: Uint8Array;
  readonly appendTimeMs: number;
  /** Where the next batch begins. */
  readonly nextOffset: Offset;
}

interface Kept {
  readonly read: ReadBatch;
  /** The log's count of rewrites before the read (see TailCache.rewrites). */
  readonly rewrites: number;
}

const BATCH_BYTES_MAX = 4 * 1024;
/** Memory of a batch besides its bytes. */
const OVERHEAD_BYTES = 512;

export class ReadCache {
  readonly #bytesMax: number;
  /** The younger generation, keyed by any object that stands for the log, and by an offset in the batch. */
  #young = new WeakMap<object, Map<Offset, Kept>>();
  #old = this.#young;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Returns a batch unless the log was rewritten since. @param rewrites The log's current count of rewrites. */
  get(log: object, offset: Offset, rewrites: number): ReadBatch | undefined {
    const young = this.#young.get(log)?.get(offset);
    const kept = young ?? this.#old.get(log)?.get(offset);
    if (kept?.rewrites !== rewrites) return undefined;
    if (young === undefined) this.#keep(log, offset, kept);
    return kept.read;
  }

  /** Caches a batch if it is small. @param rewrites The log's count of rewrites before the read. */
  add(log: object, offset: Offset, read: ReadBatch, rewrites: number): void {
    if (read.batch.length <= BATCH_BYTES_MAX) this.#keep(log, offset, { read, rewrites });
  }

  #keep(log: object, offset: Offset, kept: Kept): void {
    const bytes = kept.read.batch.length + OVERHEAD_BYTES;
    if (this.#bytes + bytes > this.#bytesMax / 2) {
      [this.#old, this.#young, this.#bytes] = [this.#young, new WeakMap(), 0];
    }
    const ofLog = this.#young.get(log) ?? new Map<Offset, Kept>();
    this.#young.set(log, ofLog.set(offset, kept));
    this.#bytes += bytes;
  }
}
