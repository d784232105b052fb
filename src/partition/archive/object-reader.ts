/**
 * Reads the entries of one partition's objects through the node's downloads. No method waits: each starts what is
 * missing, and returns a Pending until that has arrived.
 *
 * A seek requests the object's index, and then the blocks of one page. A reader that continues where a page has ended
 * gets whole ranges, which are requested ahead of it. Blocks are kept decoded, and are found without their index. So a
 * reader whose index was displaced during its wait still gets its page.
 */
import {
  type ArchivedObject,
  type Block,
  type Coder,
  damaged,
  entriesIn,
  nameOf,
  type ObjectIndex,
  type ObjectOwner,
  readBlocks,
  readIndex,
} from '../../../storage/archive/index.ts';
import { entryBytes, type LogEntry, type Offset } from '../../../storage/index.ts';
import type { Store } from '../../base/store.ts';
import {
  type ByteRange,
  type Downloads,
  hasValue,
  type Outcome,
  type Part,
  type PartsRequest,
  type Pending,
  pendingOf,
} from './downloads.ts';

const RANGES_AHEAD = 4;
/** The positions of an object's blocks are their offsets, and its index lies before them. */
const INDEX: ByteRange = { from: -1, to: 0 };
/** The memory of a decoded index for each of its stored bytes, and of a decoded entry beyond its bytes. */
const INDEX_MEMORY_FACTOR = 5;
const ENTRY_MEMORY_BYTES = 400;
/** The size of an entry's header. */
const ENTRY_BYTES_MIN = 96;

interface DecodedBlock {
  readonly entries: readonly LogEntry[];
  readonly entryBytes: number;
}

type BlockPart = Part<DecodedBlock>;

export class ObjectReader {
  readonly #downloads: Downloads;
  readonly #owner: ObjectOwner;
  readonly #objectWith: (offset: Offset) => ArchivedObject | undefined;

  /** @param objectWith Returns the object with an offset, unless the log has that offset. */
  constructor(downloads: Downloads, owner: ObjectOwner, objectWith: (offset: Offset) => ArchivedObject | undefined) {
    this.#downloads = downloads;
    this.#owner = owner;
    this.#objectWith = objectWith;
  }

  /** @throws StorageError CORRUPT */
  index(object: ArchivedObject): ObjectIndex | Pending {
    this.#downloads.expire();
    return this.#take(this.#indexPart(object));
  }

