import { crc32c } from '../../../../storage/index.ts';

/** Returns an index file without the header fields that came after 0.3.0. A damaged header stays as it is. */
export function asLegacyFile(bytes: Uint8Array): Uint8Array {
  const legacy = Buffer.from(bytes);
  const header = legacy.subarray(0, 4_096);
  if (header.readUInt32LE(0) !== crc32c(header.subarray(4))) return bytes;
  header.fill(0, 80);
  header.writeUInt32LE(crc32c(header.subarray(4)));
  return legacy;
}
