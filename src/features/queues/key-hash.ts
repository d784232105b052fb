/** The hashes by which the state of the queues identifies keys and names. */
import { hashKey, type KeyHash } from '../../partition/index.ts';
import type { NameHash } from './machine/index.ts';

/** The secret is fixed, because all replicas must compute the same hashes. */
const SECRET = [0x6b657973, 0x74616b65] as const;
const HIGH_BITS = (1 << 21) - 1;
const HASH: KeyHash = { a: 0, b: 0 };

/** The hash has 53 bits, so that JSON and varints can carry it. @returns 0 for a record without a key. */
export function keyHashOf(key: Uint8Array | undefined): number {
  if (key === undefined) return 0;
  hashKey(SECRET, key, HASH);
  return (HASH.b & HIGH_BITS) * 2 ** 32 + (HASH.a >>> 0);
}

/** Two keyed 64-bit hashes. Without the secret, nobody can choose a name that collides with another. */
export function nameHashOf(secret: NameHash, key: Uint8Array | undefined, name: string | Uint8Array): NameHash {
  const keyBytes = key?.length ?? 0;
  const bytes = Buffer.allocUnsafe(4 + keyBytes + Buffer.byteLength(name));
  bytes.writeUInt32BE(key === undefined ? 0 : keyBytes + 1);
  if (key !== undefined) bytes.set(key, 4);
  if (typeof name === 'string') bytes.write(name, 4 + keyBytes);
  else bytes.set(name, 4 + keyBytes);
  hashKey([secret[0], secret[1]], bytes, HASH);
  const { a, b } = HASH;
  hashKey([secret[2], secret[3]], bytes, HASH);
  return [a >>> 0, b >>> 0, HASH.a >>> 0, HASH.b >>> 0];
}
