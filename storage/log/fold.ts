/**
 * Folding prepares a block of a segment for compression. Most fields of a header follow from other bytes: checksums,
 * chain, index, offset, position and times. No codec can see that. Folding replaces each such 32-bit word by its
 * difference to the predicted value, which is mostly zero.
 *
 * It is reversible for any bytes. The words that determine where the next header begins are never changed, and each
 * prediction uses only words that are unchanged or were restored before. Both directions run the same code.
 *
 * The predictions are part of the format of packed segments, and a golden file fixes them. Byte offsets are those of
 * frame.ts, format.ts, compacted-entry.ts and Kafka's record batch.
 */
import { crc32c } from '../disk/checksum.ts';
import type { ByteCount } from '../types.ts';
import { chainAfter } from './chain.ts';
import { COMPACTED_PREFIX_BYTES, isCompactedAt } from './compacted-entry.ts';
import { BATCH_UNCHECKED_BYTES, ENTRY_HEADER_BYTES, storedBytesAt } from './format.ts';
import { FRAME_HEADER_BYTES, FRAME_MAGIC } from './frame.ts';

/** The bytes of a frame header or an entry that determine its size. */
export const SIZE_PROBE_BYTES = 12;
const BATCH_KIND = 1;
const BATCH_HEADER_BYTES = 61;
const COUNTS_BATCHES = 2;

export interface BlockContext {
  /** Position of the block in the plain segment. */
  readonly position: ByteCount;
  /** Offset of the first frame header or entry that begins in the block; at least its length when there is none. */
  readonly firstHeader: number;
  /** The seed of the segment's frame checksums. */
  readonly seed: number;
}

/** Returns the folded bytes, as a view of `into`. */
export function fold(
  plain: Uint8Array,
  context: BlockContext,
  into: Uint8Array = new Uint8Array(plain.length),
): Uint8Array {
  const folded = into.subarray(0, plain.length);
  folded.set(plain);
  new Folding(plain, folded, context).run();
  return folded;
}

/** Restores the plain bytes in place. */
export function unfold(bytes: Uint8Array, context: BlockContext): void {
  new Folding(bytes, bytes, context).run();
}

/** The size of the frame header or entry at `at`, from unchecked fields. */
export function itemBytesAt(view: DataView, at: number): ByteCount {
  return isFrameAt(view, at) ? FRAME_HEADER_BYTES : storedBytesAt(view, at);
}

function isFrameAt(view: DataView, at: number): boolean {
  return view.getUint32(at + 4, true) === FRAME_MAGIC;
}

class Folding {
  readonly #bytes: Uint8Array;
  readonly #plain: DataView;
  readonly #target: DataView;
  /** Folding subtracts predictions, unfolding adds them. */
  readonly #sign: number;
  readonly #context: BlockContext;
  // The low words of the log point after the previous header. High words rarely change, so the codec finds them.
  #index = 0;
  #nextOffset = 0;
  #timeMs = 0;
  #chain = { high: 0, low: 0 };
  #frameSequence = 0;
  /** The next sequence number of each producer, by the first word of its id. */
  readonly #sequences = new Map<number, number>();

  constructor(plain: Uint8Array, target: Uint8Array, context: BlockContext) {
    // The view is not a Buffer, whose subarray() is slower.
    this.#bytes = new Uint8Array(plain.buffer, plain.byteOffset, plain.length);
    this.#plain = new DataView(plain.buffer, plain.byteOffset, plain.length);
    this.#target = new DataView(target.buffer, target.byteOffset, target.length);
    this.#sign = plain === target ? 1 : -1;
    this.#context = context;
  }

  /** A header that continues in the next block stays as it is. */
  run(): void {
    const view = this.#plain;
    const { length } = this.#bytes;
    for (let at = this.#context.firstHeader; at + ENTRY_HEADER_BYTES <= length; at += itemBytesAt(view, at)) {
      if (isFrameAt(view, at)) this.#frame(at);
      else if (!isCompactedAt(view, at)) this.#entry(at);
      else if (at + COMPACTED_PREFIX_BYTES + ENTRY_HEADER_BYTES <= length) this.#compactedEntry(at);
    }
  }

