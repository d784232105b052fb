/**
 * The plain and the compressed form of a batch. Their headers are equal except for length, checksum and codec, so each
 * header follows from the other. This file needs Node.js, so index.ts leaves it out.
 */
import { codecIn, setCodec, withRecords } from './batch-codec.ts';
import { ATTRIBUTES_AT, CRC_AT, LENGTH_AT, LENGTH_EXCLUDES } from './batch-layout.ts';
import { type Crc32c, crc32cJoin } from './crc32c.ts';
import { decompress } from './decompress.ts';
import { BATCH_OVERHEAD_BYTES, verifyBatch } from './record-batch.ts';

export { codecIn, withRecords };

/** A batch that arrived compressed. The node may still change the header of `plain`. */
export interface Arrival {
  readonly plain: Uint8Array;
  readonly compressed: Uint8Array;
  /** The checksum of the records as they were expanded. */
  readonly recordsCrc: number;
  /** The decoder of every consumer can read `compressed`, and finds the same records. */
  readonly isPortable: boolean;
}

/** An arrival whose records are still in the memory of the decoder, where they are valid until the next expansion. */
export interface Expansion extends Omit<Arrival, 'plain'> {
  /** The header of the plain batch. */
  readonly head: Buffer;
  readonly records: Uint8Array;
}

/** Verifies and expands the batch of a producer. @throws LogError CRC, or as decompress() */
export function arrivalOf(compressed: Uint8Array, bytesMax: number, crc32c: Crc32c): Arrival {
  return withCopiedRecords(expansionOf(compressed, bytesMax, crc32c));
}

/** Like arrivalOf(), without a copy of the records. Nothing may await or expand before their last use. */
export function expansionOf(compressed: Uint8Array, bytesMax: number, crc32c: Crc32c): Expansion {
  verifyBatch(compressed, crc32c);
  let isPortable = true;
  const records = decompress(codecIn(compressed), bufferOf(compressed).subarray(BATCH_OVERHEAD_BYTES), bytesMax, () => {
    isPortable = false;
  });
  const recordsCrc = crc32c(records);
  const head = Buffer.from(compressed.subarray(0, BATCH_OVERHEAD_BYTES));
  setCodec(head, 0);
  head.writeInt32BE(BATCH_OVERHEAD_BYTES + records.length - LENGTH_EXCLUDES, LENGTH_AT);
  head.writeUInt32BE(joinedWithHeader(head, recordsCrc, crc32c), CRC_AT);
  return { head, records, compressed, recordsCrc, isPortable };
}

export function withCopiedRecords({ head, records, compressed, recordsCrc, isPortable }: Expansion): Arrival {
  return { plain: Buffer.concat([head, records]), compressed, recordsCrc, isPortable };
}

/** The size that the header of a batch states. */
export function claimedBytesOf(batch: Uint8Array): number {
  const at = LENGTH_AT;
  return ((batch[at]! << 24) | (batch[at + 1]! << 16) | (batch[at + 2]! << 8) | batch[at + 3]!) + LENGTH_EXCLUDES;
}

/** The caller has verified `compressed`. @throws LogError as decompress() */
export function expanded(compressed: Uint8Array, bytesMax: number, crc32c: Crc32c): Buffer {
  const body = bufferOf(compressed).subarray(BATCH_OVERHEAD_BYTES);
  return withRecords(compressed, 0, decompress(codecIn(compressed), body, bytesMax), crc32c);
}

/** Copies `compressed` with the header of its plain form. The producer's checksum is adjusted, and never recomputed. */
export function withHeaderOf(plain: Uint8Array, compressed: Uint8Array, crc32c: Crc32c): Uint8Array {
  const batch = bufferOf(new Uint8Array(compressed));
  batch.set(plain.subarray(0, BATCH_OVERHEAD_BYTES));
  setCodec(batch, codecIn(compressed));
  batch.writeUInt32BE(joinedWithHeader(batch, recordsCrcOf(compressed, crc32c), crc32c), CRC_AT);
  return batch;
}

/** Derives the checksum of the records from the header. A CRC is linear, so joining the header again removes it. */
export function recordsCrcOf(batch: Uint8Array, crc32c: Crc32c): number {
  return joinedWithHeader(batch, bufferOf(batch).readUInt32BE(CRC_AT), crc32c);
}

function joinedWithHeader(batch: Uint8Array, crc: number, crc32c: Crc32c): number {
  const headerCrc = crc32c(batch.subarray(ATTRIBUTES_AT, BATCH_OVERHEAD_BYTES));
  return crc32cJoin(headerCrc, crc, claimedBytesOf(batch) - BATCH_OVERHEAD_BYTES);
}

export function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
