/**
 * Identifies streams by a hash of their key: HalfSipHash-2-4 with 64 bits. A secret keys it, so that no client can
 * craft keys with the same hash. Among a million streams any two have the same one with a chance of 1 in 40 million;
 * they would share their version, but never their records.
 */

/** The key of the hash function: two words that are never sent anywhere. */
export type HashSecret = readonly [number, number];

/** The two words of a hash. They are never both zero. */
export interface KeyHash {
  a: number;
  b: number;
}

/** Rounds after the last word: four for each half of the hash. */
const FINAL_ROUNDS = 8;

/** Hashes a key into `into`. @param start The position of the key, if it is only a part of `bytes`. */
export function hashKey(
  [k0, k1]: HashSecret,
  bytes: Uint8Array,
  into: KeyHash,
  start = 0,
  length: number = bytes.length,
): void {
  // This runs for each record. With local variables and one copy of the round, it is twice as fast as with functions.
  let v0 = k0;
  let v1 = k1 ^ 0xee;
  let v2 = 0x6c796765 ^ k0;
  let v3 = 0x74656462 ^ k1;
  let at = start;
  const end = start + length;
  const whole = end - 3;
  let word = 0;
  for (let left = 2 * ((length >>> 2) + 1) + FINAL_ROUNDS; left > 0; left -= 1) {
    const isWord = left > FINAL_ROUNDS;
    if (isWord && (left & 1) === 0) {
      if (at < whole) {
        word = bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);
        at += 4;
      } else {
        word = length << 24;
        for (let shift = 0; at < end; shift += 8) word |= bytes[at++]! << shift;
      }
      v3 ^= word;
    } else if (left === FINAL_ROUNDS) {
      v2 ^= 0xee;
    } else if (left === FINAL_ROUNDS / 2) {
      into.a = v1 ^ v3;
      v1 ^= 0xdd;
    }
    v0 = (v0 + v1) | 0;
    v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0;
    v0 = (v0 << 16) | (v0 >>> 16);
    v2 = (v2 + v3) | 0;
    v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2;
    v0 = (v0 + v3) | 0;
    v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0;
    v2 = (v2 + v1) | 0;
    v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2;
    v2 = (v2 << 16) | (v2 >>> 16);
    if (isWord && (left & 1) === 1) v0 ^= word;
  }
  into.b = v1 ^ v3;
  if (into.a === 0 && into.b === 0) into.b = 1;
}
