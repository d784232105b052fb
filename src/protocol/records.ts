/**
 * The inside of a record batch, as a consumer reads it. The outside, with header and checksum, is record-batch.ts.
 *
 *     length            zigzag varint   bytes of the record after this field
 *     attributes        i8              0, or NOT_NULL
 *     timestamp delta   zigzag varint   ms, to the batch's base timestamp; may be negative
 *     offset delta      zigzag varint   to the base offset; grows from record to record
 *     key length        zigzag varint   -1: no key
 *     key
 *     value length      zigzag varint   -1 (a Kafka client's null) reads as empty
 *     value
 *     header count      zigzag varint
 *     headers           key length, key (UTF-8), value length (-1: null), value
 *
 * The bytes come from a producer and no broker has looked at them, so every length is checked
 * against the bytes that are left before it is used, and no count makes room for anything: what is allocated is what
 * the bytes were seen to hold.
 */
import type { Bytes } from './bytes.ts';
import { LogError } from './errors.ts';
import { NUMBER_MAX } from './limits.ts';
import { BATCH_OVERHEAD_BYTES, type BatchHeader, checkAttributes, readBatchHeader } from './record-batch.ts';
import { type Assignable, plainConstructor } from './young-objects.ts';

export interface RecordHeader {
  readonly key: string;
  readonly value: Uint8Array;
  /** True if the value is Kafka's null, which reads as no bytes. */
  readonly isNull?: boolean | undefined;
}

export interface DecodedHeader extends RecordHeader {
  readonly value: Bytes;
}

/** Key, value and header values are views of the batch. */
export interface DecodedRecord {
  readonly offset: number;
  readonly timestampMs: number;
  readonly key: Bytes | undefined;
  readonly value: Bytes;
  readonly headers: readonly DecodedHeader[];
  /** Set only for a value without bytes: true for null, and false if the record has the attribute NOT_NULL. */
  readonly isNull?: boolean | undefined;
}

/** The attribute of a record whose empty value must not become a tombstone. Kafka's clients ignore attributes. */
export const NOT_NULL = 1;

/** The field `isNull` of a record. @param valueBytes -1 stands for null. */
export function nullnessOf(attributes: number, valueBytes: number): boolean | undefined {
  if (valueBytes < 0) return true;
  return valueBytes === 0 && attributes === NOT_NULL ? false : undefined;
}

const HEADER_BYTES_MIN = 2;
const VARINT_BYTES_MAX = 10;
const NO_HEADERS: readonly DecodedHeader[] = Object.freeze([]);
/** Copied in place of an array literal (young-objects.ts). It is not frozen, because that makes the copy slow. */
const EMPTY_LIST: readonly DecodedHeader[] = [];
const EMPTY: Bytes = new Uint8Array(0);
/** The decoder is lenient: one invalid header key of a foreign producer must not make a partition unreadable. */
const TEXT = new TextDecoder('utf-8', { ignoreBOM: true });

const PlainRecord = plainConstructor(function (
  this: Assignable<DecodedRecord>,
  offset: number,
  timestampMs: number,
  key: Bytes | undefined,
  value: Bytes,
  headers: readonly DecodedHeader[],
) {
  this.offset = offset;
  this.timestampMs = timestampMs;
  this.key = key;
  this.value = value;
  this.headers = headers;
});

const PlainHeader = plainConstructor(function (this: Assignable<DecodedHeader>, key: string, value: Bytes) {
  this.key = key;
  this.value = value;
});

/**
 * The records of one whole batch, in order: all, or at most `max` from `fromOffset` on. Later records are not read, and
 * earlier ones are only skipped.
 * @throws LogError INVALID when the batch is not exactly well formed, UNSUPPORTED when it is compressed.
 */
export function decodeRecords(batch: Uint8Array, fromOffset = 0, max?: number): DecodedRecord[] {
  return new RecordDecoder(batch, fromOffset).next(max);
}

/** Decodes a batch in parts, for a reader that needs few records at a time. */
export class RecordDecoder {
  readonly #header: BatchHeader;
  readonly #cursor: Cursor;
  readonly #fromOffset: number;
  #left: number;
  #nextDelta = 0;

  /** @throws LogError as decodeRecords() */
  constructor(batch: Uint8Array, fromOffset = 0) {
    const header = readBatchHeader(batch);
    if (header.batchBytes !== batch.length) {
      throw new LogError(
        'INVALID',
        `A record batch says it has ${header.batchBytes} bytes; there are ${batch.length}.`,
      );
    }
    checkAttributes(header.attributes);
    this.#header = header;
    this.#cursor = new Cursor(batch, BATCH_OVERHEAD_BYTES, batch.length);
    this.#fromOffset = fromOffset;
    this.#left = header.recordCount;
  }

