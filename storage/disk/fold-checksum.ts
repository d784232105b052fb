/**
 * Shortens a large input to about 5 KB with the same CRC-32C, by XOR alone.
 *
 * x^5275 + x^4508 + x^2751 + 1 is a multiple of the polynomial, and so is its eighth power, whose exponents count
 * bytes. A byte can therefore be removed by XORing it into those 767, 2,524 and 5,275 bytes later. What remains are
 * zeros, which do not change a checksum whose state is 0, and a rest. SIMD does this for 16 bytes at a time.
 */

type Crc = (bytes: Uint8Array, seed?: number) => number;

/** The longest distance, rounded up to whole steps. */
const HISTORY_BYTES = 5_312;
const STEP_BYTES = 64;
const REST_BYTES_MAX = HISTORY_BYTES + STEP_BYTES;
const CHUNK_BYTES = 48 * 1024;
/** Below this size, the rest costs more than folding saves. */
export const FOLDED_BYTES_MIN: number = 16 * 1024;

/** The bytes of fold-checksum.wat, which test/house/webassembly.test.ts writes and checks. */
const CODE = `
AGFzbQEAAAABBwFgA39/fwADAgEABQQBAQEBBxECBm1lbW9yeQIABGZvbGQAAAq1AQGyAQADQCABIAH9AAQAIAD9AATBI/1RIAD9AATkFSAA/QAEJf1R
/VH9CwQAIAEgAf0ABBAgAP0ABNEj/VEgAP0ABPQVIAD9AAQ1/VH9Uf0LBBAgASAB/QAEICAA/QAE4SP9USAA/QAEhBYgAP0ABEX9Uf1R/QsEICABIAH9
AAQwIAD9AATxI/1RIAD9AASUFiAA/QAEVf1R/VH9CwQwIABBwABqIQAgAUHAAGoiASACSQ0ACws=`;

interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer };
  fold(from: number, to: number, end: number): void;
}

/** Node.js has these classes, but its types lack them. */
declare const WebAssembly: {
  readonly Module: new (code: Uint8Array) => object;
  readonly Instance: new (module: object) => { readonly exports: Exports };
};

/**
 * @param ofRest Computes the checksum of the rest.
 * @returns a function for inputs of at least FOLDED_BYTES_MIN. @throws Error if the runtime cannot run the code.
 */
export function foldingCrc(ofRest: Crc): Crc {
  const { memory, fold } = new WebAssembly.Instance(new WebAssembly.Module(Buffer.from(CODE, 'base64'))).exports;
  const window = new Uint8Array(memory.buffer);
  const firstWord = new DataView(memory.buffer, HISTORY_BYTES, 4);
  return (bytes, seed = 0) => {
    const removed = bytes.length - HISTORY_BYTES - (bytes.length % STEP_BYTES);
    window.fill(0, 0, HISTORY_BYTES);
    for (let at = 0; at < removed; at += CHUNK_BYTES) {
      const length = Math.min(CHUNK_BYTES, removed - at);
      window.set(bytes.subarray(at, at + length), HISTORY_BYTES);
      if (at === 0) firstWord.setInt32(0, firstWord.getInt32(0, true) ^ ~seed, true);
      fold(0, HISTORY_BYTES, HISTORY_BYTES + length);
      window.copyWithin(0, length, length + HISTORY_BYTES);
    }
    // The bytes of the rest stay, so they must not be XORed into each other.
    const restAt = HISTORY_BYTES + REST_BYTES_MAX;
    window.fill(0, HISTORY_BYTES, restAt);
    window.set(bytes.subarray(removed), restAt);
    fold(0, restAt, restAt + REST_BYTES_MAX);
    return ofRest(window.subarray(restAt, restAt + bytes.length - removed), 0xffff_ffff);
  };
}
