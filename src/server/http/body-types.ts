/** Tells from its Content-Type what a body is, and refuses a list of records that would be stored as one value. */
import { LogError, memoized } from '../../protocol/index.ts';

/** NDJSON has no registered media type, so tools have chosen several. */
const NDJSON_NAMES = /^(application|text)\/(x-)?(ndjson|ldjson|jsonl|json-?lines)$/;

/** Returns the type without its parameters. Every name of NDJSON becomes `application/x-ndjson`. */
export const mediaTypeOf: (contentType: string) => string = memoized((contentType) => {
  const type = contentType.split(';', 1)[0]!.trim().toLowerCase();
  return NDJSON_NAMES.test(type) ? 'application/x-ndjson' : type;
});

/** The start of an envelope in Latin-1, perhaps after a byte order mark. Its list is its only member. */
const ENVELOPE = /^(?:\xef\xbb\xbf)?\s*\{\s*"(records|jobs)"\s*:\s*\[/;
const ENVELOPE_START_BYTES_MAX = 256;
const QUOTE = 0x22;
const LETTER_J = 0x6a;
const LETTER_R = 0x72;

/**
 * Checks a body that is about to become one value. `curl -d` and `fetch()` choose a type themselves, or none, so these
 * types do not show that the caller means an envelope as a value.
 * @throws LogError INVALID
 */
export function expectRawValue(type: string | undefined, body: Buffer): void {
  if (type !== undefined && type !== 'text/plain' && type !== 'application/x-www-form-urlencoded') return;
  if (!mayBeEnvelope(body)) return;
  const member = ENVELOPE.exec(body.toString('latin1', 0, ENVELOPE_START_BYTES_MAX))?.[1];
  if (member === undefined) return;
  const what = `the body is a JSON list of ${member}, but its Content-Type is ${type ?? 'missing'}`;
  const asValue = 'to store the body itself as one value, send it with Content-Type: application/octet-stream';
  throw new LogError('INVALID', `${what}; send it with Content-Type: application/json; ${asValue}`);
}

/** Rules out almost every body by the letter after its first quote, without creating a string. */
function mayBeEnvelope(body: Buffer): boolean {
  const end = Math.min(body.length, ENVELOPE_START_BYTES_MAX) - 1;
  for (let at = 0; at < end; at++) {
    const byte = body[at]!;
    if (byte === QUOTE) return body[at + 1] === LETTER_R || body[at + 1] === LETTER_J;
    // Only white space, a byte order mark and a brace precede the quote.
    if (byte > 0x20 && byte < 0x7b) return false;
  }
  return false;
}
