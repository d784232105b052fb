/**
 * Decompresses the records of a batch. Whatever the bytes claim, the output stays within its limit, and the time is
 * linear in input and output. The JavaScript libraries for Snappy and LZ4 promise neither. The checksums of the formats
 * are skipped, because the batch has one.
 */
import zlib from 'node:zlib';
import { LogError } from './errors.ts';

export const CODECS = { gzip: 1, snappy: 2, lz4: 3, zstd: 4 } as const;
export type CodecName = keyof typeof CODECS;

/** The Java client cuts its Snappy data into blocks, which follow these bytes and two versions. */
const SNAPPY_MAGIC = Buffer.from('\x82SNAPPY\0', 'latin1');
const SNAPPY_HEADER_BYTES = 16;
const LZ4_MAGIC = 0x184d2204;
const LZ4_FLAGS = { dictionary: 0x01, contentSize: 0x08, blockChecksums: 0x10 } as const;
const LZ4_UNCOMPRESSED = 0x8000_0000;
/** Below this length, a loop copies faster than a native call. */
const NATIVE_COPY_BYTES = 64;
const { zstdDecompressSync } = zlib as { zstdDecompressSync?: typeof zlib.gunzipSync };

/** The fast loop of LZ4 copies in steps, and needs this much room behind the ends. */
const STEP_BYTES = 8;
/** The output of Snappy and LZ4. It grows to the largest batch. */
let scratch = Buffer.alloc(0);

/** Independent blocks of 64 KiB without checksums, as Java and librdkafka write them. */
const LZ4_USUAL_HEADER = Buffer.from('04224d18604082', 'hex');
const LZ4_BLOCK_BYTES = 64 * 1024;
const SNAPPY_USUAL_VERSIONS = 0x1_0000_0001n;
const ZSTD_MAGIC = 0xfd2fb528;

/**
 * The result is valid only until the next call.
 * @param onUnusual Called if another decoder might refuse these bytes, or find more in them.
 * @throws LogError TOO_LARGE, INVALID, UNSUPPORTED
 */
export function decompress(codec: number, bytes: Buffer, bytesMax: number, onUnusual?: () => void): Uint8Array {
  switch (codec) {
    case CODECS.gzip: {
      const plain = withZlib(zlib.gunzipSync, bytes, bytesMax, onUnusual);
      // Each member ends with its size, and some decoders stop after the first.
      if (plain.length === 0 || bytes.readUInt32LE(bytes.length - 4) !== plain.length) onUnusual?.();
      return plain;
    }
    case CODECS.snappy:
      return readSnappy(new Expansion(bytes, bytesMax, onUnusual));
    case CODECS.lz4:
      return readLz4(new Expansion(bytes, bytesMax, onUnusual));
    case CODECS.zstd:
      if (!isOneZstdFrame(bytes)) onUnusual?.();
      if (zstdDecompressSync !== undefined) return withZlib(zstdDecompressSync, bytes, bytesMax);
      throw new LogError('UNSUPPORTED', 'zstd needs a node that runs on Node.js 22.15 or later.');
    default:
      throw new LogError('UNSUPPORTED', `There is no compression codec ${codec}.`);
  }
}

/** Walks the headers of the frame and its blocks, because Node.js ignores what follows a frame. */
function isOneZstdFrame(bytes: Buffer): boolean {
  if (bytes.length < 5 || bytes.readUInt32LE() !== ZSTD_MAGIC || bytes[4]! & 3) return false;
  const flags = bytes[4]!;
  const isSingleSegment = (flags >> 5) & 1;
  for (let at = 6 - isSingleSegment + [isSingleSegment, 2, 4, 8][flags >> 6]!; at + 3 <= bytes.length; ) {
    const block = bytes.readUIntLE(at, 3);
    at += 3 + ((block & 6) === 2 ? 1 : block >> 3);
    if (block & 1) return at + (flags & 4) === bytes.length;
  }
  return false;
}

