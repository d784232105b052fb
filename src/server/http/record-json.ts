/**
 * Writes the records of stored batches as JSON, straight into bytes. The output is that of shownRecord() and
 * JSON.stringify(), without their objects and strings for each record, and the same batches are refused as by
 * decodeRecords(). A property test compares both.
 */
import { isUtf8 } from 'node:buffer';
import { jsonOfHeaders } from '../../base/record-json.ts';
import {
  BATCH_OVERHEAD_BYTES,
  Cursor,
  checkAttributes,
  decodeHeaders,
  LogError,
  nullnessOf,
  readBatchHeader,
} from '../../protocol/index.ts';

/** Every page begins in this buffer. Pages are written synchronously, so one is enough. */
const SCRATCH = Buffer.allocUnsafeSlow(1024 * 1024);
const [QUOTE, BACKSLASH, SPACE, NOT_ASCII] = [0x22, 0x5c, 0x20, 0x80];
const CONTROL_ESCAPES = Array.from({ length: SPACE }, (_, code) =>
  JSON.stringify(String.fromCharCode(code)).slice(1, -1),
);

/** A page of records: the elements of a JSON array, or NDJSON lines. It must be finished before the next one begins. */
export class RecordJson {
  readonly #isNdjson: boolean;
  readonly #isUnmarkedNull: boolean | undefined;
  readonly #marksHeaders: boolean;
  #bytes = SCRATCH;
  #at = 0;
  #count = 0;
  #lastOffset: number | undefined;

  /** @param isUnmarkedNull The field `isNull` of an empty value whose record has no mark. */
  constructor(isNdjson: boolean, isUnmarkedNull?: boolean, marksHeaders = false) {
    this.#marksHeaders = marksHeaders;
    this.#isUnmarkedNull = isUnmarkedNull;
    this.#isNdjson = isNdjson;
  }

  get count(): number {
    return this.#count;
  }

  get lastOffset(): number | undefined {
    return this.#lastOffset;
  }

