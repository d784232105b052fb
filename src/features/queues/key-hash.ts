/** What the state of a queue has for the key of a record: a number that JSON and varints carry, of 53 bits. */
import { hashKey, type KeyHash } from '../../partition/index.ts';

/** Replicas compare shares, so all of them hash alike. */
const SECRET = [0x6b657973, 0x74616b65] as const;
const HIGH_BITS = (1 << 21) - 1;
const HASH: KeyHash = { a: 0, b: 0 };

/** 0: there is no key. */
export function keyHashOf(key: Uint8Array | undefined): number {
  if (key === undefined) return 0;
  hashKey(SECRET, key, HASH);
  return (HASH.b & HIGH_BITS) * 2 ** 32 + (HASH.a >>> 0);
}
