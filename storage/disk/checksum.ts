/** CRC-32C (Castagnoli, reflected, as in iSCSI and Kafka). Very large inputs are folded first. */
import zlib from 'node:zlib';
import { FOLDED_BYTES_MIN, foldingCrc } from './fold-checksum.ts';

type Crc = (bytes: Uint8Array, seed?: number) => number;

/** The types of Node.js lack this function. */
const native = (zlib as typeof zlib & { readonly crc32c: Crc }).crc32c;

/** Bun, Deno and Node.js before 26.14 can import storage, but lack its checksum. */
export const HAS_CRC32C: boolean = native !== undefined;

function loadFolding(unfolded: Crc): Crc {
  // Folding was measured only on x64, with an AMD EPYC. The native checksum may be faster elsewhere.
  if (process.arch !== 'x64') return unfolded;
  try {
    const folding = foldingCrc(unfolded);
    const check = Uint8Array.from({ length: FOLDED_BYTES_MIN + 1 }, (_, at) => at % 251);
    return folding(check, 7) === unfolded(check, 7) ? folding : unfolded;
  } catch {
    // `--jitless` has no WebAssembly, and `ulimit -v` leaves no room for the addresses that a memory reserves.
    return unfolded;
  }
}

/** The checksum of large inputs. It is loaded for the first such input, so that it does not slow the start. */
let ofLarge: Crc | undefined;

/** CRC-32C of `bytes`, unsigned. `seed` is the checksum of the preceding bytes: crc(b, crc(a)) is crc(a ++ b). */
export function crc32c(bytes: Uint8Array, seed = 0): number {
  if (bytes.length < FOLDED_BYTES_MIN) return native(bytes, seed);
  ofLarge ??= loadFolding(native);
  return ofLarge(bytes, seed);
}
