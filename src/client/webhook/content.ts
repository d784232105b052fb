/** The body and content type of a webhook request. */
import { validateHeaderValue } from 'node:http';
import { isDeepStrictEqual } from 'node:util';
import { isBytes, losslessJson, parseExact, stringifyExact } from '../../protocol/index.ts';
import { type Job, Reject } from '../queue/job.ts';

export interface Content {
  readonly type: string;
  readonly body: Uint8Array;
}

/** A job that the application or a test has built has no stored value. */
type SentJob = Pick<Job<unknown, unknown>, 'value' | 'headers'> & { readonly storedValue?: Uint8Array };

const TEXT = new TextDecoder('utf-8', { fatal: true });
/** A string or a number in valid JSON. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** @throws Reject if the record's content type cannot be sent. */
export function contentOf(job: SentJob): Content {
  const header = job.headers.find(({ key }) => key.toLowerCase() === 'content-type');
  // Node.js sends each character as one byte, so that these arrive as they are.
  const type = header === undefined ? 'application/json' : Buffer.from(header.value).toString('latin1');
  try {
    validateHeaderValue('content-type', type);
  } catch (cause) {
    throw new Reject('its header content-type is not valid in HTTP', { cause });
  }
  return { type, body: bodyOf(job) };
}

/**
 * Parsing may round numbers, so the stored JSON is sent. The exception is a value that a codec, a schema or the
 * application has changed: it may have removed fields that the receiver must not see.
 */
function bodyOf({ value, storedValue }: SentJob): Uint8Array {
  if (isBytes(value)) return value;
  if (typeof value === 'string') return Buffer.from(value);
  if (value === undefined) return Buffer.alloc(0);
  const stored = storedValue && parse(storedValue);
  // A schema may have changed only the order of the fields.
  if (stored !== undefined && isDeepStrictEqual(parseExact(stored.text), value)) return Buffer.from(stored.text);
  const json = losslessJson(value);
  if (stored === undefined) return Buffer.from(json);
  const sent = parseExact(json);
  if (JSON.stringify(stored.value) === json || isDeepStrictEqual(stored.value, sent)) return Buffer.from(stored.text);
  const literals: unknown = JSON.parse(
    stored.text.replace(TOKEN, (token) => (token[0] === '"' ? token : `"${token}"`)),
  );
  return Buffer.from(encode(sent, stored.value, literals));
}

/** @returns undefined if the bytes are not JSON. */
function parse(bytes: Uint8Array): { readonly text: string; readonly value: unknown } | undefined {
  try {
    const text = TEXT.decode(bytes);
    return { text, value: JSON.parse(text) };
  } catch {
    return undefined;
  }
}

/**
 * The JSON of `sent`. A number that `stored` has at the same path keeps its stored digits.
 * @param literals `stored` with the source text of each number in its place.
 */
function encode(sent: unknown, stored: unknown, literals: unknown): string {
  // A large number of the application is a bigint with the same digits here.
  const isNumeric = typeof sent === 'number' || typeof sent === 'bigint';
  if (isNumeric && typeof stored === 'number' && String(sent) === String(stored)) return literals as string;
  // In an array of another length, the same index may be another item.
  if (!isObject(sent) || !isObject(stored) || lengthOf(sent) !== lengthOf(stored)) return stringifyExact(sent);
  const field = (key: string): string => encode(sent[key], stored[key], (literals as typeof stored)[key]);
  const keys = Object.keys(sent);
  if (Array.isArray(sent)) return `[${keys.map(field).join(',')}]`;
  return `{${keys.map((key) => `${JSON.stringify(key)}:${field(key)}`).join(',')}}`;
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null;
}

function lengthOf(value: object): number | undefined {
  return Array.isArray(value) ? value.length : undefined;
}
