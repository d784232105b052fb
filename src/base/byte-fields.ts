/**
 * Big-endian reading and writing for small formats: peer messages and snapshot state. Every read is
 * bounds-checked and every u53 is checked to be a safe integer; a violation throws MalformedBytes, which the code that
 * received the bytes turns into a refusal. No DataView is used: creating one costs more than decoding a small message.
 */
import assert from 'node:assert';
import type { Chunked } from './chunks.ts';

export class MalformedBytes extends Error {
  constructor(what: string) {
    super(what);
    this.name = 'MalformedBytes';
  }
}

const HIGH = 0x1_0000_0000;

export class ByteWriter {
  #bytes: Uint8Array;
  #at = 0;

  constructor(capacity = 256) {
    // The buffer comes from Node's pool, since messages are small and short-lived. Only written bytes are ever
    // returned.
    this.#bytes = Buffer.allocUnsafe(capacity);
  }

  u8(value: number): void {
    this.#reserve(1);
    this.#bytes[this.#at++] = value;
  }

  u32(value: number): void {
    this.#reserve(4);
    const bytes = this.#bytes;
    const at = this.#at;
    bytes[at] = value >>> 24;
    bytes[at + 1] = value >>> 16;
    bytes[at + 2] = value >>> 8;
    bytes[at + 3] = value;
    this.#at += 4;
  }

  u53(value: number): void {
    // assert.ok() would build its message for each of the millions of numbers in a large snapshot.
    if (!Number.isSafeInteger(value) || value < 0) assert.fail(`not a safe unsigned integer: ${value}`);
    this.u32(Math.floor(value / HIGH));
    this.u32(value >>> 0);
  }

  /** Writes 7 bits per byte, low bits first. Values up to 127 take one byte. */
  varint(value: number): void {
    if (!Number.isSafeInteger(value) || value < 0) assert.fail(`not a safe unsigned integer: ${value}`);
    this.#reserve(8);
    let rest = value;
    while (rest > 0x7f) {
      this.#bytes[this.#at++] = (rest % 128) | 0x80;
      rest = Math.floor(rest / 128);
    }
    this.#bytes[this.#at++] = rest;
  }

  /** `count` bytes given as twice as many hex digits. */
  hex(digits: string, count: number): void {
    assert.equal(digits.length, count * 2, 'length of a hex string');
    this.#reserve(count);
    const { buffer, byteOffset } = this.#bytes;
    const written = Buffer.from(buffer, byteOffset, this.#bytes.length).write(digits, this.#at, count, 'hex');
    if (written !== count) assert.fail(`not a hex string: ${digits}`);
    this.#at += count;
  }

  raw(bytes: Uint8Array): void {
    this.#reserve(bytes.length);
    this.#bytes.set(bytes, this.#at);
    this.#at += bytes.length;
  }

  /** Length (u32), then the bytes. */
  blob(bytes: Uint8Array): void {
    this.u32(bytes.length);
    this.raw(bytes);
  }

  /** Like blob(), for the bytes that `write` adds to this writer. They are not copied. */
  *blobOf(write: (writer: ByteWriter) => Chunked<void>): Chunked<void> {
    const start = this.#at;
    this.u32(0);
    const first = this.#at;
    yield* write(this);
    const end = this.#at;
    this.#at = start;
    this.u32(end - first);
    this.#at = end;
  }

  text(value: string): void {
    this.blob(Buffer.from(value, 'utf8'));
  }

  /** Returns what was written. The writer must not be used afterwards. */
  finish(): Uint8Array {
    return this.#bytes.subarray(0, this.#at);
  }

  #reserve(count: number): void {
    if (this.#at + count <= this.#bytes.length) return;
    const grown = new Uint8Array(Math.max(this.#bytes.length * 2, this.#at + count));
    grown.set(this.#bytes.subarray(0, this.#at));
    this.#bytes = grown;
  }
}

export class ByteReader {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  u8(): number {
    return this.#bytes[this.#take(1)]!;
  }

  /** Skips the next byte if it has this value. */
  skips(byte: number): boolean {
    const isNext = this.#bytes[this.#at] === byte;
    if (isNext) this.#at += 1;
    return isNext;
  }

  u32(): number {
    return this.#u32At(this.#take(4));
  }

  u53(): number {
    const at = this.#take(8);
    const high = this.#u32At(at);
    const low = this.#u32At(at + 4);
    // The multiplication would turn every small term and index into a heap number.
    if (high === 0) return low;
    const value = high * HIGH + low;
    if (!Number.isSafeInteger(value)) throw new MalformedBytes('an integer is over 2^53 - 1');
    return value;
  }

  varint(): number {
    let value = 0;
    let scale = 1;
    for (;;) {
      const byte = this.u8();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) break;
      scale *= 128;
      if (scale > HIGH * 0x20_0000) break;
    }
    if (!Number.isSafeInteger(value)) throw new MalformedBytes('an integer is over 2^53 - 1');
    return value;
  }

  hex(count: number): string {
    const { buffer, byteOffset, length } = this.raw(count);
    return Buffer.from(buffer, byteOffset, length).toString('hex');
  }

  /** Returns the next `count` bytes as a view, not a copy. */
  raw(count: number): Uint8Array {
    const at = this.#take(count);
    return this.#bytes.subarray(at, at + count);
  }

  blob(): Uint8Array {
    return this.raw(this.u32());
  }

  text(): string {
    return Buffer.from(this.blob()).toString('utf8');
  }

  /** Bytes that are not read yet. */
  get left(): number {
    return this.#bytes.length - this.#at;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  /** Everything that is left, as a view. */
  rest(): Uint8Array {
    return this.raw(this.#bytes.length - this.#at);
  }

  expectEnd(): void {
    if (this.#at !== this.#bytes.length) throw new MalformedBytes(`${this.#bytes.length - this.#at} bytes too many`);
  }

  #u32At(at: number): number {
    const bytes = this.#bytes;
    return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
  }

  #take(count: number): number {
    const at = this.#at;
    if (at + count > this.#bytes.length) throw new MalformedBytes(`${at + count - this.#bytes.length} bytes missing`);
    this.#at = at + count;
    return at;
  }
}
