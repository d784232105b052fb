/**
 * Decompresses the records of a batch. Whatever the bytes claim, the output stays within its limit, and the time is
 * linear in input and output. The JavaScript libraries for Snappy and LZ4 promise neither. The checksums of the formats
 * are skipped, because the batch has one.
 */
import zlib from 'node:zlib';
import { LogError } from '../../../protocol/index.ts';
import { Refusal } from '../wire/errors.ts';

export const CODECS = { gzip: 1, snappy: 2, lz4: 3, zstd: 4 } as const;

/** The Java client cuts its Snappy data into blocks, which follow these bytes and two versions. */
const SNAPPY_MAGIC = Buffer.from('\x82SNAPPY\0', 'latin1');
const SNAPPY_HEADER_BYTES = 16;
const LZ4_MAGIC = 0x184d2204;
const LZ4_FLAGS = { dictionary: 0x01, contentSize: 0x08, blockChecksums: 0x10 } as const;
const LZ4_UNCOMPRESSED = 0x8000_0000;
/** Below this length, a loop copies faster than a native call. */
const NATIVE_COPY_BYTES = 64;
const { zstdDecompressSync } = zlib as { zstdDecompressSync?: typeof zlib.gunzipSync };

/** @throws LogError TOO_LARGE, INVALID; Refusal */
export function decompress(codec: number, bytes: Buffer, bytesMax: number): Uint8Array {
  switch (codec) {
    case CODECS.gzip:
      return withZlib(zlib.gunzipSync, bytes, bytesMax);
    case CODECS.snappy:
      return readSnappy(new Expansion(bytes, bytesMax));
    case CODECS.lz4:
      return readLz4(new Expansion(bytes, bytesMax));
    case CODECS.zstd:
      if (zstdDecompressSync !== undefined) return withZlib(zstdDecompressSync, bytes, bytesMax);
      throw new Refusal('UNSUPPORTED_COMPRESSION_TYPE', 'zstd needs a node that runs on Node.js 22.15 or later.');
    default:
      throw new Refusal('UNSUPPORTED_COMPRESSION_TYPE', `There is no compression codec ${codec}.`);
  }
}

function withZlib(inflate: typeof zlib.gunzipSync, bytes: Buffer, bytesMax: number): Uint8Array {
  try {
    return inflate(bytes, { maxOutputLength: bytesMax });
  } catch (error) {
    throw (error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE' ? tooLarge(bytesMax) : malformed(error);
  }
}

/** Both Snappy and LZ4 alternate between literal bytes and copies of earlier output. The input only moves forward. */
class Expansion {
  readonly input: Buffer;
  at = 0;
  filled = 0;
  readonly #bytesMax: number;
  #output: Buffer;

  constructor(input: Buffer, bytesMax: number) {
    this.input = input;
    this.#bytesMax = bytesMax;
    this.#output = Buffer.allocUnsafe(Math.min(4 * input.length, bytesMax));
  }

  get output(): Uint8Array {
    return this.#output.subarray(0, this.filled);
  }

  /** @returns where the skipped bytes begin. */
  skip(count: number): number {
    if (count > this.input.length - this.at) throw malformed();
    this.at += count;
    return this.at - count;
  }

  byte(): number {
    return this.input[this.skip(1)]!;
  }

  littleEndian(size: number): number {
    return this.input.readUIntLE(this.skip(size), size);
  }

  literal(length: number): void {
    const [{ input }, from, to] = [this, this.skip(length), this.#reserve(length)];
    const output = this.#output;
    if (length >= NATIVE_COPY_BYTES) input.copy(output, to, from, from + length);
    else for (let at = 0; at < length; at++) output[to + at] = input[from + at]!;
  }

  /** The copy may overlap its source, which repeats it. */
  copy(distance: number, length: number): void {
    if (distance === 0 || distance > this.filled) throw malformed();
    const to = this.#reserve(length);
    const output = this.#output;
    for (let at = to; at < to + length; at++) output[at] = output[at - distance]!;
  }

  #reserve(length: number): number {
    const start = this.filled;
    if (start + length > this.#output.length) {
      if (start + length > this.#bytesMax) throw tooLarge(this.#bytesMax);
      this.#output = Buffer.concat([this.output], Math.min(2 * (start + length), this.#bytesMax));
    }
    this.filled += length;
    return start;
  }
}

function readSnappy(data: Expansion): Uint8Array {
  const { input } = data;
  if (input.subarray(0, SNAPPY_MAGIC.length).equals(SNAPPY_MAGIC)) data.skip(SNAPPY_HEADER_BYTES);
  else readSnappyBlock(data, input.length);
  while (data.at < input.length) {
    const size = input.readUInt32BE(data.skip(4));
    readSnappyBlock(data, data.at + size);
  }
  return data.output;
}

/** A block begins with the size of its output. The two low bits of each tag choose a literal or a form of copy. */
function readSnappyBlock(data: Expansion, end: number): void {
  let outputEnd = data.filled;
  for (let byte = 0x80, scale = 1; byte >= 0x80; scale *= 0x80) {
    byte = data.byte();
    outputEnd += (byte & 0x7f) * scale;
  }
  while (data.at < end) {
    const tag = data.byte();
    const [kind, rest] = [tag & 3, tag >> 2];
    if (kind === 0) data.literal(1 + (rest < 60 ? rest : data.littleEndian(rest - 59)));
    else if (kind === 1) data.copy(((rest >> 3) << 8) | data.byte(), 4 + (rest & 7));
    else data.copy(data.littleEndian(kind === 2 ? 2 : 4), 1 + rest);
  }
  if (data.at !== end || data.filled !== outputEnd) throw malformed();
}

function readLz4(data: Expansion): Uint8Array {
  const [magic, flags] = [data.littleEndian(4), data.byte()];
  if (magic !== LZ4_MAGIC || flags & LZ4_FLAGS.dictionary) throw malformed();
  data.skip(flags & LZ4_FLAGS.contentSize ? 10 : 2);
  for (let size = data.littleEndian(4); size !== 0; size = data.littleEndian(4)) {
    if (size >= LZ4_UNCOMPRESSED) data.literal(size - LZ4_UNCOMPRESSED);
    else readLz4Block(data, data.at + size);
    if (flags & LZ4_FLAGS.blockChecksums) data.skip(4);
  }
  return data.output;
}

/** Each token has the length of a literal, and that of the copy which follows it except at the end of the block. */
function readLz4Block(data: Expansion, end: number): void {
  while (data.at < end) {
    const token = data.byte();
    data.literal(readLz4Length(data, token >> 4));
    if (data.at < end) data.copy(data.littleEndian(2), 4 + readLz4Length(data, token & 15));
  }
  if (data.at !== end) throw malformed();
}

function readLz4Length(data: Expansion, nibble: number): number {
  let length = nibble;
  for (let more = nibble === 15 ? 255 : 0; more === 255; length += more) more = data.byte();
  return length;
}

function tooLarge(bytesMax: number): LogError {
  return new LogError('TOO_LARGE', `A batch decompresses to more than ${bytesMax} bytes (limits.batchBytesMax).`);
}

function malformed(cause?: unknown): LogError {
  return new LogError('INVALID', 'The records of a batch cannot be decompressed.', { cause });
}
