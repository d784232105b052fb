/**
 * The format of a packed segment: the bytes of a sealed segment in compressed blocks. Pure encoding and decoding.
 *
 *   header, padded with zeros to 4096 bytes: envelope 'LDSEGMT ' of version 2, body:
 *     the fields of version 1 (segment-header.ts)
 *     u8    codec, 1: folded (fold.ts), then Brotli
 *     u32   block size, 65,536
 *     u64   data end of the plain segment, where its footer begins
 *     u64   size of the plain segment
 *     u64   position of the block table
 *   blocks, each:
 *      0  u32  CRC-32C of the rest of the block, seeded with disk UUID, segment id and block number
 *      4  u32  stored bytes of the block, including these 17
 *      8  u32  CRC-32C of the plain bytes
 *     12  u32  offset of the first header in the plain bytes, where folding begins
 *     16  u8   0: the plain bytes follow; 1: the codec's output follows
 *   block table: envelope 'LDBLOCK ', body: u32 stored bytes of each block
 *   trailer: the first 512 bytes of the file again
 *
 * The blocks cover the plain segment from byte 4096 on. The last block of entries takes up the remainder, so it has
 * between a half and one and a half times the block size: a block with only an empty frame could be damaged without any
 * entry to repair it from. The footer begins a new block.
 *
 * Table and trailer are derived: the blocks can be walked, and either copy of the header is enough.
 */
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib';
import { crc32c } from '../disk/checksum.ts';
import { decodeEnvelope, ENVELOPE_BYTES, type EnvelopeKind, encodeEnvelope, versionOf } from '../disk/envelope.ts';
import { isStorageError } from '../disk/errors.ts';
import { FieldReader, FieldWriter, isMalformed } from '../disk/fields.ts';
import type { ByteCount } from '../types.ts';
import { type BlockContext, fold, unfold } from './fold.ts';
import {
  PACKED_HEADER_KIND,
  readHeaderFields,
  SEGMENT_HEADER_BYTES,
  type SegmentHeader,
  writeHeaderFields,
} from './segment-header.ts';

/** The block size equals the distance between marks of the sparse index, so that a lookup unpacks two blocks. */
export const BLOCK_BYTES: ByteCount = 64 * 1024;
/** The last block of entries takes up the remainder. */
export const BLOCK_BYTES_MAX: ByteCount = 1.5 * BLOCK_BYTES;
export const BLOCK_HEADER_BYTES: ByteCount = 17;
const STORED_BLOCK_BYTES_MAX: ByteCount = BLOCK_HEADER_BYTES + BLOCK_BYTES_MAX;
export const TRAILER_BYTES: ByteCount = 512;
/** Blocks that are packed or unpacked in one event-loop tick. The codec is synchronous, since flushes need the
 *  thread pool. */
export const BLOCKS_PER_TICK = 4;
/** These limits bound what a reader allocates for the table and the footer. A node's segments have at most 1 GiB. */
export const DATA_END_MAX: ByteCount = 16 * 1024 ** 3;
const FOOTER_BYTES_MAX: ByteCount = 32 * 1024 ** 2;

const [UNCOMPRESSED, FOLDED_BROTLI] = [0, 1];
const BROTLI_QUALITY = 2;
const TABLE_KIND: EnvelopeKind = { magic: 'LDBLOCK ', version: 1, bodyBytesMax: 2 * 1024 ** 2 };

/** The sizes of a plain segment, from which its blocks follow. */
export interface PlainSizes {
  readonly dataEnd: ByteCount;
  readonly plainBytes: ByteCount;
}

export interface PackedHeader extends SegmentHeader, PlainSizes {
  readonly tablePosition: ByteCount;
}

function dataBlockCount({ dataEnd }: PlainSizes): number {
  return Math.max(1, Math.round((dataEnd - SEGMENT_HEADER_BYTES) / BLOCK_BYTES));
}