  /**
   * Adds the records of a batch from an offset on, until the page has `limit` records.
   * @returns the offset of the first record that did not fit, if there is one.
   * @throws LogError as decodeRecords(). Nothing of the batch is added then.
   */
  addBatch(batch: Uint8Array, fromOffset: number, limit: number, appendTime: number | undefined): number | undefined {
    const [at, count, lastOffset] = [this.#at, this.#count, this.#lastOffset];
    try {
      return this.#addRecords(batch, fromOffset, limit, appendTime === undefined ? '' : `,"appendTime":${appendTime}`);
    } catch (error) {
      [this.#at, this.#count, this.#lastOffset] = [at, count, lastOffset];
      throw error;
    }
  }

  addText(text: string): void {
    this.#reserve(Buffer.byteLength(text));
    this.#at += this.#bytes.write(text, this.#at);
  }

  /** Returns a copy of the page. */
  finish(): Buffer {
    return Buffer.from(this.#bytes.subarray(0, this.#at));
  }

  #addRecords(batch: Uint8Array, fromOffset: number, limit: number, appendTime: string): number | undefined {
    const { batchBytes, attributes, recordCount, baseOffset, baseTimestampMs, lastOffsetDelta } =
      readBatchHeader(batch);
    if (batchBytes !== batch.length) throw malformed('is not as long as it says');
    checkAttributes(attributes);
    const cursor = new Cursor(batch, BATCH_OVERHEAD_BYTES, batch.length);
    // Neighbors usually have the same times, so their text is reused.
    let [shownMs, times] = [Number.NaN, ''];
    for (let left = recordCount, deltaMin = 0; left > 0; left -= 1) {
      const end = cursor.length() + cursor.at;
      const recordAttributes = cursor.skipByte();
      const timestampMs = baseTimestampMs + cursor.zigzag();
      const delta = cursor.zigzag();
      if (delta < deltaMin || delta > lastOffsetDelta || !Number.isSafeInteger(timestampMs)) {
        throw malformed(`has a record with offset delta ${delta} and timestamp ${timestampMs}`);
      }
      deltaMin = delta + 1;
      const offset = baseOffset + delta;
      if (offset < fromOffset) {
        cursor.at = end;
        continue;
      }
      const keyBytes = cursor.optionalLength();
      const keyAt = cursor.at;
      cursor.at += Math.max(0, keyBytes);
      const valueLength = cursor.optionalLength();
      const valueBytes = Math.max(0, valueLength);
      const valueAt = cursor.at;
      cursor.at += valueBytes;
      const headers = decodeHeaders(cursor, end);
      if (cursor.at !== end) throw malformed('has a record that ends at the wrong byte');
      if (this.#count === limit) return offset;

      if (timestampMs !== shownMs) [shownMs, times] = [timestampMs, `,"timestamp":${timestampMs}${appendTime}`];
      this.#addAscii(this.#count === 0 || this.#isNdjson ? '{"offset":' : ',{"offset":');
      this.#addAscii(String(offset));
      this.#addAscii(times);
      if (keyBytes === -1) this.#addAscii(',"key":null');
      else this.#addField(',"key', batch, keyAt, keyAt + keyBytes);
      this.#addField(',"value', batch, valueAt, valueAt + valueBytes);
      if (valueBytes === 0) this.#addIsNull(nullnessOf(recordAttributes, valueLength));
      if (headers.length === 0) this.#addAscii(',"headers":{}}');
      else this.addText(`,"headers":${JSON.stringify(jsonOfHeaders(headers, this.#marksHeaders))}}`);
      if (this.#isNdjson) this.#addAscii('\n');
      this.#count += 1;
      this.#lastOffset = offset;
    }
    if (cursor.left !== 0) throw malformed(`has ${cursor.left} bytes after its last record`);
    return undefined;
  }

  #addIsNull(isNull: boolean | undefined): void {
    const shown = isNull ?? this.#isUnmarkedNull;
    if (shown !== undefined) this.#addAscii(`,"isNull":${shown}`);
  }

  /** Adds bytes as text if they are UTF-8, and else as base64. @param name Lacks its closing quote. */
  #addField(name: string, batch: Uint8Array, start: number, end: number): void {
    this.#addAscii(name);
    const afterName = this.#at;
    this.#addAscii('":"');
    if (!this.#addEscaped(batch, start, end)) {
      this.#at = afterName;
      this.#addAscii('Base64":"');
      this.addText(Buffer.from(batch.buffer, batch.byteOffset + start, end - start).toString('base64'));
    }
    this.#addAscii('"');
  }

  /** Adds the content of a JSON string. Returns false, after adding a part of it, if the bytes are not UTF-8. */
  #addEscaped(batch: Uint8Array, start: number, end: number): boolean {
    let seenBits = 0;
    let isChecked = false;
    // The positions of a cursor are floating-point numbers to V8, which would make the inner loop several times slower.
    const last = end | 0;
    for (let from = start | 0; from < last; from += 1) {
      this.#reserve(2 * (last - from));
      const bytes = this.#bytes;
      let at = this.#at | 0;
      for (; from < last; from += 1) {
        const byte = batch[from]!;
        if (byte < SPACE) break;
        if (byte === QUOTE || byte === BACKSLASH) bytes[at++] = BACKSLASH;
        bytes[at++] = byte;
        seenBits |= byte;
      }
      this.#at = at;
      if (from === last) break;
      // Binary values have many control characters, which take up to six bytes each.
      if (seenBits >= NOT_ASCII && !isChecked && !isUtf8(batch.subarray(start, end))) return false;
      isChecked ||= seenBits >= NOT_ASCII;
      this.#addAscii(CONTROL_ESCAPES[batch[from]!]!);
    }
    return seenBits < NOT_ASCII || isChecked || isUtf8(batch.subarray(start, end));
  }

  /** Appends short ASCII text byte by byte, which is faster than a call of Buffer.write(). */
  #addAscii(text: string): void {
    this.#reserve(text.length);
    const bytes = this.#bytes;
    const at = this.#at;
    for (let from = 0; from < text.length; from += 1) bytes[at + from] = text.charCodeAt(from);
    this.#at = at + text.length;
  }

  #reserve(count: number): void {
    if (this.#at + count <= this.#bytes.length) return;
    const grown = Buffer.allocUnsafeSlow(Math.max(2 * this.#bytes.length, this.#at + count));
    this.#bytes.copy(grown, 0, 0, this.#at);
    this.#bytes = grown;
  }
}

function malformed(what: string): LogError {
  return new LogError('INVALID', `A record batch ${what}.`);
}