  #frame(at: number): void {
    const { position, seed } = this.#context;
    const next = at + FRAME_HEADER_BYTES;
    const hasEntry = next + SIZE_PROBE_BYTES <= this.#bytes.length && !isFrameAt(this.#plain, next);
    this.#frameSequence = this.#word(at + 16, this.#frameSequence + 1);
    this.#word(at + 24, position + at);
    this.#word(at + 32, position + at);
    this.#word(at + 48, hasEntry ? storedBytesAt(this.#plain, next) : 0);
    this.#word(at + 52, hasEntry ? 1 : 0);
    this.#index = this.#word(at + 56, this.#index);
    this.#word(at + 40, this.#index);
    this.#nextOffset = this.#word(at + 72, this.#nextOffset);
    this.#timeMs = this.#word(at + 80, this.#timeMs);
    this.#chain = { high: this.#word(at + 88, this.#chain.high), low: this.#word(at + 92, this.#chain.low) };
    this.#word(at, this.#checksum(at + 4, next, seed));
  }

  #entry(at: number): void {
    const payload = at + ENTRY_HEADER_BYTES;
    const end = at + storedBytesAt(this.#plain, at);
    const isWhole = end <= this.#bytes.length;
    const isBatch = this.#bytes[at + 9] === BATCH_KIND && this.#hasBatchHeader(payload, end);
    this.#counters(at);
    if (isBatch) this.#word(at + 12, this.#batch(at, payload, end));
    else if (isWhole) this.#word(at + 12, this.#checksum(payload, end));
    this.#link(at);
    this.#word(at, this.#checksum(at + 4, isBatch ? payload + BATCH_UNCHECKED_BYTES : payload));
  }

  /** The two checksums in the header cover the original payload, and cannot be predicted. */
  #compactedEntry(at: number): void {
    const header = at + COMPACTED_PREFIX_BYTES;
    const payload = header + ENTRY_HEADER_BYTES;
    const end = at + storedBytesAt(this.#plain, at);
    this.#counters(header);
    if (this.#hasBatchHeader(payload, end)) this.#batch(header, payload, end);
    if (end <= this.#bytes.length) this.#word(at + 12, this.#checksum(payload, end));
    this.#link(header);
    this.#word(at, this.#checksum(at + 4, payload));
  }

  /** Folds index, base offset, append time and producer sequence of an entry header. */
  #counters(header: number): void {
    const records = this.#plain.getInt32(header + 48, true);
    this.#index = this.#word(header + 16, this.#index + 1);
    this.#nextOffset = this.#word(header + 32, this.#nextOffset) + records;
    this.#timeMs = this.#word(header + 40, this.#timeMs);
    const counting = this.#bytes[header + 11];
    if (counting === 0) return;
    const producer = this.#plain.getInt32(header + 56, true);
    const sequence = this.#word(header + 80, this.#sequences.get(producer) ?? 0);
    this.#sequences.set(producer, sequence + (counting === COUNTS_BATCHES ? 1 : records));
  }

  #link(header: number): void {
    const { high, low } = chainAfter(this.#chain, this.#bytes, header + 4, header + 88);
    this.#chain = { high: this.#word(header + 88, high), low: this.#word(header + 92, low) };
  }

  #hasBatchHeader(payload: number, end: number): boolean {
    return payload + BATCH_HEADER_BYTES <= Math.min(end, this.#bytes.length);
  }

  /** Folds base offset, length, timestamps and checksum of a batch, which are big-endian. Returns the checksum. */
  #batch(header: number, at: number, end: number): number {
    this.#word(at + 4, this.#plain.getInt32(header + 32, true), false);
    this.#word(at + 8, end - at - 12, false);
    // A record is created shortly before it is appended, so this difference is small and positive.
    const timestamp = this.#word(at + 31, this.#timeMs - 128, false);
    this.#word(at + 39, timestamp, false);
    const isWhole = end <= this.#bytes.length;
    return this.#word(at + 17, isWhole ? this.#checksum(at + BATCH_UNCHECKED_BYTES, end) : 0, false);
  }

  /** Folds or unfolds one word, modulo 2^32. Returns its plain value. */
  #word(at: number, predicted: number, isLittleEndian = true): number {
    const value = this.#plain.getInt32(at, isLittleEndian) + this.#sign * (predicted | 0);
    this.#target.setInt32(at, value, isLittleEndian);
    return this.#plain.getInt32(at, isLittleEndian);
  }

  #checksum(start: number, end: number, seed = 0): number {
    return crc32c(this.#bytes.subarray(start, end), seed);
  }
}