  /**
   * At most `max` records; fewer only at the end of the batch.
   * @throws LogError as decodeRecords()
   */
  next(max: number = Number.POSITIVE_INFINITY): DecodedRecord[] {
    const header = this.#header;
    const cursor = this.#cursor;
    const fromOffset = this.#fromOffset;
    const records: DecodedRecord[] = [];
    let nextDelta = this.#nextDelta;
    for (let left = this.#left; left > 0; left--) {
      const length = cursor.length();
      const end = cursor.at + length;
      const attributes = cursor.skipByte();
      const timestampMs = header.baseTimestampMs + cursor.zigzag();
      const offsetDelta = cursor.zigzag();
      if (offsetDelta < nextDelta || offsetDelta > header.lastOffsetDelta || !Number.isSafeInteger(timestampMs)) {
        throw new LogError('INVALID', `A record has offset delta ${offsetDelta} and timestamp ${timestampMs}.`);
      }
      nextDelta = offsetDelta + 1;
      if (header.baseOffset + offsetDelta < fromOffset) {
        cursor.at = end;
        continue;
      }
      const key = cursor.optionalBytes();
      const stored = cursor.optionalBytes();
      const headers = decodeHeaders(cursor, end);
      if (cursor.at !== end) throw new LogError('INVALID', `A record of ${length} bytes ends at the wrong one.`);
      const record = new PlainRecord(header.baseOffset + offsetDelta, timestampMs, key, stored ?? EMPTY, headers);
      const isNull = nullnessOf(attributes, stored?.length ?? -1);
      records.push(isNull === undefined ? record : { ...record, isNull });
      if (records.length === max) {
        this.#left = left - 1;
        this.#nextDelta = nextDelta;
        return records;
      }
    }
    this.#left = 0;
    if (cursor.left !== 0)
      throw new LogError('INVALID', `A record batch has ${cursor.left} bytes after its last record.`);
    return records;
  }
}

export function decodeHeaders(cursor: Cursor, end: number): readonly DecodedHeader[] {
  const count = cursor.zigzag();
  if (count === 0) return NO_HEADERS;
  if (count < 0 || count * HEADER_BYTES_MIN > end - cursor.at) {
    throw new LogError('INVALID', `A record claims ${count} headers in ${end - cursor.at} bytes.`);
  }
  const headers = EMPTY_LIST.slice();
  for (let left = count; left > 0; left--) {
    const key = cursor.optionalBytes();
    if (key === undefined) throw new LogError('INVALID', 'A record header has no key.');
    const value = cursor.optionalBytes();
    const header = new PlainHeader(TEXT.decode(key), value ?? EMPTY);
    headers.push(value === undefined ? { ...header, isNull: true } : header);
  }
  return headers;
}

/** A checked walk over bytes: nothing is read at or past `end`. */
export class Cursor {
  at: number;
  readonly #bytes: Uint8Array;
  readonly #end: number;
  /** The buffer of the bytes, once a view needs it. Its getter is too slow to call for each record. */
  #buffer: ArrayBuffer | undefined;

  constructor(bytes: Uint8Array, at: number, end: number) {
    this.#bytes = bytes;
    this.at = at;
    this.#end = end;
  }

  get left(): number {
    return this.#end - this.at;
  }

  /** Returns the skipped byte. */
  skipByte(): number {
    if (this.at >= this.#end) throw pastEnd();
    return this.#bytes[this.at++]!;
  }

  zigzag(): number {
    const bytes = this.#bytes;
    let at = this.at;
    if (at >= this.#end) throw pastEnd();
    let byte = bytes[at++]!;
    if (byte < 0x80) {
      this.at = at;
      return (byte >>> 1) ^ -(byte & 1);
    }
    const sign = byte & 1;
    let magnitude = (byte & 0x7f) >>> 1;
    let scale = 64;
    for (let count = 1; count < VARINT_BYTES_MAX; count++) {
      if (at >= this.#end) throw pastEnd();
      byte = bytes[at++]!;
      magnitude += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        if (magnitude > NUMBER_MAX - sign) throw new LogError('INVALID', 'A number in a record is past 2^53 - 1.');
        this.at = at;
        return sign === 0 ? magnitude : -magnitude - 1;
      }
      scale *= 128;
    }
    throw new LogError('INVALID', 'A number in a record has more than ten bytes.');
  }

  /** A length of bytes that are there. */
  length(): number {
    const length = this.zigzag();
    if (length < 0 || length > this.left) throw pastEnd();
    return length;
  }

  /** Like length(), but also allows -1, which means absent rather than empty. */
  optionalLength(): number {
    const length = this.zigzag();
    if (length < -1 || length > this.left) throw pastEnd();
    return length;
  }

  /** Returns undefined for a length of -1. */
  optionalBytes(): Bytes | undefined {
    const length = this.optionalLength();
    if (length === -1) return undefined;
    if (length === 0) return EMPTY;
    const bytes = this.#bytes;
    // This avoids subarray(): on a Buffer it returns a Buffer, whose slice() shares memory where a Uint8Array's copies.
    // What came from a socket or a file is never shared memory.
    this.#buffer ??= bytes.buffer as ArrayBuffer;
    const view = new Uint8Array(this.#buffer, bytes.byteOffset + this.at, length);
    this.at += length;
    return view;
  }
}

function pastEnd(): LogError {
  return new LogError('INVALID', 'A record runs past the end of its batch.');
}
