/**
 * The block: what one flush writes to the journal. Pure encoding and decoding, little-endian.
 *
 *   block    0  u32  CRC-32C over the rest of the block, with the seed of its file
 *            4  u32  magic
 *            8  u32  position of this block in the file: a block that was copied elsewhere is refused
 *           12  u32  bytes of the records that follow
 *   record   0  u32  group id
 *            4  u32  bytes of the entries that follow, as a segment stores them
 *            8  u64  id of the log's active segment
 *           16  u64  commit hint
 *
 * The version of the identity, which lists the files, covers this format.
 */
import { crc32c } from '../disk/checksum.ts';
import { totalBytes } from '../disk/disk.ts';
import { FieldReader, putU64 } from '../disk/fields.ts';
import { decodeEntries } from '../log/format.ts';
import type { ByteCount, GroupId, LogEntry, LogIndex } from '../types.ts';

const BLOCK_HEADER_BYTES = 16;
const RECORD_HEADER_BYTES = 24;
const MAGIC = Uint8Array.of(0x4c, 0x44, 0x4a, 0xf1);
const MAGIC_AT = 4;
const SLAB_BYTES: ByteCount = 64 * 1024;
/** The most bytes of entries in one record. Larger appends are not worth writing twice. */
export const RECORD_BYTES_MAX: ByteCount = 16 * 1024;

/** Adjacent entries of one log. */
export interface JournalRecord {
  readonly groupId: GroupId;
  readonly segmentId: number;
  readonly commitHint: LogIndex;
  readonly entries: readonly LogEntry[];
}

export interface JournalBlock {
  readonly position: ByteCount;
  readonly bytes: Uint8Array;
  readonly records: readonly JournalRecord[];
}

/** Collects the records of the next block. Its memory is never overwritten. */
export class RecordBuffer {
  #slab = new Uint8Array(0);
  #view = new DataView(this.#slab.buffer);
  #start = 0;
  #end = 0;
  #chunks: Uint8Array[] = [];
  #bytes: ByteCount = 0;

  get bytes(): ByteCount {
    return this.#bytes;
  }

  /**
   * Encodes a record with `bytes` of entries.
   * @returns the entries as views of this buffer. Queuing the originals would retain whole network frames.
   */
  add({ groupId, segmentId, commitHint, entries }: JournalRecord, bytes: ByteCount): LogEntry[] {
    if (this.#end + RECORD_HEADER_BYTES + bytes > this.#slab.length) this.#nextSlab();
    this.#view.setUint32(this.#end, groupId, true);
    this.#view.setUint32(this.#end + 4, bytes, true);
    putU64(this.#view, this.#end + 8, segmentId);
    putU64(this.#view, this.#end + 16, commitHint);
    this.#end += RECORD_HEADER_BYTES;
    this.#bytes += RECORD_HEADER_BYTES + bytes;
    return entries.map(({ header, headerBytes, payload }) => ({
      header,
      headerBytes: this.#copy(headerBytes),
      payload: this.#copy(payload),
    }));
  }

  /** Removes and returns the encoded records. */
  take(): Uint8Array[] {
    this.#endChunk();
    const chunks = this.#chunks;
    this.#chunks = [];
    this.#bytes = 0;
    return chunks;
  }

  #copy(bytes: Uint8Array): Uint8Array {
    const at = this.#end;
    this.#slab.set(bytes, at);
    this.#end += bytes.length;
    return this.#slab.subarray(at, this.#end);
  }

  #endChunk(): void {
    if (this.#end > this.#start) this.#chunks.push(this.#slab.subarray(this.#start, this.#end));
    this.#start = this.#end;
  }

  #nextSlab(): void {
    this.#endChunk();
    this.#slab = new Uint8Array(SLAB_BYTES);
    this.#view = new DataView(this.#slab.buffer);
    this.#start = 0;
    this.#end = 0;
  }
}

export function encodeBlock(records: readonly Uint8Array[], position: ByteCount, seed: number): Uint8Array[] {
  // The buffer comes from Node's pool. All of it is overwritten.
  const header = Buffer.allocUnsafe(BLOCK_HEADER_BYTES);
  header.set(MAGIC, MAGIC_AT);
  header.writeUInt32LE(position, 8);
  header.writeUInt32LE(totalBytes(records), 12);
  let sum = crc32c(header.subarray(MAGIC_AT, BLOCK_HEADER_BYTES), seed);
  for (const chunk of records) sum = crc32c(chunk, sum);
  header.writeUInt32LE(sum, 0);
  return [header, ...records];
}

/** The intact blocks of a file, including those after bad bytes. */
export function decodeBlocks(content: Uint8Array, seed: number): JournalBlock[] {
  const file = Buffer.from(content.buffer, content.byteOffset, content.length);
  const blocks: JournalBlock[] = [];
  for (let at = file.indexOf(MAGIC, MAGIC_AT); at >= 0;) {
    const block = blockAt(file, at - MAGIC_AT, seed);
    if (block !== undefined) blocks.push(block);
    at = file.indexOf(MAGIC, at + (block?.bytes.length ?? 1));
  }
  return blocks;
}

function blockAt(file: Buffer, position: ByteCount, seed: number): JournalBlock | undefined {
  if (position + BLOCK_HEADER_BYTES > file.length || file.readUInt32LE(position + 8) !== position) return undefined;
  const length = BLOCK_HEADER_BYTES + file.readUInt32LE(position + 12);
  if (position + length > file.length) return undefined;
  const bytes = new Uint8Array(file.buffer, file.byteOffset + position, length);
  if (crc32c(bytes.subarray(MAGIC_AT), seed) !== file.readUInt32LE(position)) return undefined;
  const records: JournalRecord[] = [];
  for (const fields = new FieldReader(bytes.subarray(BLOCK_HEADER_BYTES)); fields.left > 0;) {
    const [groupId, size, segmentId, commitHint] = [fields.u32(), fields.u32(), fields.u64(), fields.u64()];
    records.push({ groupId, segmentId, commitHint, entries: decodeEntries(fields.bytes(size), undefined) });
  }
  return { position, bytes, records };
}
