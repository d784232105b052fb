/**
 * An index file: the index entries of one or more ranges of offsets, sorted by the hash of their streams. A lookup
 * reads one block if the stream is absent, and two if it is present. Blocks have 4 KiB and begin with a CRC-32C of
 * their rest:
 *
 *   header    magic, secret of the hashes, first and last offset, numbers of streams and entries, where the parts begin
 *   streams   16 bytes each: 64 bits of the hash, number of the first entry, number of entries
 *   entries   4 bytes each: distance to the first offset of the file, with the mark in the two highest bits
 *   fences    the first word of the hash of each block of streams; they stay in memory
 *   trims     24 bytes each (trims.ts)
 *   creates   4 bytes each, in order: distance to each create marker, whose entry has the mark `other`
 *   checksums the CRC of each block before them, which exposes a misdirected write; they stay in memory
 *
 * Releases up to 0.3.0 neither write nor read the last two parts.
 *
 * A file is derived from the log. It is never changed, and one that fails a check is rebuilt.
 */
import { crc32c, type Disk, type File, isUnreadable, type Offset, StorageError } from '../../../storage/index.ts';
import { type IndexEntry, MARKS, type Mark, type WantedMarkers } from './index-range.ts';
import type { HashSecret, KeyHash } from './key-hash.ts';
import { TRIM_WORDS } from './trims.ts';

const BLOCK_BYTES = 4_096;
const CRC_BYTES = 4;
const STREAM_BYTES = 16;
const STREAMS_PER_BLOCK = Math.floor((BLOCK_BYTES - CRC_BYTES) / STREAM_BYTES);
const WORDS_PER_BLOCK = (BLOCK_BYTES - CRC_BYTES) / 4;
const MAGIC = 0x3253444c;
const MARK_SHIFT = 30;
const DISTANCE_MASK = 2 ** MARK_SHIFT - 1;
/** The most offsets that a file may span. */
export const FILE_SPAN_MAX: number = 2 ** MARK_SHIFT;

/** Encodes an index entry as a word of a file that begins at `from`. */
export function wordOf(offset: Offset, from: Offset, mark: Mark): number {
  return ((offset - from) | (mark << MARK_SHIFT)) >>> 0;
}
/** The number of blocks per sequential read. */
const CHUNK_BLOCKS = 64;
const TRIMS_PER_CHUNK = (CHUNK_BLOCKS * WORDS_PER_BLOCK) / TRIM_WORDS;

export function offsetOf(word: number, from: Offset): Offset {
  return from + (word & DISTANCE_MASK);
}

export function markOf(word: number): Mark {
  return (word >>> MARK_SHIFT) as Mark;
}

export interface FileRange {
  readonly from: Offset;
  /** The offset after the last one. */
  readonly to: Offset;
}

/** A stream in a file: the number of its first index entry, and how many it has. */
interface StreamEntries {
  readonly start: number;
  readonly count: number;
}

interface Layout extends FileRange {
  readonly secret: HashSecret;
  readonly streams: number;
  readonly entries: number;
  /** The number of blocks before the entries. Blocks reserved for streams but never written take no space. */
  readonly entriesAt: number;
  readonly fencesAt: number;
  readonly trimsAt: number;
  readonly trims: number;
  readonly createsAt: number;
  readonly creates: number;
}

/** Words of a part of a file, in chunks. */
export type WordChunks = AsyncIterable<Uint32Array> | Iterable<Uint32Array>;

/** The markers of a file that its entries do not describe. */
export interface FileMarkers {
  /** Words as IndexFile.trims() yields them. */
  readonly trims: WordChunks;
  /** Words as IndexFile.creates() returns them. */
  readonly creates: WordChunks;
}

/** Keeps the block of streams that was last read from one file. */
export interface BlockCache {
  last?: { readonly block: number; readonly view: DataView };
}

/** An open file whose blocks are read. */
interface Source {
  readonly file: File;
  readonly path: string;
  /** The expected checksum of each block, if the file lists them. */
  readonly checksums?: Uint32Array | undefined;
  isClosed?: boolean;
}

