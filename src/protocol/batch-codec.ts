/** The codec in the header of a batch. The client uses this file, so it imports no decoder. It needs Node.js. */
import { ATTRIBUTES_AT, COMPRESSION_MASK, CRC_AT, LENGTH_AT, LENGTH_EXCLUDES } from './batch-layout.ts';
import type { Crc32c } from './crc32c.ts';
import { BATCH_OVERHEAD_BYTES } from './record-batch.ts';

const CODEC_AT = ATTRIBUTES_AT + 1;

/** Returns 0 for a plain batch, and for no bytes. */
export function codecIn(batch: Uint8Array): number {
  return (batch[CODEC_AT] ?? 0) & COMPRESSION_MASK;
}

/** Returns a batch with the header of `other`, and with `records`, which are encoded with `codec`. */
export function withRecords(other: Uint8Array, codec: number, records: Uint8Array, crc32c: Crc32c): Buffer {
  const batch = Buffer.concat([other.subarray(0, BATCH_OVERHEAD_BYTES), records]);
  setCodec(batch, codec);
  batch.writeUInt32BE(crc32c(batch.subarray(ATTRIBUTES_AT)), CRC_AT);
  return batch;
}

/** Sets the codec and the length of a batch. */
export function setCodec(batch: Buffer, codec: number): void {
  batch[CODEC_AT] = (batch[CODEC_AT]! & ~COMPRESSION_MASK) | codec;
  batch.writeInt32BE(batch.length - LENGTH_EXCLUDES, LENGTH_AT);
}
