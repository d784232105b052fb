/** Unpacked blocks of packed segments, limited in bytes. The least recently used block is evicted first. */
import type { ByteCount } from '../types.ts';

interface Cached {
  readonly blocksOfFile: Map<number, Cached>;
  readonly block: number;
  readonly bytes: Uint8Array;
}

export class BlockCache {
  readonly #bytesMax: ByteCount;
  /** The blocks of each file, keyed by the open file and not by its path, since another file may get the same name. */
  readonly #files = new WeakMap<object, Map<number, Cached>>();
  /** All cached blocks, least recently used first. */
  readonly #order = new Set<Cached>();
  #bytes: ByteCount = 0;

  constructor(bytesMax: ByteCount) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): ByteCount {
    return this.#bytes;
  }

  get(file: object, block: number): Uint8Array | undefined {
    const cached = this.#files.get(file)?.get(block);
    if (cached === undefined) return undefined;
    this.#order.delete(cached);
    this.#order.add(cached);
    return cached.bytes;
  }

  set(file: object, block: number, bytes: Uint8Array): void {
    const blocksOfFile = this.#files.get(file) ?? new Map<number, Cached>();
    // Two readers may have unpacked the same block.
    if (blocksOfFile.has(block)) return;
    const cached = { blocksOfFile, block, bytes };
    this.#files.set(file, blocksOfFile.set(block, cached));
    this.#order.add(cached);
    this.#bytes += bytes.length;
    for (const oldest of this.#order) {
      if (this.#bytes <= this.#bytesMax) break;
      this.#remove(oldest);
    }
  }

  /** Removes all blocks of a file. */
  drop(file: object): void {
    for (const cached of this.#files.get(file)?.values() ?? []) this.#remove(cached);
  }

  #remove(cached: Cached): void {
    cached.blocksOfFile.delete(cached.block);
    this.#order.delete(cached);
    this.#bytes -= cached.bytes.length;
  }
}
