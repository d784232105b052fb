/**
 * A packed segment as its readers see it: a read-only file with the same bytes at the same positions as the plain one.
 * A block that fails a check is reported like a page that the disk cannot read. So it counts as damage, and its segment
 * is repaired by a rewrite.
 */
import type { ReadableFile } from '../disk/disk.ts';
import { StorageError } from '../disk/errors.ts';
import { readOrNothing } from '../disk/file-window.ts';
import type { ByteCount } from '../types.ts';
import type { BlockCache } from './block-cache.ts';
import { frameSeed } from './frame.ts';
import {
  BLOCK_HEADER_BYTES,
  BLOCKS_PER_TICK,
  blockAt,
  blockCount,
  blockStart,
  decodeBlock,
  decodeTable,
  encodePackedHeader,
  isBlockSize,
  type PackedHeader,
  packedFileBytes,
  storedBlockBytes,
  TRAILER_BYTES,
  tableBytes,
} from './packed-format.ts';
import { encodeSegmentHeader, SEGMENT_HEADER_BYTES } from './segment-header.ts';

export interface PackedSource {
  readonly file: ReadableFile;
  readonly path: string;
  readonly header: PackedHeader;
  /** Size of the packed file. */
  readonly diskBytes: ByteCount;
}

export class PackedFile implements ReadableFile {
  readonly #source: PackedSource;
  readonly #cache: BlockCache;
  readonly #seed: number;
  /** Where each block begins in the packed file, and where the last one ends. Loaded by the first read of a block. */
  #positions: Promise<readonly ByteCount[]> | undefined;

  constructor(source: PackedSource, cache: BlockCache) {
    this.#source = source;
    this.#cache = cache;
    this.#seed = frameSeed(source.header.diskUuid, source.header.segmentId);
  }

  get diskBytes(): ByteCount {
    return this.#source.diskBytes;
  }

  /** Whether the file ends before its last block does. */
  get isTruncated(): boolean {
    return this.#source.diskBytes < this.#source.header.tablePosition;
  }

  /** Size of the plain segment. */
  async bytes(): Promise<ByteCount> {
    return this.#source.header.plainBytes;
  }

  async read(position: ByteCount, into: Uint8Array): Promise<number> {
    const { header } = this.#source;
    const end = Math.min(position + into.length, header.plainBytes);
    let at = position;
    const copy = (bytes: Uint8Array, start: ByteCount): void => {
      const part = bytes.subarray(at - start, end - start);
      into.set(part, at - position);
      at += part.length;
    };
    if (at < SEGMENT_HEADER_BYTES) copy(encodeSegmentHeader(header), 0);
    while (at < end) {
      let block = blockAt(header, at);
      const cached = this.#cache.get(this, block);
      const blocks = cached === undefined ? await this.#unpack(block, blockAt(header, end - 1)) : [cached];
      for (const bytes of blocks) copy(bytes, blockStart(header, block++));
    }
    return at - position;
  }

  /** The position of the first damaged part among header, block table and trailer; undefined when all are intact. */
  async findDerivedDamage(): Promise<ByteCount | undefined> {
    const { file, header, diskBytes } = this.#source;
    const page = encodePackedHeader(header);
    if (Buffer.compare(await readOrNothing(file, 0, page.length), page) !== 0) return 0;
    if ((await this.#readTable()) === undefined) return header.tablePosition;
    const trailerAt = packedFileBytes(header) - TRAILER_BYTES;
    const trailer = await readOrNothing(file, trailerAt, TRAILER_BYTES);
    const isIntact = Buffer.compare(trailer, page.subarray(0, TRAILER_BYTES)) === 0;
    return isIntact && diskBytes === packedFileBytes(header) ? undefined : trailerAt;
  }

  /** Closes the file and drops its cached blocks, so that erased records do not stay in memory. */
  close(): Promise<void> {
    this.#cache.drop(this);
    return this.#source.file.close();
  }

  /** Unpacks block `first`, and with the same read a few more up to `last`. */
  async #unpack(first: number, last: number): Promise<Uint8Array[]> {
    const { file, header } = this.#source;
    const positions = await this.#loadPositions();
    let end = first + 1;
    while (end <= last && end < first + BLOCKS_PER_TICK && this.#cache.get(this, end) === undefined) end++;
    if (end >= positions.length) throw this.#damaged(positions.length - 1, positions.at(-1)!);
    const start = positions[first]!;
    const buffer = Buffer.allocUnsafeSlow(positions[end]! - start);
    const stored = buffer.subarray(0, await file.read(start, buffer));
    const blocks: Uint8Array[] = [];
    for (let block = first; block < end; block++) {
      const bytes = stored.subarray(positions[block]! - start, positions[block + 1]! - start);
      const plain = decodeBlock(bytes, block, header, this.#seed);
      if (plain === undefined) throw this.#damaged(block, positions[block]!);
      this.#cache.set(this, block, plain);
      blocks.push(plain);
    }
    return blocks;
  }

  async #loadPositions(): Promise<readonly ByteCount[]> {
    this.#positions ??= this.#readTable().then((table) => table ?? this.#walkBlocks());
    try {
      return await this.#positions;
    } catch (error) {
      this.#positions = undefined;
      throw error;
    }
  }

  async #readTable(): Promise<ByteCount[] | undefined> {
    const { file, path, header } = this.#source;
    return decodeTable(await readOrNothing(file, header.tablePosition, tableBytes(header)), header, path);
  }

  /** Finds the blocks without the table, as far as their sizes lead. After a wrong size, they fail their checksums. */
  async #walkBlocks(): Promise<ByteCount[]> {
    const { file, header } = this.#source;
    const positions = [SEGMENT_HEADER_BYTES];
    while (positions.length <= blockCount(header)) {
      const start = await readOrNothing(file, positions.at(-1)!, BLOCK_HEADER_BYTES);
      if (start.length < BLOCK_HEADER_BYTES || !isBlockSize(storedBlockBytes(start))) break;
      positions.push(positions.at(-1)! + storedBlockBytes(start));
    }
    return positions;
  }

  /** An error for which isUnreadable() holds. */
  #damaged(block: number, position: ByteCount): StorageError {
    const details = { file: this.#source.path, position, cause: { code: 'EIO' } };
    return new StorageError('IO', `block ${block} of a packed segment is damaged`, details);
  }
}
