/**
 * Checksums of what goes to several peers: a batch leaves in a frame for each follower, and every frame has a checksum
 * of its own over all of it. A large chunk is read once; each frame then combines its checksum with that of the bytes
 * before it. To read a megabyte takes 0.1 to 0.5 ms of the leader's only thread, to combine takes a microsecond.
 *
 * Chunks are frozen once they are sent (CoalescingWriter.push), so a sum stays true. One that did not would make a
 * frame that its receiver refuses.
 */
import { type Crc32c, crc32cJoin } from '../../protocol/index.ts';

/** Below this, reading is cheaper than keeping a checksum and combining it. */
const SHARED_BYTES_MIN = 16 * 1024;

/** A Crc32c with the same results that reads a large chunk once, as long as the chunk is referenced. */
export function sharedCrc32c(crc32c: Crc32c): Crc32c {
  const sums = new WeakMap<Uint8Array, number>();
  return (bytes, seed = 0) => {
    if (bytes.byteLength < SHARED_BYTES_MIN) return crc32c(bytes, seed);
    let sum = sums.get(bytes);
    if (sum === undefined) {
      sum = crc32c(bytes);
      sums.set(bytes, sum);
    }
    return crc32cJoin(seed, sum, bytes.byteLength);
  };
}