  /** Returns undefined if read() would return entries, or throw. */
  load(object: ArchivedObject, offset: Offset, bytesMax: number): Pending | undefined {
    return pendingOf(this.#awaitedPart(object, offset, bytesMax));
  }

  /** Like Log.readFrom(). @throws StorageError CORRUPT */
  read(object: ArchivedObject, offset: Offset, bytesMax: number): LogEntry[] | Pending {
    const first = this.#awaitedPart(object, offset, bytesMax);
    if (!hasValue(first)) return this.#take(first) as Pending;
    const name = nameOf(this.#owner, object);
    const entries: LogEntry[] = [];
    const used: BlockPart[] = [];
    let [part, bytes] = [first as BlockPart | undefined, 0];
    for (; hasValue(part) && (bytes < bytesMax || used.length === 0); part = this.#downloads.find(name, part.to)) {
      used.push(part);
      for (const entry of part.outcome.value.entries) {
        if (entry.header.baseOffset + entry.header.recordCount <= offset) continue;
        bytes += entryBytes(entry);
        if (entries.length > 0 && bytes > bytesMax) break;
        entries.push(entry);
      }
    }
    // A read of one entry only looks something up.
    for (const each of used) each.isPaged ||= bytesMax > 1;
    this.#downloads.release(...used);
    return entries;
  }

  /** The block with an offset. @throws StorageError CORRUPT */
  block(object: ArchivedObject, offset: Offset): DecodedBlock | Pending {
    return this.#take(this.#firstPart(object, offset, 1) as BlockPart);
  }

  #take<T>(part: Part<T>): T | Pending {
    const { outcome } = part;
    if (outcome === undefined || 'error' in outcome) return pendingOf(part) ?? rethrow(outcome?.error);
    this.#downloads.release(part);
    return outcome.value;
  }

  /**
   * The part that a page waits for, or else its first block. A page does not queue for its later blocks, because its
   * first block could be displaced meanwhile. It ends early instead.
   */
  #awaitedPart(object: ArchivedObject, offset: Offset, bytesMax: number): Part<unknown> {
    const first = this.#firstPart(object, offset, bytesMax);
    if (!hasValue(first) || bytesMax <= 1) return first;
    const [downloads, name] = [this.#downloads, nameOf(this.#owner, object)];
    for (let [next, leftBytes] = [first.to, bytesMax]; leftBytes > 0 && next < object.nextOffset;) {
      const indexPart = downloads.find<ObjectIndex>(name, INDEX.from);
      if (downloads.find(name, next) === undefined && hasValue(indexPart)) {
        this.#requestAhead(this.#blocksFrom(object, indexPart.outcome.value, next, 'ahead', leftBytes));
      }
      const part = downloads.find<DecodedBlock>(name, next);
      if (part?.download.state === 'running') return part;
      if (!hasValue(part)) break;
      [next, leftBytes] = [part.to, leftBytes - part.outcome.value.entryBytes];
    }
    return first;
  }

  /** The block with an offset, or the object's index while that is not at hand. */
  #firstPart(object: ArchivedObject, offset: Offset, bytesMax: number): Part<unknown> {
    const downloads = this.#downloads;
    downloads.expire();
    if (bytesMax > 1 && this.#blockWith(offset - 1)?.isPaged === true) this.#readAhead(offset);
    const name = nameOf(this.#owner, object);
    const known = downloads.find(name, offset);
    if (hasValue(known)) return known;
    const indexPart = known === undefined ? this.#indexPart(object) : downloads.find<ObjectIndex>(name, INDEX.from);
    if (!hasValue(indexPart)) return (known ?? indexPart)!;
    const index = indexPart.outcome.value;
    // A reader may have waited for the index together with another one, which has requested the block meanwhile.
    downloads.release(indexPart);
    return known ?? downloads.request(this.#blocksFrom(object, index, offset, 'page', bytesMax));
  }

  #blockWith(offset: Offset): BlockPart | undefined {
    const object = this.#objectWith(offset);
    return object && this.#downloads.find(nameOf(this.#owner, object), offset);
  }

  /** Requests what is missing of the range with an offset, and of the next ones. */
  #readAhead(from: Offset): void {
    const downloads = this.#downloads;
    for (let [offset, left] = [from, RANGES_AHEAD]; left >= 0; left--) {
      const object = this.#objectWith(offset);
      if (object === undefined) return;
      const name = nameOf(this.#owner, object);
      const indexPart = downloads.find<ObjectIndex>(name, INDEX.from);
      if (indexPart === undefined) this.#requestAhead(this.#indexRequest(object, 'ahead'));
      if (!hasValue(indexPart)) return;
      const index = indexPart.outcome.value;
      const end = index.ranges.find((range) => range.at(-1)!.nextOffset > offset)!.at(-1)!.nextOffset;
      while (offset < end && downloads.find(name, end - 1) === undefined) {
        const known = downloads.find(name, offset);
        if (known !== undefined) offset = known.to;
        else if (!this.#requestAhead(this.#blocksFrom(object, index, offset, 'ahead', Infinity, end))) return;
      }
      offset = end;
    }
  }

  #requestAhead(request: PartsRequest<unknown>): boolean {
    const mayStart = this.#downloads.mayReadAhead(request.bytes);
    if (mayStart) this.#downloads.request(request);
    return mayStart;
  }

  #indexPart(object: ArchivedObject): Part<ObjectIndex> {
    const known = this.#downloads.find<ObjectIndex>(nameOf(this.#owner, object), INDEX.from);
    return known ?? this.#downloads.request(this.#indexRequest(object, 'index'));
  }

  #indexRequest(object: ArchivedObject, priority: 'index' | 'ahead'): PartsRequest<ObjectIndex> {
    const [name, bytes] = [nameOf(this.#owner, object), object.indexBytes * INDEX_MEMORY_FACTOR];
    const run: PartsRequest<ObjectIndex>['run'] = async (store, coder) => [
      { value: await readIndex(store, name, object, coder), bytes },
    ];
    return { object: name, spans: [INDEX], bytes, priority, run };
  }

  /** A request for the block with an offset, and for up to `bytesMax` of missing blocks between it and `end`. */
  #blocksFrom(
    object: ArchivedObject,
    index: ObjectIndex,
    offset: Offset,
    priority: 'page' | 'ahead',
    bytesMax: number,
    end: Offset = object.nextOffset,
  ): PartsRequest<DecodedBlock> {
    const name = nameOf(this.#owner, object);
    const memoryMax = priority === 'page' ? this.#downloads.pageBytesMax : Number.POSITIVE_INFINITY;
    const [blocks, spans] = [[] as Block[], [] as ByteRange[]];
    let [bytes, pageBytes] = [0, 0];
    for (let at = index.blocks.findIndex(({ nextOffset }) => nextOffset > offset); ; at++) {
      const block = index.blocks[at]!;
      const span = { from: index.blocks[at - 1]?.nextOffset ?? object.firstOffset, to: block.nextOffset };
      const memory = block.bytes + decodedBytes(block, span.to - span.from);
      if (blocks.length > 0 && (bytes + memory > memoryMax || this.#downloads.find(name, span.from))) break;
      blocks.push(block);
      spans.push(span);
      bytes += memory;
      if (blocks.length > 1) pageBytes += block.entryBytes;
      if (bytesMax <= 1 || pageBytes >= bytesMax || span.to >= end) break;
    }
    return { object: name, spans, bytes, priority, run: (store, coder) => download(store, name, blocks, coder) };
  }
}

async function download(
  store: Store,
  name: string,
  blocks: readonly Block[],
  coder: Coder | undefined,
): Promise<Outcome<DecodedBlock>[]> {
  const outcomes: Outcome<DecodedBlock>[] = [];
  for (const [at, stored] of (await readBlocks(store, name, blocks, coder)).entries()) {
    const block = blocks[at]!;
    // The entries of a plain block point into its bytes. Without the copy, they would keep the whole range in memory.
    const entries = stored && (await entriesIn(block, new Uint8Array(stored), coder));
    if (entries === undefined) outcomes.push({ error: damaged(store, name, block.position) });
    else
      outcomes.push({ value: { entries, entryBytes: block.entryBytes }, bytes: decodedBytes(block, entries.length) });
  }
  return outcomes;
}

function decodedBytes({ entryBytes: bytes }: Block, entriesMax: number): number {
  return bytes + Math.min(entriesMax, Math.ceil(bytes / ENTRY_BYTES_MIN)) * ENTRY_MEMORY_BYTES;
}

function rethrow(error: unknown): never {
  throw error;
}