export function blockCount(sizes: PlainSizes): number {
  return dataBlockCount(sizes) + Math.ceil((sizes.plainBytes - sizes.dataEnd) / BLOCK_BYTES);
}

/** Position of a block in the plain segment. For the block count, the end of the segment. */
export function blockStart(sizes: PlainSizes, block: number): ByteCount {
  const inFooter = block - dataBlockCount(sizes);
  if (inFooter < 0) return SEGMENT_HEADER_BYTES + block * BLOCK_BYTES;
  return Math.min(sizes.plainBytes, sizes.dataEnd + inFooter * BLOCK_BYTES);
}

/** The block that contains a position of the plain segment. */
export function blockAt(sizes: PlainSizes, position: ByteCount): number {
  const dataBlocks = dataBlockCount(sizes);
  if (position >= sizes.dataEnd) return dataBlocks + Math.floor((position - sizes.dataEnd) / BLOCK_BYTES);
  return Math.min(dataBlocks - 1, Math.floor((position - SEGMENT_HEADER_BYTES) / BLOCK_BYTES));
}

export function tableBytes(sizes: PlainSizes): ByteCount {
  return ENVELOPE_BYTES + 4 * blockCount(sizes);
}

export function packedFileBytes(header: PackedHeader): ByteCount {
  return header.tablePosition + tableBytes(header) + TRAILER_BYTES;
}

/** The first page of a packed file. */
export function encodePackedHeader(header: PackedHeader): Uint8Array {
  const body = writeHeaderFields(new FieldWriter(), header).u8(FOLDED_BROTLI).u32(BLOCK_BYTES);
  body.u64(header.dataEnd).u64(header.plainBytes).u64(header.tablePosition);
  const page = new Uint8Array(SEGMENT_HEADER_BYTES);
  page.set(encodeEnvelope(PACKED_HEADER_KIND, body.finish()));
  return page;
}

/** Undefined when the bytes are damaged, of another version, or describe a layout that this build does not know. */
export function decodePackedHeader(bytes: Uint8Array, file: string): PackedHeader | undefined {
  try {
    const isPacked = versionOf(bytes) === PACKED_HEADER_KIND.version;
    const body = isPacked ? decodeEnvelope(PACKED_HEADER_KIND, bytes, file) : undefined;
    if (body === undefined) return undefined;
    const fields = new FieldReader(body);
    const plain = readHeaderFields(fields, file);
    if (fields.u8() !== FOLDED_BROTLI || fields.u32() !== BLOCK_BYTES) return undefined;
    const header = { ...plain, dataEnd: fields.u64(), plainBytes: fields.u64(), tablePosition: fields.u64() };
    return fields.left === 0 && isPlausible(header) ? header : undefined;
  } catch (error) {
    if (isMalformed(error) || isStorageError(error, 'UNSUPPORTED')) return undefined;
    throw error;
  }
}

function isPlausible(header: PackedHeader): boolean {
  const { dataEnd, plainBytes, tablePosition } = header;
  if (dataEnd <= SEGMENT_HEADER_BYTES || dataEnd > DATA_END_MAX) return false;
  if (plainBytes < dataEnd || plainBytes - dataEnd > FOOTER_BYTES_MAX) return false;
  return tablePosition >= SEGMENT_HEADER_BYTES && tablePosition <= plainBytes + blockCount(header) * BLOCK_HEADER_BYTES;
}

/** @param scratch Memory for the folded bytes, at least as large as `plain`. The result does not refer to it. */
export function encodeBlock(plain: Uint8Array, block: number, context: BlockContext, scratch: Uint8Array): Uint8Array {
  const compressed = brotliCompressSync(fold(plain, context, scratch), {
    params: { [constants.BROTLI_PARAM_QUALITY]: BROTLI_QUALITY, [constants.BROTLI_PARAM_SIZE_HINT]: plain.length },
  });
  const isSmaller = compressed.length < plain.length;
  const body = isSmaller ? compressed : plain;
  const stored = new Uint8Array(BLOCK_HEADER_BYTES + body.length);
  const view = new DataView(stored.buffer);
  view.setUint32(4, stored.length, true);
  view.setUint32(8, crc32c(plain), true);
  view.setUint32(12, context.firstHeader, true);
  view.setUint8(16, isSmaller ? FOLDED_BROTLI : UNCOMPRESSED);
  stored.set(body, BLOCK_HEADER_BYTES);
  view.setUint32(0, blockChecksum(stored, block, context.seed), true);
  return stored;
}

