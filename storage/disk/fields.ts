/**
 * Fixed-width fields of all formats, little-endian. A 64-bit field holds a safe integer. Larger values are read as
 * undefined, so that no codec rounds a number silently.
 */
import assert from 'node:assert/strict';

const TWO_32 = 0x1_0000_0000;

export function putU64(view: DataView, at: number, value: number): void {
  // This avoids assert(), which would build its message for each number of every entry.
  if (!(Number.isSafeInteger(value) && value >= 0)) assert.fail(`not a safe non-negative integer: ${value}`);
  view.setUint32(at, value % TWO_32, true);
  view.setUint32(at + 4, Math.floor(value / TWO_32), true);
}

/** The number at `at`, or undefined above 2^53 - 1. */
export function getU64(view: DataView, at: number): number | undefined {
  const high = view.getUint32(at + 4, true);
  if (high > 0x1f_ffff) return undefined;
  const low = view.getUint32(at, true);
  // The multiplication would turn every small term and index into a heap number.
  return high === 0 ? low : high * TWO_32 + low;
}

/** Reads fields one after the other. Throws RangeError past the end, which cannot happen for bytes with a right
 *  checksum. */
export class FieldReader {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  get left(): number {
    return this.#bytes.length - this.#at;
  }

  u8(): number {
    return this.#view.getUint8(this.#step(1));
  }

  u32(): number {
    return this.#view.getUint32(this.#step(4), true);
  }

  u64(): number {
    const value = getU64(this.#view, this.#step(8));
    if (value === undefined) throw new RangeError('a 64-bit field above 2^53 - 1');
    return value;
  }

  bytes(count: number): Uint8Array {
    const at = this.#step(count);
    return this.#bytes.subarray(at, at + count);
  }

  /** Reads a UTF-8 string with a u8 length prefix. */
  text(): string {
    return new TextDecoder('utf-8', { fatal: true }).decode(this.bytes(this.u8()));
  }

  #step(count: number): number {
    const at = this.#at;
    if (at + count > this.#bytes.length) throw new RangeError(`field of ${count} bytes past the end`);
    this.#at = at + count;
    return at;
  }
}

/** Whether a FieldReader threw this: for a missing or oversized field, or for invalid UTF-8. */
export function isMalformed(error: unknown): boolean {
  return error instanceof RangeError || (error as { code?: unknown }).code === 'ERR_ENCODING_INVALID_ENCODED_DATA';
}

/**
 * Writes fields one after the other into a growing buffer. It is meant for rarely written files; entries have their own
 * encoder.
 */
export class FieldWriter {
  /** The buffer comes from Node's pool. finish() copies only what was written, so no old memory leaks. */
  #bytes: Uint8Array = Buffer.allocUnsafe(256);
  #view = new DataView(this.#bytes.buffer, this.#bytes.byteOffset, 256);
  #length = 0;

  u8(value: number): this {
    if (!(Number.isInteger(value) && value >= 0 && value <= 0xff)) assert.fail(`not a u8: ${value}`);
    const at = this.#grow(1);
    this.#view.setUint8(at, value);
    return this;
  }

  u32(value: number): this {
    if (!(Number.isInteger(value) && value >= 0 && value < TWO_32)) assert.fail(`not a u32: ${value}`);
    const at = this.#grow(4);
    this.#view.setUint32(at, value, true);
    return this;
  }

  u64(value: number): this {
    const at = this.#grow(8);
    putU64(this.#view, at, value);
    return this;
  }

  bytes(value: Uint8Array): this {
    const at = this.#grow(value.length);
    this.#bytes.set(value, at);
    return this;
  }

  text(value: string): this {
    const encoded = new TextEncoder().encode(value);
    return this.u8(encoded.length).bytes(encoded);
  }

  finish(): Uint8Array {
    return Uint8Array.prototype.slice.call(this.#bytes, 0, this.#length);
  }

  #grow(count: number): number {
    const at = this.#length;
    this.#length += count;
    if (this.#length > this.#bytes.length) {
      const wider = new Uint8Array(Math.max(this.#length, this.#bytes.length * 2));
      wider.set(this.#bytes);
      this.#bytes = wider;
      this.#view = new DataView(wider.buffer);
    }
    return at;
  }
}

export function toHex(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('hex');
}

/** Decodes hex digits. Asserts that there are exactly `byteCount` bytes. */
export function fromHex(hex: string, byteCount: number): Uint8Array {
  const bytes = Buffer.from(hex, 'hex');
  if (bytes.length !== byteCount || hex.length !== byteCount * 2) assert.fail(`not ${byteCount} bytes of hex: ${hex}`);
  return bytes;
}

const ID_BYTES = 16;

/** Writes an id of 32 hex digits. */
export function putId(bytes: Uint8Array, at: number, id: string): void {
  let invalid = id.length === 2 * ID_BYTES ? 0 : -1;
  for (let i = 0; i < ID_BYTES; i++) {
    const byte = (hexDigit(id.charCodeAt(2 * i)) << 4) | hexDigit(id.charCodeAt(2 * i + 1));
    invalid |= byte;
    bytes[at + i] = byte;
  }
  if (invalid < 0) bytes.set(fromHex(id, ID_BYTES), at);
}

/** The value of a lower-case hex digit, or else -1. */
function hexDigit(code: number): number {
  if (code >= 0x30 && code <= 0x39) return code - 0x30;
  return code >= 0x61 && code <= 0x66 ? code - 0x57 : -1;
}

/** Recent ids. A string that was seen before has its hash already, and compares by identity. */
const RECENT_IDS = 1024;
const recentTexts = new Array<string | undefined>(RECENT_IDS).fill(undefined);
const recentBytes = new Uint8Array(RECENT_IDS * ID_BYTES);

/** Reads an id of 16 bytes as hex digits. */
export function idAt(bytes: Uint8Array, at: number): string {
  const slot = ((bytes[at + 14]! << 8) | bytes[at + 15]!) % RECENT_IDS;
  const known = recentTexts[slot];
  let same = 0;
  while (same < ID_BYTES && recentBytes[slot * ID_BYTES + same] === bytes[at + same]) same++;
  if (known !== undefined && same === ID_BYTES) return known;
  const own = bytes.subarray(at, at + ID_BYTES);
  recentBytes.set(own, slot * ID_BYTES);
  recentTexts[slot] = toHex(own);
  return recentTexts[slot];
}
