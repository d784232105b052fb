/** The body and content type of a webhook request. */
import { validateHeaderValue } from 'node:http';
import { isDeepStrictEqual } from 'node:util';
import { type Job, Reject } from '../queue/job.ts';

export interface Content {
  readonly type: string;
  readonly body: Uint8Array;
}

/** A job that the application or a test has built has no stored value. */
type SentJob = Pick<Job<unknown, unknown>, 'value' | 'headers'> & { readonly storedValue?: Uint8Array };

const TEXT = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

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
 * Encoding a parsed value again would round its large numbers, so the stored bytes are sent. The exception is a value
 * that a codec, a schema or the application has changed: it may have removed fields that the receiver must not see.
 */
function bodyOf({ value, storedValue }: SentJob): Uint8Array {
  if (value instanceof Uint8Array) return value;
  const json = JSON.stringify(value) ?? '';
  if (storedValue !== undefined && isSameJson(storedValue, json)) return storedValue;
  return Buffer.from(typeof value === 'string' ? value : json);
}

function isSameJson(stored: Uint8Array, json: string): boolean {
  try {
    const normalized = JSON.stringify(JSON.parse(TEXT.decode(stored)));
    // A schema may have changed only the order of the fields.
    return normalized === json || isDeepStrictEqual(JSON.parse(normalized), JSON.parse(json));
  } catch {
    // The stored bytes are not JSON.
    return false;
  }
}
