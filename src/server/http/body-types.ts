/** Tells from its Content-Type what a body is, and refuses a list of records that would be stored as one value. */
import { LogError, memoized } from '../../protocol/index.ts';

/** NDJSON has no registered media type, so tools have chosen several. */
const NDJSON_NAMES = /^(application|text)\/(x-)?(ndjson|ldjson|jsonl|json-?lines)$/;

/** Returns the type without its parameters. Every name of NDJSON becomes `application/x-ndjson`. */
export const mediaTypeOf: (contentType: string) => string = memoized((contentType) => {
  const type = contentType.split(';', 1)[0]!.trim().toLowerCase();
  return NDJSON_NAMES.test(type) ? 'application/x-ndjson' : type;
});

/** These types say what the body is, so that no mistake is possible. */
const DECLARED_TYPES: readonly unknown[] = ['application/json', 'application/x-ndjson', 'application/octet-stream'];

/** The patterns match Latin-1. A body may begin with a byte order mark. */
const OPENING = String.raw`^(?:\xef\xbb\xbf)?\s*\{\s*`;
const RECORD_MEMBER = String.raw`"(?:(?:key|value)(?:Base64)?|headers|isNull|timestamp|topic|partition|offset)"\s*:`;
/** The list of an envelope is its only member. */
const ENVELOPE = new RegExp(String.raw`${OPENING}"(records|jobs)"\s*:\s*\[`);
const FIRST_RECORD = new RegExp(`${OPENING}${RECORD_MEMBER}`);
/** No single JSON value contains this. It needs no line break, because `curl -d @FILE` removes those. */
const NEXT_RECORD = new RegExp(String.raw`\}\s*\{\s*${RECORD_MEMBER}`);
const VALUE_MEMBER = /"value(?:Base64)?"\s*:\s*"/;
const START_BYTES_MAX = 256;
const OPEN_OBJECT = 0x7b;

/**
 * Checks a body that may be about to become one value. Tools choose a type themselves, and users guess one, so only
 * `application/octet-stream` shows that the caller means a list of records as a value.
 * @throws LogError INVALID
 */
export function expectRawValue(type: string | undefined, body: Buffer): void {
  if (DECLARED_TYPES.includes(type) || !beginsWithObject(body)) return;
  const start = body.toString('latin1', 0, START_BYTES_MAX);
  const member = ENVELOPE.exec(start)?.[1];
  if (member !== undefined) throw wrongType(`a JSON list of ${member}`, type, 'application/json');
  if (!FIRST_RECORD.test(start)) return;
  const text = body.toString('latin1');
  if (NEXT_RECORD.test(text) && VALUE_MEMBER.test(text)) {
    throw wrongType('a sequence of JSON records', type, 'application/x-ndjson');
  }
}

/** Rules out most bodies without creating a string. */
function beginsWithObject(body: Buffer): boolean {
  const end = Math.min(body.length, START_BYTES_MAX);
  for (let at = 0; at < end; at++) {
    const byte = body[at]!;
    // This skips white space and a byte order mark.
    if (byte > 0x20 && byte < 0x80) return byte === OPEN_OBJECT;
  }
  return false;
}

function wrongType(content: string, type: string | undefined, rightType: string): LogError {
  const what = `the body is ${content}, but its Content-Type is ${type ?? 'missing'}`;
  const asValue = 'to store the body itself as one value, send it with Content-Type: application/octet-stream';
  return new LogError('INVALID', `${what}; send it with Content-Type: ${rightType}; ${asValue}`);
}
