/**
 * Parses a JSON body whose values have a fixed shape. Three bytes of text can become a hundred bytes of memory, so a
 * large body is measured first, and is refused if it has more structure than a valid request.
 */
import { parseJson } from '../../base/json.ts';
import { LogError } from '../../protocol/index.ts';

/** A body up to this size is cheap to parse, whatever it holds. */
const UNMEASURED_BYTES_MAX = 512 * 1024;
/** The densest valid body, a full batch of records with lists of headers, has about 470,000 objects and lists. */
const CONTAINERS_MAX = 500_000;
const MEMBERS_MAX = 10_000;
const DEPTH_MAX = 1_000;

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COLON = 0x3a;
const OPEN_LIST = 0x5b;
const CLOSE_LIST = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;

/** @throws LogError TOO_LARGE or INVALID */
export function parseBody(body: Uint8Array, unmeasuredBytesMax: number = UNMEASURED_BYTES_MAX): unknown {
  if (body.length > unmeasuredBytesMax) expectBoundedShape(body);
  return parseJson(body);
}

/** Leaves errors of syntax to the parser. */
function expectBoundedShape(body: Uint8Array): void {
  /** The number of members so far in each container around the current one. */
  const outerMembers: number[] = [];
  let members = 0;
  let containers = 0;
  for (let at = 0; at < body.length; at++) {
    const byte = body[at];
    if (byte === QUOTE) at = endOfString(body, at);
    else if (byte === COLON) {
      if (++members > MEMBERS_MAX) throw tooLarge(`an object with more than ${MEMBERS_MAX} members`);
    } else if (byte === OPEN_OBJECT || byte === OPEN_LIST) {
      if (++containers > CONTAINERS_MAX) throw tooLarge(`more than ${CONTAINERS_MAX} objects and lists`);
      if (outerMembers.push(members) > DEPTH_MAX) throw tooLarge(`more than ${DEPTH_MAX} levels of nesting`);
      members = 0;
    } else if (byte === CLOSE_OBJECT || byte === CLOSE_LIST) members = outerMembers.pop() ?? 0;
  }
}

/** The position of the quote that closes the string at `start`, or the end of the body. */
function endOfString(body: Uint8Array, start: number): number {
  for (let at = body.indexOf(QUOTE, start + 1); at !== -1; at = body.indexOf(QUOTE, at + 1)) {
    let backslashes = 0;
    while (body[at - 1 - backslashes] === BACKSLASH) backslashes++;
    if (backslashes % 2 === 0) return at;
  }
  return body.length;
}

function tooLarge(what: string): LogError {
  return new LogError('TOO_LARGE', `the body has ${what}, which is more than any request may have`);
}