/** The plain bytes of a block, in memory of their own; undefined when it fails a check. */
export function decodeBlock(
  stored: Uint8Array,
  block: number,
  sizes: PlainSizes,
  seed: number,
): Uint8Array | undefined {
  if (stored.length < BLOCK_HEADER_BYTES) return undefined;
  const view = new DataView(stored.buffer, stored.byteOffset, stored.length);
  if (view.getUint32(0, true) !== blockChecksum(stored, block, seed)) return undefined;
  const position = blockStart(sizes, block);
  const plainBytes = blockStart(sizes, block + 1) - position;
  const body = stored.subarray(BLOCK_HEADER_BYTES);
  let plain: Uint8Array | undefined;
  if (stored[16] === UNCOMPRESSED) plain = new Uint8Array(body);
  if (stored[16] === FOLDED_BROTLI) plain = decompress(body, plainBytes);
  if (plain?.length !== plainBytes) return undefined;
  if (stored[16] === FOLDED_BROTLI) unfold(plain, { position, firstHeader: view.getUint32(12, true), seed });
  // Unfolding recomputes the checksums of entries, so they cannot vouch for the block. This one does.
  return crc32c(plain) === view.getUint32(8, true) ? plain : undefined;
}

/** Undefined when the input is malformed, or expands to more than `bytesMax`. */
function decompress(compressed: Uint8Array, bytesMax: ByteCount): Uint8Array | undefined {
  // One chunk that does not fill up saves a copy and a second allocation.
  const chunkSize = Math.max(constants.Z_MIN_CHUNK, bytesMax + 1);
  try {
    return brotliDecompressSync(compressed, { maxOutputLength: bytesMax, chunkSize });
  } catch (error) {
    // Running out of memory says nothing about the bytes.
    const { code } = error as { readonly code?: unknown };
    if (typeof code !== 'string' || code.includes('ALLOC') || code.includes('INITIALIZATION')) throw error;
    return undefined;
  }
}

function blockChecksum(stored: Uint8Array, block: number, seed: number): number {
  return crc32c(stored.subarray(4), (seed + block) >>> 0);
}

/** The size that a block's header states, unchecked. */
export function storedBlockBytes(header: Uint8Array): ByteCount {
  return new DataView(header.buffer, header.byteOffset, header.length).getUint32(4, true);
}

export function encodeTable(storedBytes: readonly ByteCount[]): Uint8Array {
  const body = new FieldWriter();
  for (const bytes of storedBytes) body.u32(bytes);
  return encodeEnvelope(TABLE_KIND, body.finish());
}

/** The position of each block in the packed file, and the end of the last one; undefined when the table is damaged. */
export function decodeTable(bytes: Uint8Array, header: PackedHeader, file: string): ByteCount[] | undefined {
  const body = decodeEnvelope(TABLE_KIND, bytes, file);
  if (body?.length !== 4 * blockCount(header)) return undefined;
  const positions = [SEGMENT_HEADER_BYTES];
  for (const fields = new FieldReader(body); fields.left > 0;) {
    const stored = fields.u32();
    if (!isBlockSize(stored)) return undefined;
    positions.push(positions.at(-1)! + stored);
  }
  return positions.at(-1) === header.tablePosition ? positions : undefined;
}

export function isBlockSize(storedBytes: ByteCount): boolean {
  return storedBytes > BLOCK_HEADER_BYTES && storedBytes <= STORED_BLOCK_BYTES_MAX;
}
