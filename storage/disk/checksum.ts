/**
 * CRC-32C (Castagnoli, reflected, as in iSCSI and Kafka). Uses the optional native module for large inputs, and
 * slicing-by-8 in JavaScript for small ones and where the module is missing. Very large inputs are folded first.
 */
import { createRequire } from 'node:module';
import { FOLDED_BYTES_MIN, foldingCrc } from './fold-checksum.ts';

type Crc = (bytes: Uint8Array, seed: number) => number;

/** Below this size a native call costs more than the loop: a call is slow unless its code is in the cache. */
const NATIVE_BYTES_MIN = 512;

const tables: readonly Int32Array[] = makeTables();

function makeTables(): Int32Array[] {
  const made = Array.from({ length: 8 }, () => new Int32Array(256));
  for (let n = 0; n < 256; n++) {
    let c = n;
    for (let bit = 0; bit < 8; bit++) c = c & 1 ? (c >>> 1) ^ 0x82f63b78 : c >>> 1;
    made[0]![n] = c;
  }
  for (let n = 0; n < 256; n++) {
    for (let k = 1; k < 8; k++) {
      const previous = made[k - 1]![n]!;
      made[k]![n] = (previous >>> 8) ^ made[0]![previous & 0xff]!;
    }
  }
  return made;
}

const [t0, t1, t2, t3, t4, t5, t6, t7] = tables as [
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
];

/** The JavaScript version. Exported for the test that compares both. */
export function crc32cPortable(bytes: Uint8Array, seed = 0): number {
  return crc32cOfRange(bytes, 0, bytes.length, seed);
}

/** The checksum of the bytes [start, end). For a short range, a view costs as much as this loop. */
export function crc32cOfRange(bytes: Uint8Array, start: number, end: number, seed = 0): number {
  let c = ~seed;
  let i = start;
  const wide = end - 7;
  while (i < wide) {
    const low = c ^ (bytes[i]! | (bytes[i + 1]! << 8) | (bytes[i + 2]! << 16) | (bytes[i + 3]! << 24));
    c =
      t7[low & 0xff]! ^
      t6[(low >>> 8) & 0xff]! ^
      t5[(low >>> 16) & 0xff]! ^
      t4[low >>> 24]! ^
      t3[bytes[i + 4]!]! ^
      t2[bytes[i + 5]!]! ^
      t1[bytes[i + 6]!]! ^
      t0[bytes[i + 7]!]!;
    i += 8;
  }
  while (i < end) c = t0[(c ^ bytes[i++]!) & 0xff]! ^ (c >>> 8);
  return ~c >>> 0;
}

function loadNative(): Crc | undefined {
  try {
    const loaded = createRequire(import.meta.url)('@node-rs/crc32') as { crc32c: Crc };
    // A module with wrong results would damage every log, so it is checked first.
    const check = new TextEncoder().encode('123456789');
    const isCorrect = loaded.crc32c(check, 0) === 0xe3069283 && loaded.crc32c(check, 7) === crc32cPortable(check, 7);
    return isCorrect ? loaded.crc32c : undefined;
  } catch {
    // The dependency is optional: platforms without a prebuilt binary use JavaScript.
    return undefined;
  }
}

const native = loadNative();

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
  if (bytes.length >= FOLDED_BYTES_MIN) {
    ofLarge ??= loadFolding(native ?? crc32cPortable);
    return ofLarge(bytes, seed);
  }
  if (native === undefined || bytes.length < NATIVE_BYTES_MIN) return crc32cPortable(bytes, seed);
  return native(bytes, seed);
}

/** The checksum of the bytes from `start` on. */
export function crc32cFrom(bytes: Uint8Array, start: number): number {
  return bytes.length < NATIVE_BYTES_MIN ? crc32cOfRange(bytes, start, bytes.length) : crc32c(bytes.subarray(start));
}