function withZlib(inflate: typeof zlib.gunzipSync, bytes: Buffer, bytesMax: number, onRest?: () => void): Uint8Array {
  try {
    const result: unknown = inflate(bytes, { maxOutputLength: bytesMax, info: true });
    const { buffer, engine } = result as { readonly buffer: Buffer; readonly engine: zlib.Zlib };
    if (engine.bytesWritten !== bytes.length) onRest?.();
    return buffer;
  } catch (error) {
    throw (error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE' ? tooLarge(bytesMax) : malformed(error);
  }
}

/** Both Snappy and LZ4 alternate between literal bytes and copies of earlier output. The input only moves forward. */
class Expansion {
  readonly input: Buffer;
  at = 0;
  filled = 0;
  /** Where the output of the current block begins. */
  blockStart = 0;
  readonly onUnusual: (() => void) | undefined;
  readonly #bytesMax: number;
  #output: Buffer;

  constructor(input: Buffer, bytesMax: number, onUnusual?: () => void) {
    this.onUnusual = onUnusual;
    this.input = input;
    this.#bytesMax = bytesMax;
    this.#output = scratch.subarray(0, bytesMax);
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
    if (distance > this.filled - this.blockStart) this.onUnusual?.();
    const to = this.#reserve(length);
    const output = this.#output;
    for (let at = to; at < to + length; at++) output[at] = output[at - distance]!;
  }

  /** Decodes sequences of LZ4 while they are valid and far from both ends. The checked steps handle the next one. */
  runLz4(end: number): void {
    const [{ input }, output] = [this, this.#output];
    const source = new DataView(input.buffer, input.byteOffset, input.length);
    const target = new DataView(output.buffer, output.byteOffset, output.length);
    const inputEnd = Math.min(end, input.length) - STEP_BYTES;
    const outputEnd = output.length - STEP_BYTES;
    let { at, filled } = this;
    while (at < inputEnd) {
      let next = at;
      const token = input[next++]!;
      let literals = token >> 4;
      if (literals === 15)
        for (let more = 255; more === 255 && next < inputEnd; literals += more) more = input[next++]!;
      const from = next;
      next += literals + 2;
      if (next >= inputEnd) break;
      const distance = source.getUint16(next - 2, true);
      let length = 4 + (token & 15);
      if (length === 19) for (let more = 255; more === 255 && next < inputEnd; length += more) more = input[next++]!;
      const to = filled + literals;
      if (next >= inputEnd || distance === 0 || distance > to - this.blockStart || to + length > outputEnd) break;
      for (let done = 0; done < literals; done += STEP_BYTES) {
        target.setInt32(filled + done, source.getInt32(from + done, true), true);
        target.setInt32(filled + done + 4, source.getInt32(from + done + 4, true), true);
      }
      filled = to + length;
      at = next;
      if (distance < 4) for (let byte = to; byte < filled; byte++) output[byte] = output[byte - distance]!;
      else {
        for (let byte = to; byte < filled; byte += STEP_BYTES) {
          target.setInt32(byte, target.getInt32(byte - distance, true), true);
          target.setInt32(byte + 4, target.getInt32(byte + 4 - distance, true), true);
        }
      }
    }
    this.at = at;
    this.filled = filled;
  }

  #reserve(length: number): number {
    const start = this.filled;
    if (start + length > this.#output.length) {
      if (start + length > this.#bytesMax) throw tooLarge(this.#bytesMax);
      this.#output = Buffer.concat([this.output], Math.min(2 * (start + length), this.#bytesMax));
      scratch = this.#output as typeof scratch;
    }
    this.filled += length;
    return start;
  }
}

function readSnappy(data: Expansion): Uint8Array {
  const { input } = data;
  if (input.subarray(0, SNAPPY_MAGIC.length).equals(SNAPPY_MAGIC)) data.skip(SNAPPY_HEADER_BYTES);
  else readSnappyBlock(data, input.length);
  if (data.filled === 0 && input.length > 15 && input.readBigUInt64BE(8) !== SNAPPY_USUAL_VERSIONS) data.onUnusual?.();
  while (data.at < input.length) {
    const size = input.readUInt32BE(data.skip(4));
    readSnappyBlock(data, data.at + size);
  }
  return data.output;
}

/** A block begins with the size of its output. The two low bits of each tag choose a literal or a form of copy. */
function readSnappyBlock(data: Expansion, end: number): void {
  let outputEnd = data.filled;
  data.blockStart = data.filled;
  for (let byte = 0x80, scale = 1; byte >= 0x80; scale *= 0x80) {
    byte = data.byte();
    outputEnd += (byte & 0x7f) * scale;
    if (scale > 2 ** 28) data.onUnusual?.();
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
    data.blockStart = data.filled;
    if (size >= LZ4_UNCOMPRESSED) data.literal(size - LZ4_UNCOMPRESSED);
    else readLz4Block(data, data.at + size);
    if (flags & LZ4_FLAGS.blockChecksums) data.skip(4);
    const bytes = data.filled - data.blockStart;
    if (bytes === 0 || Math.max(bytes, size % LZ4_UNCOMPRESSED) > LZ4_BLOCK_BYTES) data.onUnusual?.();
  }
  const { input } = data;
  if (data.at !== input.length || !input.subarray(0, 7).equals(LZ4_USUAL_HEADER)) data.onUnusual?.();
  return data.output;
}

/** Each token has the length of a literal, and that of the copy which follows it except at the end of the block. */
function readLz4Block(data: Expansion, end: number): void {
  let [literals, copied] = [0, Number.POSITIVE_INFINITY];
  while (data.at < end) {
    // It stops early enough to leave the last copy, unless eight literals follow that.
    data.runLz4(end - 1);
    const token = data.byte();
    literals = readLz4Length(data, token >> 4);
    data.literal(literals);
    if (data.at >= end) break;
    const distance = data.littleEndian(2);
    [literals, copied] = [0, 4 + readLz4Length(data, token & 15)];
    data.copy(distance, copied);
  }
  // The format demands five literals at the end, and no copy that begins in the last twelve bytes.
  if (literals < 5 || literals + copied < 12) data.onUnusual?.();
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
