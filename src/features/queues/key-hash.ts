/** The hash by which the state of a queue identifies a key. It has 53 bits, so that JSON and varints can carry it. */
import { hashKey, type KeyHash } from '../../partition/index.ts';

/** The secret is fixed, because all replicas must compute the same hashes. */
const SECRET = [0x6b657973, 0x74616b65] as const;
const HIGH_BITS = (1 << 21) - 1;
const HASH: KeyHash = { a: 0, b: 0 };

/** @returns 0 for a record without a key. */
export function keyHashOf(key: Uint8Array | undefined): number {
  if (key === undefined) return 0;
  hashKey(SECRET, key, HASH);
  return (HASH.b & HIGH_BITS) * 2 ** 32 + (HASH.a >>> 0);
}