export class IndexFile implements FileRange {
  readonly path: string;
  readonly bytes: number;
  readonly #source: Source;
  readonly #layout: Layout;
  readonly #fences: Uint32Array;
  /** Caches #markersByBlock() for long streams, keyed by the number of the stream's first entry. */
  readonly #markersBefore = new Map<number, Uint32Array>();

  private constructor(source: Source, bytes: number, layout: Layout, fences: Uint32Array) {
    this.path = source.path;
    this.bytes = bytes;
    this.#source = source;
    this.#layout = layout;
    this.#fences = fences;
  }

  /** @throws StorageError CORRUPT when the file is incomplete or of another version. */
  static async open(disk: Disk, path: string): Promise<IndexFile> {
    const file = await disk.open(path, 'read');
    try {
      const header = await readBlocks({ file, path }, 0, 1);
      const view = viewOf(header);
      if (view.getUint32(0, true) !== MAGIC)
        throw new StorageError('CORRUPT', 'not a stream index file', { file: path });
      const u53 = (at: number): number => Number(view.getBigUint64(at, true));
      const layout: Layout = {
        secret: [view.getInt32(4, true), view.getInt32(8, true)],
        from: u53(12),
        to: u53(20),
        streams: u53(28),
        entries: u53(36),
        entriesAt: u53(44),
        fencesAt: u53(52),
        trimsAt: u53(60),
        trims: u53(68),
        createsAt: u53(84),
        creates: u53(92),
      };
      const checksumsAt = u53(76);
      const checksums = checksumsAt === 0 ? undefined : await readWords({ file, path }, checksumsAt, checksumsAt);
      if (checksums !== undefined && checksums[0] !== crc32c(header)) throw damagedBlock(path, 0);
      const source = { file, path, checksums };
      const fences = await readWords(source, layout.fencesAt, Math.ceil(layout.streams / STREAMS_PER_BLOCK));
      return new IndexFile(source, await file.bytes(), layout, fences);
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  get from(): Offset {
    return this.#layout.from;
  }

  get to(): Offset {
    return this.#layout.to;
  }

  get secret(): HashSecret {
    return this.#layout.secret;
  }

  get streams(): number {
    return this.#layout.streams;
  }

  /** Whether a release up to 0.3.0 wrote the file. */
  get isLegacy(): boolean {
    return this.#source.checksums === undefined;
  }

  /** Later reads find the file damaged, so that a rebuild that has closed the file and then failed is repeated. */
  close(): Promise<void> {
    if (this.#source.isClosed) return Promise.resolve();
    this.#source.isClosed = true;
    return this.#source.file.close();
  }

  /** Whether the file has entries of a stream. Calls in the order of the hashes read each block about once. */
  async has({ a, b }: KeyHash, cache: BlockCache): Promise<boolean> {
    return (await this.#row(a >>> 0, b >>> 0, cache)) !== undefined;
  }

  /** Returns the first `max` index entries of a stream after an offset. */
  async find({ a, b }: KeyHash, after: Offset, max: number): Promise<readonly IndexEntry[]> {
    const row = await this.#row(a >>> 0, b >>> 0);
    if (row === undefined) return [];
    let low = await this.#near(row, after + 1);
    const end = row.start + row.count;
    const found: IndexEntry[] = [];
    while (low < end && found.length < max) {
      const words = await this.#words(low, Math.min(end - low, WORDS_PER_BLOCK));
      for (const word of words) {
        const offset = offsetOf(word, this.from);
        if (offset > after && found.length < max) found.push({ offset, mark: markOf(word) });
      }
      low += words.length;
    }
    return found;
  }

  /** Returns the last entry of a stream between two offsets, both excluded. @param isRecord Skips markers. */
  async findLast({ a, b }: KeyHash, after: Offset, before: Offset, isRecord: boolean): Promise<IndexEntry | undefined> {
    const row = await this.#row(a >>> 0, b >>> 0);
    if (row === undefined) return undefined;
    for (let end = await this.#entryAt(row, before); end > row.start;) {
      const start = Math.max(row.start, end - WORDS_PER_BLOCK);
      const words = await this.#words(start, end - start);
      for (let at = words.length - 1; at >= 0; at -= 1) {
        const entry = { offset: offsetOf(words[at]!, this.from), mark: markOf(words[at]!) };
        if (entry.offset <= after) return undefined;
        if (!isRecord || entry.mark === MARKS.none) return entry;
      }
      end = start;
    }
    return undefined;
  }

  /** Returns the offsets of the wanted entries of a stream that are not markers, newest first. */
  async findLastRecords({ a, b }: KeyHash, { after, before, max }: WantedMarkers): Promise<readonly Offset[]> {
    const row = await this.#row(a >>> 0, b >>> 0);
    if (row === undefined) return [];
    const found: Offset[] = [];
    for (let end = await this.#entryAt(row, before); end > row.start; end -= WORDS_PER_BLOCK) {
      const start = Math.max(row.start, end - WORDS_PER_BLOCK);
      for (const word of (await this.#words(start, end - start)).toReversed()) {
        const offset = offsetOf(word, this.from);
        if (offset <= after) return found;
        if (markOf(word) === MARKS.none && found.push(offset) === max) return found;
      }
    }
    return found;
  }

  /** Counts the entries of a stream between two offsets, both excluded, that are not markers. */
  async countRecords({ a, b }: KeyHash, after: Offset, before: Offset): Promise<number> {
    const row = await this.#row(a >>> 0, b >>> 0);
    if (row === undefined) return 0;
    const [start, end] = [await this.#entryAt(row, after + 1), await this.#entryAt(row, before)];
    if (start >= end) return 0;
    return end - start - ((await this.#countMarkers(row, end)) - (await this.#countMarkers(row, start)));
  }

  /** Returns the wanted markers of a stream, in order. */
  async findMarkers({ a, b }: KeyHash, { after, before, max }: WantedMarkers): Promise<readonly IndexEntry[]> {
    const row = await this.#row(a >>> 0, b >>> 0);
    if (row === undefined) return [];
    const counts = await this.#markersByBlock(row);
    /** The markers of each block, last block first. */
    const found: IndexEntry[][] = [];
    for (let [block, left] = [counts.length - 1, max]; block >= 0 && left > 0; block -= 1) {
      // Blocks without markers are skipped. The last block is partial and has no count, so it is always read.
      if (counts[block + 1] === counts[block]) continue;
      const first = block * WORDS_PER_BLOCK;
      const words = await this.#words(row.start + first, Math.min(row.count - first, WORDS_PER_BLOCK));
      const entries: IndexEntry[] = [];
      for (const word of words) {
        const [offset, mark] = [offsetOf(word, this.from), markOf(word)];
        if (mark !== MARKS.none && offset > after && offset < before) entries.push({ offset, mark });
      }
      found.push(entries);
      left -= entries.length;
    }
    return found.reverse().flat().slice(-max);
  }

  /** Counts the markers of a stream before one of its entries. */
  async #countMarkers(row: StreamEntries, end: number): Promise<number> {
    const blocks = Math.floor((end - row.start) / WORDS_PER_BLOCK);
    const first = row.start + blocks * WORDS_PER_BLOCK;
    const counts = await this.#markersByBlock(row);
    return counts[blocks]! + (first === end ? 0 : markersIn(await this.#words(first, end - first)));
  }

  /** Counts the markers of a stream before each of its blocks. A file never changes, so the result is cached. */
  async #markersByBlock({ start, count }: StreamEntries): Promise<Uint32Array> {
    const known = this.#markersBefore.get(start);
    if (known !== undefined) return known;
    const blocks = Math.floor(count / WORDS_PER_BLOCK);
    const before = new Uint32Array(blocks + 1);
    for (let first = 0; first < blocks; first += CHUNK_BLOCKS) {
      const count = Math.min(CHUNK_BLOCKS, blocks - first);
      const words = await this.#words(start + first * WORDS_PER_BLOCK, count * WORDS_PER_BLOCK);
      for (let at = 0; at < count; at += 1) {
        const block = words.subarray(at * WORDS_PER_BLOCK, (at + 1) * WORDS_PER_BLOCK);
        before[first + at + 1] = before[first + at]! + markersIn(block);
      }
    }
    if (blocks > 0) this.#markersBefore.set(start, before);
    return before;
  }

  /** All streams, in the order of their hashes. */
  runs(): Runs {
    return new Runs(this.#source, this.#layout);
  }

  /** Yields the trims as wordsOfTrims() encodes them, in bounded chunks. */
  async *trims(): AsyncGenerator<Uint32Array> {
    const { trims, trimsAt } = this.#layout;
    for (let first = 0; first < trims; first += TRIMS_PER_CHUNK) {
      const count = Math.min(TRIMS_PER_CHUNK, trims - first) * TRIM_WORDS;
      yield await readWords(this.#source, trimsAt + (first / TRIMS_PER_CHUNK) * CHUNK_BLOCKS, count);
    }
  }

  /** Returns the distances from the first offset of the file to its create markers, in order. */
  creates(): Promise<Uint32Array> {
    return readWords(this.#source, this.#layout.createsAt, this.#layout.creates);
  }

  /** Returns the number of a stream's first entry at or after an offset. */
  async #entryAt(row: StreamEntries, offset: Offset): Promise<number> {
    const end = row.start + row.count;
    if (offset <= this.from) return row.start;
    if (offset >= this.to) return end;
    const low = await this.#near(row, offset);
    const words = await this.#words(low, Math.min(end - low, WORDS_PER_BLOCK));
    const at = words.findIndex((word) => offsetOf(word, this.from) >= offset);
    return low + (at < 0 ? words.length : at);
  }

  /** Returns the number of an entry at most one block before a stream's first entry at or after an offset. */
  async #near({ start, count }: StreamEntries, offset: Offset): Promise<number> {
    let low = start;
    for (let high = start + count; high - low > WORDS_PER_BLOCK;) {
      const middle = (low + high) >>> 1;
      const [word] = await this.#words(middle, 1);
      if (offsetOf(word!, this.from) < offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  async #row(a: number, b: number, cache: BlockCache = {}): Promise<StreamEntries | undefined> {
    const fences = this.#fences;
    let low = 0;
    let high = fences.length;
    // Finds the last block whose first hash is smaller, since streams that share the first word may begin in it.
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (fences[middle]! < a) low = middle + 1;
      else high = middle;
    }
    for (let block = Math.max(0, low - 1); block < fences.length && fences[block]! <= a; block += 1) {
      if (cache.last?.block !== block)
        cache.last = { block, view: viewOf(await readBlocks(this.#source, 1 + block, 1)) };
      const { view } = cache.last;
      const rows = Math.min(STREAMS_PER_BLOCK, this.#layout.streams - block * STREAMS_PER_BLOCK);
      for (let row = 0; row < rows; row += 1) {
        const at = row * STREAM_BYTES;
        const first = view.getUint32(at, true);
        if (first > a) return undefined;
        if (first === a && view.getUint32(at + 4, true) === b) {
          return { start: view.getUint32(at + 8, true), count: view.getUint32(at + 12, true) };
        }
      }
    }
    return undefined;
  }

  async #words(start: number, count: number): Promise<Uint32Array> {
    const skipped = start % WORDS_PER_BLOCK;
    const block = this.#layout.entriesAt + Math.floor(start / WORDS_PER_BLOCK);
    return (await readWords(this.#source, block, skipped + count)).subarray(skipped);
  }
}

function markersIn(words: Uint32Array): number {
  let count = 0;
  for (const word of words) if (markOf(word) !== MARKS.none) count += 1;
  return count;
}

/**
 * Iterates over the entries of a file by runs, which are adjacent entries of one stream. It reads the file in bounded
 * chunks, and allocates no object per run, since there are millions.
 */
export class Runs implements FileRange {
  readonly from: Offset;
  readonly to: Offset;
  /** The stream of this run: the words of its hash, unsigned. */
  a = 0;
  b = 0;
  /** The run is from `start` up to `end`, exclusive. */
  words: Uint32Array = new Uint32Array(0);
  start = 0;
  end = 0;
  readonly #source: Source;
  readonly #layout: Layout;
  /** Rows that were read, and the number of the first and of the next one. */
  #rows: DataView = new DataView(new ArrayBuffer(0));
  #rowsFrom = 0;
  #row = 0;
  /** The same for `words`: the numbers of the first entry that was read, and of the next one. */
  #wordsFrom = 0;
  #entry = 0;
  /** The number of this stream's entries after the run. */
  #left = 0;

  constructor(source: Source, layout: Layout) {
    this.from = layout.from;
    this.to = layout.to;
    this.#source = source;
    this.#layout = layout;
  }

  /** Moves to the next run, and returns false if there is none. It returns a promise if it must read the file first. */
  next(): boolean | Promise<boolean> {
    if (this.#left === 0) {
      if (this.#row === this.#layout.streams) return false;
      const at = rowAt(this.#row - this.#rowsFrom);
      if (at >= this.#rows.byteLength) return this.#readRows();
      this.a = this.#rows.getUint32(at, true);
      this.b = this.#rows.getUint32(at + 4, true);
      this.#left = this.#rows.getUint32(at + 12, true);
      this.#row += 1;
    }
    this.start = this.#entry - this.#wordsFrom;
    if (this.start === this.words.length) return this.#readWords();
    const count = Math.min(this.#left, this.words.length - this.start);
    this.end = this.start + count;
    this.#entry += count;
    this.#left -= count;
    return true;
  }

  async #readRows(): Promise<boolean> {
    const blocks = Math.min(CHUNK_BLOCKS, Math.ceil((this.#layout.streams - this.#row) / STREAMS_PER_BLOCK));
    this.#rows = viewOf(await readBlocks(this.#source, 1 + this.#row / STREAMS_PER_BLOCK, blocks));
    this.#rowsFrom = this.#row;
    return this.next();
  }

  async #readWords(): Promise<boolean> {
    const { entries, entriesAt } = this.#layout;
    const count = Math.min(CHUNK_BLOCKS * WORDS_PER_BLOCK, entries - this.#entry);
    // A row that claims more entries than there are would cause an endless loop.
    if (count <= 0)
      throw new StorageError('CORRUPT', 'a stream index file has fewer entries than its streams claim', {
        file: this.#source.path,
      });
    this.words = await readWords(this.#source, entriesAt + this.#entry / WORDS_PER_BLOCK, count);
    this.#wordsFrom = this.#entry;
    return this.next();
  }
}

/** Returns the byte position of a stream's row in the contents of blocks. */
function rowAt(stream: number): number {
  const block = Math.floor(stream / STREAMS_PER_BLOCK);
  return block * (BLOCK_BYTES - CRC_BYTES) + (stream % STREAMS_PER_BLOCK) * STREAM_BYTES;
}

/** Writes a file from index entries that come in the order of their streams' hashes, and of their offsets. */
export class IndexFileWriter {
  readonly #file: File;
  readonly #range: FileRange;
  readonly #secret: HashSecret;
  readonly #streams: BlockWriter;
  readonly #entries: BlockWriter;
  readonly #entriesAt: number;
  readonly #fences: number[] = [];
  /** The checksum of each written block, by its number. */
  readonly #checksums: number[] = [];
  #streamCount = 0;
  #entryCount = 0;
  /** The hash of the last entry's stream, and the number of its entries. */
  #a = 0;
  #b = 0;
  #ownCount = 0;

  /** @param streamsMax An upper bound on the number of streams in the file. */
  constructor(file: File, range: FileRange, secret: HashSecret, streamsMax: number) {
    this.#file = file;
    this.#range = range;
    this.#secret = secret;
    this.#entriesAt = 1 + Math.ceil(streamsMax / STREAMS_PER_BLOCK);
    this.#streams = new BlockWriter(file, 1, this.#checksums);
    this.#entries = new BlockWriter(file, this.#entriesAt, this.#checksums);
  }

  /** Adds an entry. @param word The result of wordOf(), relative to the first offset of this file. */
  add(a: number, b: number, word: number): void {
    if (a !== this.#a || b !== this.#b) {
      this.#endStream();
      this.#a = a;
      this.#b = b;
    }
    this.#entries.word(word);
    this.#ownCount += 1;
  }

  /** Writes the buffered blocks to the file. To be called every few thousand entries. */
  async write(): Promise<void> {
    await this.#streams.write();
    await this.#entries.write();
  }

  #endStream(): void {
    if (this.#ownCount === 0) return;
    if (this.#streamCount % STREAMS_PER_BLOCK === 0) this.#fences.push(this.#a);
    for (const word of [this.#a, this.#b, this.#entryCount, this.#ownCount]) this.#streams.word(word);
    this.#streamCount += 1;
    this.#entryCount += this.#ownCount;
    this.#ownCount = 0;
    // A block of streams has no room for a part of the next one.
    if (this.#streamCount % STREAMS_PER_BLOCK === 0) this.#streams.endBlock();
  }

  /** Completes the file, which is durable when this resolves. */
  async finish({ trims, creates }: FileMarkers): Promise<void> {
    this.#endStream();
    await this.#streams.end();
    const fencesAt = await this.#entries.end();
    const fences = new BlockWriter(this.#file, fencesAt, this.#checksums);
    for (const fence of this.#fences) fences.word(fence);
    const trimsAt = await fences.end();
    const rest = new BlockWriter(this.#file, trimsAt, this.#checksums);
    const trimWords = await rest.writeAll(trims);
    const createsAt = await rest.end();
    const createCount = await rest.writeAll(creates);
    const checksumsAt = await rest.end();
    const header = new Uint8Array(BLOCK_BYTES);
    const view = new DataView(header.buffer, CRC_BYTES);
    view.setUint32(0, MAGIC, true);
    view.setInt32(4, this.#secret[0], true);
    view.setInt32(8, this.#secret[1], true);
    const { from, to } = this.#range;
    const counts = [this.#streamCount, this.#entryCount, this.#entriesAt, fencesAt, trimsAt, trimWords / TRIM_WORDS];
    const numbers = [from, to, ...counts, checksumsAt, createsAt, createCount];
    for (const [at, number] of numbers.entries()) view.setBigUint64(12 + 8 * at, BigInt(number), true);
    this.#checksums[0] = seal(header);
    for (let block = 0; block < checksumsAt; block += 1) rest.word(this.#checksums[block] ?? 0);
    await rest.end();
    await this.#file.write(0, [header]);
    await this.#file.flush();
  }
}

/** Writes words into consecutive blocks, each with a checksum. */
class BlockWriter {
  readonly #file: File;
  readonly #checksums: number[];
  #block: number;
  #bytes = new Uint8Array(CHUNK_BLOCKS * BLOCK_BYTES);
  #view = new DataView(this.#bytes.buffer);
  #at = CRC_BYTES;

  /** @param checksums Receives the checksum of each written block, by its number. */
  constructor(file: File, block: number, checksums: number[]) {
    this.#file = file;
    this.#checksums = checksums;
    this.#block = block;
  }

  word(value: number): void {
    if (this.#at >= this.#bytes.length) this.#grow();
    this.#view.setUint32(this.#at, value, true);
    this.#at += 4;
    if (this.#at % BLOCK_BYTES === 0) this.#at += CRC_BYTES;
  }

  /** Adds the words of all chunks. @returns their number. */
  async writeAll(chunks: WordChunks): Promise<number> {
    let count = 0;
    for await (const words of chunks) {
      for (const word of words) this.word(word);
      count += words.length;
      await this.write();
    }
    return count;
  }

  endBlock(): void {
    if (this.#at % BLOCK_BYTES !== CRC_BYTES) this.#at = Math.ceil(this.#at / BLOCK_BYTES) * BLOCK_BYTES + CRC_BYTES;
  }

  /** Writes all whole blocks. */
  async write(): Promise<void> {
    const whole = Math.floor(this.#at / BLOCK_BYTES) * BLOCK_BYTES;
    if (whole === 0) return;
    const bytes = this.#bytes.subarray(0, whole);
    for (let at = 0; at < whole; at += BLOCK_BYTES) {
      this.#checksums[this.#block + at / BLOCK_BYTES] = seal(bytes.subarray(at, at + BLOCK_BYTES));
    }
    const rest = this.#bytes.slice(whole, Math.min(this.#at, this.#bytes.length));
    const position = this.#block * BLOCK_BYTES;
    this.#block += whole / BLOCK_BYTES;
    this.#bytes = new Uint8Array(CHUNK_BLOCKS * BLOCK_BYTES);
    this.#bytes.set(rest);
    this.#view = new DataView(this.#bytes.buffer);
    this.#at -= whole;
    await this.#file.write(position, [bytes]);
  }

  /** Writes the rest. @returns the number of the block after the last one. */
  async end(): Promise<number> {
    this.endBlock();
    if (this.#at > this.#bytes.length) this.#grow();
    await this.write();
    return this.#block;
  }

  #grow(): void {
    const grown = new Uint8Array(this.#bytes.length * 2);
    grown.set(this.#bytes);
    this.#bytes = grown;
    this.#view = new DataView(grown.buffer);
  }
}

/** Stores the checksum of a block in it, and returns the checksum. */
function seal(block: Uint8Array): number {
  const checksum = crc32c(block.subarray(CRC_BYTES));
  viewOf(block).setUint32(0, checksum, true);
  return checksum;
}

function damagedBlock(path: string, block: number): StorageError {
  const position = block * BLOCK_BYTES;
  return new StorageError('CORRUPT', 'a block of a stream index file is damaged', { file: path, position });
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Reads blocks, and concatenates their contents. @throws StorageError CORRUPT */
async function readBlocks(source: Source, first: number, count: number): Promise<Uint8Array> {
  const { file, path, checksums } = source;
  if (source.isClosed) throw damagedBlock(path, first);
  const bytes = new Uint8Array(count * BLOCK_BYTES);
  const read = await file.read(first * BLOCK_BYTES, bytes).catch((error: unknown) => {
    throw isUnreadable(error) ? damagedBlock(path, first) : error;
  });
  const body = new Uint8Array(count * (BLOCK_BYTES - CRC_BYTES));
  for (let block = 0; block < count; block += 1) {
    const start = block * BLOCK_BYTES;
    const content = bytes.subarray(start + CRC_BYTES, start + BLOCK_BYTES);
    const expected = checksums?.[first + block] ?? viewOf(bytes).getUint32(start, true);
    if (read < start + BLOCK_BYTES || crc32c(content) !== expected) throw damagedBlock(path, first + block);
    body.set(content, block * (BLOCK_BYTES - CRC_BYTES));
  }
  return body;
}

/** Reads `count` words, starting at the first word of a block. */
async function readWords(source: Source, block: number, count: number): Promise<Uint32Array> {
  const words = new Uint32Array(count);
  for (let first = 0; first < count; first += CHUNK_BLOCKS * WORDS_PER_BLOCK) {
    const blocks = Math.min(CHUNK_BLOCKS, Math.ceil((count - first) / WORDS_PER_BLOCK));
    const view = viewOf(await readBlocks(source, block + first / WORDS_PER_BLOCK, blocks));
    const last = Math.min(count, first + blocks * WORDS_PER_BLOCK);
    for (let at = first; at < last; at += 1) words[at] = view.getUint32((at - first) * 4, true);
  }
  return words;
}
