/**
 * The JSON form of a record. The server, the command line, the client and the console share it, so that each of them
 * accepts what another one has written. It also runs in browsers.
 *
 * The bytes of a record are text in `value` and `key`, or base64 in `valueBase64` and `keyBase64`; output uses base64
 * exactly when the bytes are not valid UTF-8. Headers are an object of strings; where that would lose something they
 * are a list of {key, value | valueBase64} instead. Both forms are accepted. Only a value without bytes has `isNull`,
 * which a header can have only in the list.
 */
import { expectEmptyIfNull } from '../protocol/empty-values.ts';
import {
  DELETING_MARKERS,
  FIELD_CHECKS,
  type Fields,
  integerOf,
  LogError,
  markerIn,
  type NewRecord,
  objectOf,
  RECORD_HEADERS_MAX,
  type RecordHeader,
} from '../protocol/index.ts';

/** Browsers have no Buffer, which converts several times faster than the standard functions. */
const OPTIONAL = globalThis as {
  readonly Buffer?: {
    from(text: string, encoding: 'utf8' | 'base64'): Uint8Array;
    from(buffer: ArrayBufferLike, start: number, length: number): { toString(encoding: 'base64'): string };
  };
};
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder('utf-8', { ignoreBOM: true });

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
const DELETION = 'to delete a key, send {"key": "...", "value": "", "isNull": true}';

/**
 * @param headersMax The limit for a record without `offset`.
 * @throws LogError INVALID, naming the field and never its content.
 */
export function recordOfJson(json: unknown, headersMax: number = RECORD_HEADERS_MAX): NewRecord {
  if (typeof json === 'object' && json !== null && 'marker' in json) throw deletionCopied();
  const fields = objectOf(json, ACCEPTED_FIELDS, 'a record');
  if (fields.value === null) {
    throw new LogError('INVALID', `value must be a string, not null; ${DELETION}; to store JSON's null, send "null"`);
  }
  const value = bytesOf(fields, 'value');
  if (value === undefined) throw new LogError('INVALID', `a record must have value or valueBase64; ${DELETION}`);
  expectEmptyIfNull(value, fields.isNull);
  const offset = typeof fields.offset === 'number' ? fields.offset : undefined;
  if (offset === undefined && fields.partition !== undefined && fields.partition !== null) {
    const remedy = 'remove it, or name the partition of the whole append with ?partition=N or --partition';
    throw new LogError('INVALID', `a new record cannot have the field partition; ${remedy}`);
  }
  const earliestMs = offset === undefined ? 0 : Number.MIN_SAFE_INTEGER;
  // A record that was read may come from Kafka, which has no limit on headers.
  const headers = headersOf(fields.headers, offset === undefined ? headersMax : Number.POSITIVE_INFINITY);
  if (offset !== undefined && value.length === 0 && DELETING_MARKERS.includes(markerIn(headers) ?? '')) {
    throw deletionCopied();
  }
  return {
    value,
    ...(offset !== undefined && { offset }),
    key: bytesOf(fields, 'key'),
    headers,
    ...(fields.isNull !== undefined && { isNull: FIELD_CHECKS.flag(fields.isNull, 'isNull') }),
    ...(fields.timestamp !== undefined && { timestampMs: integerOf(fields.timestamp, 'timestamp', earliestMs) }),
  };
}

function deletionCopied(): LogError {
  const what = 'a record that was read is a marker that deletes records of its stream, and cannot be appended again';
  const remedy = "skip it, as consume does with --no-markers, or delete the target's stream to pass the deletion on";
  return new LogError('INVALID', `${what}; ${remedy}`);
}

/**
 * Adds what the record holds to `json`, which has its position and times. Spreading objects would take twice as long,
 * and a response has thousands of records.
 * @param isNull Shown only if it is given, and the value is empty.
 * @param marksHeaders Whether null headers get `isNull`.
 */
export function withContent<T extends object>(
  json: T,
  { key, value, headers }: RecordContent,
  isNull?: boolean,
  marksHeaders = false,
): T {
  const fields = json as Record<string, unknown>;
  if (key === undefined) fields.key = null;
  else addBytes(fields, 'key', 'keyBase64', key);
  addBytes(fields, 'value', 'valueBase64', value);
  fields.headers = headers.length === 0 ? {} : jsonOfHeaders(headers, marksHeaders);
  if (isNull !== undefined && value.length === 0) fields.isNull = isNull;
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
  if (!text.isWellFormed()) {
    throw new LogError('INVALID', `${name} must be well-formed text; other bytes go in base64`);
  }
  return OPTIONAL.Buffer?.from(text, 'utf8') ?? ENCODER.encode(text);
}

