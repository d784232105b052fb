/** Reads and writes the numbers and bytes of messages. Numbers are big-endian, and every read is checked. */
import { LogError } from '../../../protocol/index.ts';

/** Kafka's default limit, up to which franz-go and Sarama fill a request. */
export const REQUEST_BYTES_MAX: number = 100 * 1024 * 1024;
/** A request may exceed this size only by having many batches, which are handled one at a time. */
export const ORDINARY_REQUEST_BYTES_MAX: number = 16 * 1024 * 1024;
/** The most list items in one request. An item may take one byte there, and a kilobyte while it is handled. */
const ITEMS_MAX = 50_000;
/** Limits the unused memory at the end of a response. */
const CHUNK_BYTES_MAX = 256 * 1024;

export class Input {
  readonly #bytes: Buffer;
  #at = 0;
  #items = 0;
  #copiedBytes = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  /** @returns where the skipped bytes begin. @throws LogError INVALID */
  #skip(count: number): number {
    if (count < 0 || count > this.#bytes.length - this.#at) throw new LogError('INVALID', 'A request is cut short.');
    this.#at += count;
    return this.#at - count;
  }

  int(size: number): number {
    return this.#bytes.readIntBE(this.#skip(size), size);
  }

  /** Like int(4), without the repeated checks of Buffer. */
  int32(): number {
    const bytes = this.#bytes;
    const at = this.#skip(4);
    return (bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
  }

  /** Clients send the largest int64 for "unlimited", so values beyond the safe integers are clamped. */
  int64(): number {
    const value = this.int32() * 2 ** 32 + (this.int32() >>> 0);
    return Math.max(Number.MIN_SAFE_INTEGER, Math.min(value, Number.MAX_SAFE_INTEGER));
  }

  varint(): number {
    let value = 0;
    for (let scale = 1; scale <= 2 ** 28; scale *= 128) {
      const byte = this.#bytes[this.#skip(1)]!;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
    throw new LogError('INVALID', 'A number in a request is too long.');
  }

  slice(count: number): Buffer {
    const at = this.#skip(count);
    return this.#bytes.subarray(at, at + count);
  }

  skipTags(): void {
    const count = this.varint();
    this.countItems(count);
    for (let left = count; left > 0; left--) {
      this.varint();
      this.#skip(this.varint());
    }
  }

  /** Counts the strings and bytes that are copied out of the request, and that a response may repeat. */
  countCopied(bytes: number): void {
    this.#copiedBytes += bytes;
    if (this.#copiedBytes <= ORDINARY_REQUEST_BYTES_MAX) return;
    throw new LogError('TOO_LARGE', `A request has more than ${ORDINARY_REQUEST_BYTES_MAX} bytes besides records.`);
  }

  countItems(count: number): void {
    this.#items += count;
    if (this.#items > ITEMS_MAX) throw new LogError('TOO_LARGE', `A request has more than ${ITEMS_MAX} items.`);
  }
}

/** Collects chunks, so that large record batches are not copied. */
export class Output {
  readonly #chunks: Uint8Array[] = [];
  #buffer = Buffer.allocUnsafe(256);
  #start = 0;
  #at = 0;

  int(value: number, size: number): void {
    const at = this.#reserve(size);
    this.#buffer.writeIntBE(value, at, size);
  }

  /** Writes the lower 32 bits of the value. */
  int32(value: number): void {
    this.#reserve(4);
    this.rewrite(value, 4);
  }

  int64(value: number): void {
    this.int32(Math.floor(value / 2 ** 32));
    this.int32(value);
  }

  /** Replaces an int32 within the last write. The int32 begins `back` bytes before the end of that write. */
  rewrite(value: number, back: number): void {
    const buffer = this.#buffer;
    const at = this.#at - back;
    buffer[at] = value >> 24;
    buffer[at + 1] = value >> 16;
    buffer[at + 2] = value >> 8;
    buffer[at + 3] = value;
  }

  varint(value: number): void {
    let rest = value;
    for (; rest > 0x7f; rest >>>= 7) this.int((rest & 0x7f) - 0x80, 1);
    this.int(rest, 1);
  }

  copy(bytes: Uint8Array): void {
    const at = this.#reserve(bytes.length);
    this.#buffer.set(bytes, at);
  }

  link(chunks: readonly Uint8Array[]): void {
    if (chunks.length > 0) this.end();
    for (const chunk of chunks) this.#chunks.push(chunk);
  }

  end(): readonly Uint8Array[] {
    this.#chunks.push(this.#buffer.subarray(this.#start, this.#at));
    this.#start = this.#at;
    return this.#chunks;
  }

  #reserve(size: number): number {
    if (this.#at + size > this.#buffer.length) {
      this.end();
      this.#buffer = Buffer.allocUnsafe(Math.max(size, Math.min(2 * this.#buffer.length, CHUNK_BYTES_MAX)));
      [this.#start, this.#at] = [0, 0];
    }
    this.#at += size;
    return this.#at - size;
  }
}

export function bytesIn(chunks: readonly Uint8Array[]): number {
  return chunks.reduce((sum, { length }) => sum + length, 0);
}
