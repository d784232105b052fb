/**
 * Parses and checks incoming JSON, and converts records to and from JSON. HTTP and the command
 * line share it, so that what one of them shows can be sent to the other as it is.
 *
 * The bytes of a record are text in `value` and `key`, or base64 in `valueBase64` and `keyBase64`; output uses base64
 * exactly when the bytes are not valid UTF-8. Headers are an object of strings; where that would lose something they
 * are a list of {key, value | valueBase64} instead. Both forms are accepted.
 */
import { isUtf8 } from 'node:buffer';
import {
  FIELD_CHECKS,
  type Fields,
  integerOf,
  LogError,
  type NewRecord,
  objectOf,
  type RecordHeader,
} from '../protocol/index.ts';
import { describeSyntaxError } from './json-text.ts';

/** This decoder strips a byte-order mark, which many editors and shells prepend. */
const utf8 = new TextDecoder('utf-8', { fatal: true });

/** Parses UTF-8 JSON. @param what The name of the input in the error message. */
export function parseJson(bytes: Uint8Array, what = 'the body'): unknown {
  try {
    return JSON.parse(utf8.decode(bytes));
  } catch {
    // The parser's own message quotes the input, and payload must not come back in errors or reach the log.
    if (isUtf16(bytes)) throw new LogError('INVALID', `${what} is UTF-16: send it as UTF-8`);
    const problem = isUtf8(bytes) ? describeSyntaxError(utf8.decode(bytes)) : 'it has bytes of another encoding';
    throw new LogError('INVALID', `${what} is not valid JSON in UTF-8: ${problem}`);
  }
}

/** JSON begins with two ASCII characters, so that one of the first two bytes is zero, or they are a byte-order mark. */
function isUtf16([first, second]: Uint8Array): boolean {
  const mark = ((first ?? 1) << 8) | (second ?? 1);
  return mark === 0xfeff || mark === 0xfffe || (mark & 0xff) === 0 || mark >>> 8 === 0;
}

interface RecordContent {
  readonly key: Uint8Array | undefined;
  readonly value: Uint8Array;
  readonly headers: readonly RecordHeader[];
}

const RECORD_FIELDS = ['value', 'valueBase64', 'key', 'keyBase64', 'isNull', 'headers', 'timestamp'];
/**
 * The position of a record that was read. These fields are accepted and ignored, so that the record can be sent again.
 */
const POSITION_FIELDS = ['topic', 'partition', 'offset', 'appendTime'];
const ACCEPTED_FIELDS = [...RECORD_FIELDS, ...POSITION_FIELDS];

/** @throws LogError INVALID, naming the field and never its content. */
export function recordOfJson(json: unknown): NewRecord {
  const fields = objectOf(json, ACCEPTED_FIELDS, 'a record');
  const value = bytesOf(fields, 'value');
  if (value === undefined) throw new LogError('INVALID', 'a record must have value or valueBase64');
  return {
    value,
    key: bytesOf(fields, 'key'),
    headers: headersOf(fields.headers),
    ...(fields.isNull !== undefined && { isNull: FIELD_CHECKS.flag(fields.isNull, 'isNull') }),
    ...(fields.timestamp !== undefined && { timestampMs: integerOf(fields.timestamp, 'timestamp', 0) }),
  };
}

/**
 * Adds what the record holds to `json`, which has its position and times. Spreading objects would take twice as long,
 * and a response has thousands of records.
 */
export function withContent<T extends object>(json: T, { key, value, headers }: RecordContent): T {
  const fields = json as Record<string, unknown>;
  if (key === undefined) fields.key = null;
  else addBytes(fields, 'key', 'keyBase64', key);
  addBytes(fields, 'value', 'valueBase64', value);
  fields.headers = headers.length === 0 ? {} : jsonOfHeaders(headers);
  return json;
}

function bytesOf(fields: Fields, name: 'value' | 'key'): Uint8Array | undefined {
  const text = fields[name];
  const base64 = name === 'key' ? fields.keyBase64 : fields.valueBase64;
  if (text !== undefined && base64 !== undefined) {
    throw new LogError('INVALID', `${name} and ${name}Base64 exclude each other`);
  }
  if (base64 !== undefined) return fromBase64(base64, `${name}Base64`);
  if (text === undefined || (name === 'key' && text === null)) return undefined;
  return fromText(text, name);
}

function fromText(text: unknown, name: string): Uint8Array {
  if (typeof text !== 'string') {
    const remedy = 'to store JSON, send its text as a string';
    throw new LogError('INVALID', `${name} must be a string, not ${jsonTypeOf(text)}; ${remedy}`);
  }
  // Half a surrogate pair has no bytes in UTF-8; encoding would quietly store something else.
  if (/\p{Surrogate}/u.test(text)) {
    throw new LogError('INVALID', `${name} must be well-formed text; other bytes go in base64`);
  }
  return Buffer.from(text, 'utf8');
}

/** @throws LogError INVALID */
export function fromBase64(text: unknown, name: string): Uint8Array {
  if (typeof text !== 'string') throw new LogError('INVALID', `${name} must be a string, not ${jsonTypeOf(text)}`);
  if (text.length % 4 !== 0 || !/^[A-Za-z0-9+/]*={0,2}$/.test(text)) {
    throw new LogError('INVALID', `${name} must be base64 with its padding`);
  }
  return Buffer.from(text, 'base64');
}

function headersOf(value: unknown): readonly RecordHeader[] {
  if (value === undefined) return [];
  if (Array.isArray(value)) {
    return value.map((item) => {
      const fields = objectOf(item, ['key', 'value', 'valueBase64'], 'a header');
      const bytes = bytesOf(fields, 'value');
      if (bytes === undefined) throw new LogError('INVALID', 'a header must have value or valueBase64');
      return { key: headerKey(fields.key), value: bytes };
    });
  }
  if (typeof value !== 'object' || value === null) {
    throw new LogError('INVALID', 'headers must be an object of strings or a list of {key, value}');
  }
  return Object.entries(value).map(([key, text]) => ({ key: headerKey(key), value: fromText(text, 'a header') }));
}

function headerKey(key: unknown): string {
  if (typeof key !== 'string') {
    throw new LogError('INVALID', `the key of a header must be a string, not ${jsonTypeOf(key)}`);
  }
  if (/\p{Surrogate}/u.test(key)) {
    throw new LogError('INVALID', 'the key of a header must be well-formed text');
  }
  return key;
}

function jsonTypeOf(value: unknown): string {
  if (value === null || value === undefined) return value === null ? 'null' : 'missing';
  if (typeof value === 'object') return Array.isArray(value) ? 'an array' : 'an object';
  return `a ${typeof value}`;
}

function addBytes(json: Record<string, unknown>, text: string, base64: string, bytes: Uint8Array): object {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (isUtf8(buffer)) json[text] = buffer.toString('utf8');
  else json[base64] = buffer.toString('base64');
  return json;
}

export function jsonOfHeaders(headers: readonly RecordHeader[]): unknown {
  // fromEntries defines own properties, so a header called __proto__ is treated like any other.
  const texts = Object.fromEntries(headers.map(({ key, value }) => [key, Buffer.from(value).toString('utf8')]));
  // In an object, a repeated key appears once, and a key like "7" moves before the others.
  const names = Object.keys(texts);
  const isPlain = names.length === headers.length && headers.every((h, at) => h.key === names[at] && isUtf8(h.value));
  return isPlain ? texts : headers.map(({ key, value }) => addBytes({ key }, 'value', 'valueBase64', value));
}