/** @throws LogError INVALID */
export function fromBase64(text: unknown, name: string): Uint8Array {
  if (typeof text !== 'string') throw new LogError('INVALID', `${name} must be a string, not ${jsonTypeOf(text)}`);
  if (text.length % 4 !== 0 || !/^[A-Za-z0-9+/]*={0,2}$/.test(text)) {
    throw new LogError('INVALID', `${name} must be base64 with its padding`);
  }
  return OPTIONAL.Buffer?.from(text, 'base64') ?? Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
}

function headersOf(value: unknown, countMax: number): readonly RecordHeader[] {
  if (value === undefined) return [];
  if (Array.isArray(value)) {
    expectHeaderCount(value.length, countMax);
    return value.map((item) => {
      const fields = objectOf(item, ['key', 'value', 'valueBase64', 'isNull'], 'a header');
      const bytes = bytesOf(fields, 'value');
      if (bytes === undefined) throw new LogError('INVALID', 'a header must have value or valueBase64');
      const isNull = fields.isNull !== undefined && FIELD_CHECKS.flag(fields.isNull, 'isNull');
      expectEmptyIfNull(bytes, isNull);
      return { key: headerKey(fields.key), value: bytes, ...(isNull && { isNull }) };
    });
  }
  if (typeof value !== 'object' || value === null) {
    throw new LogError('INVALID', 'headers must be an object of strings or a list of {key, value}');
  }
  const entries = Object.entries(value);
  expectHeaderCount(entries.length, countMax);
  return entries.map(([key, text]) => ({ key: headerKey(key), value: fromText(text, 'a header') }));
}

function expectHeaderCount(count: number, countMax: number): void {
  if (count > countMax) throw new LogError('INVALID', `A record has at most ${countMax} headers, not ${count}.`);
}

function headerKey(key: unknown): string {
  if (typeof key !== 'string') {
    throw new LogError('INVALID', `the key of a header must be a string, not ${jsonTypeOf(key)}`);
  }
  if (!key.isWellFormed()) {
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
  const decoded = textIn(bytes);
  if (decoded === undefined) json[base64] = base64Of(bytes);
  else json[text] = decoded;
  return json;
}

/** Decodes UTF-8, keeping a byte order mark. Returns undefined for invalid UTF-8. */
export function textIn(bytes: Uint8Array): string | undefined {
  // A strict decoder would throw, which costs more than this check for the usual small values.
  const text = DECODER.decode(bytes);
  if (!text.includes('\uFFFD')) return text;
  const again = ENCODER.encode(text);
  return again.length === bytes.length && again.every((byte, at) => byte === bytes[at]) ? text : undefined;
}

export function base64Of(bytes: Uint8Array): string {
  const buffer = OPTIONAL.Buffer?.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (buffer !== undefined) return buffer.toString('base64');
  let text = '';
  for (const byte of bytes) text += String.fromCharCode(byte);
  return btoa(text);
}

export function jsonOfHeaders(headers: readonly RecordHeader[], marksNull = false): unknown {
  if (marksNull && headers.some(({ isNull }) => isNull)) return headerListOf(headers);
  // fromEntries defines own properties, so a header called __proto__ is treated like any other.
  const texts = Object.fromEntries(headers.map(({ key, value }) => [key, textIn(value)]));
  // In an object, a repeated key appears once, and a key like "7" moves before the others.
  const names = Object.keys(texts);
  const isPlain =
    names.length === headers.length && headers.every(({ key }, at) => key === names[at] && texts[key] !== undefined);
  return isPlain ? texts : headerListOf(headers, false);
}

/** The form of headers that can express all of them. */
export function headerListOf(headers: readonly RecordHeader[], marksNull = true): readonly object[] {
  return headers.map(({ key, value, isNull }) => {
    const json = addBytes({ key }, 'value', 'valueBase64', value);
    return marksNull && isNull === true ? { ...json, isNull } : json;
  });
}
