/** CRC-32C (Castagnoli, reflected, as in iSCSI and Kafka). */
import zlib from 'node:zlib';

type Crc = (bytes: Uint8Array, seed?: number) => number;

/**
 * CRC-32C of `bytes`, unsigned. `seed` is the unsigned checksum of the preceding bytes: crc(b, crc(a)) is crc(a ++ b).
 * The types of Node.js lack this function.
 */
export const crc32c: Crc = (zlib as typeof zlib & { readonly crc32c: Crc }).crc32c;

/** Bun, Deno and Node.js before 26.14 can import storage, but lack its checksum. */
export const HAS_CRC32C: boolean = crc32c !== undefined;
