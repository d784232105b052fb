/**
 * The messages in a JSON body: the elements of an array, each with the bytes that the client wrote, or its value.
 * One pass checks the syntax and finds the elements. JSON.parse() tells no positions, and its values would take fifty
 * times the memory of the text. A property test compares both.
 */
import { isUtf8 } from 'node:buffer';
import { invalidJson } from '../../base/json.ts';
import { BATCH_BYTES_MAX, BATCH_RECORDS_MAX, LogError } from '../../protocol/index.ts';

const SPACE = 0x20;
const QUOTE = 0x22;
const COMMA = 0x2c;
const COLON = 0x3a;
const BACKSLASH = 0x5c;
const OPEN_LIST = 0x5b;
const CLOSE_LIST = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;
const MINUS = 0x2d;
const PLUS = 0x2b;
const POINT = 0x2e;
const ZERO = 0x30;
const LETTER_E = 0x65;
const LETTER_U = 0x75;
const LOWER_CASE_BIT = 0x20;
const BYTE_ORDER_MARK = [0xef, 0xbb, 0xbf];
const LITERALS = ['true', 'false', 'null'].map((text) => Buffer.from(text));

const WHITE_SPACE = setOf(' \t\r\n');
const DIGITS = setOf('0123456789');
const HEX_DIGITS = setOf('0123456789abcdefABCDEF');
const SHORT_ESCAPES = setOf('"\\/bfnrt');
/** The bytes that stand for themselves in a string. */
const PLAIN = Uint8Array.from({ length: 256 }, (_, byte) =>
  Number(byte >= SPACE && byte !== QUOTE && byte !== BACKSLASH),
);

/** The position that the functions below return after a syntax error. */
const MALFORMED = -1;

/** @throws LogError TOO_LARGE; INVALID when the body is not JSON. */
export function jsonElements(sent: Uint8Array): Uint8Array[] {
  if (sent.length > BATCH_BYTES_MAX) {
    const details = { limitBytes: BATCH_BYTES_MAX, actualBytes: sent.length };
    throw new LogError('TOO_LARGE', `A request appends at most ${BATCH_BYTES_MAX} bytes to a stream.`, { details });
  }
  const skipped = BYTE_ORDER_MARK.every((byte, at) => sent[at] === byte) ? BYTE_ORDER_MARK.length : 0;
  // The views of a plain array are cheaper than those of a Buffer.
  const body = new Uint8Array(sent.buffer, sent.byteOffset + skipped, sent.length - skipped);
  const elements = elementsOf(body);
  if (elements === undefined || !isUtf8(body)) throw invalidJson(sent);
  return elements;
}

/** Returns undefined after a syntax error. */
function elementsOf(body: Uint8Array): Uint8Array[] | undefined {
  const start = after(WHITE_SPACE, body, 0);
  if (body[start] !== OPEN_LIST) return afterValue(body, start) === body.length ? [body] : undefined;
  const elements: Uint8Array[] = [];
  let at = after(WHITE_SPACE, body, start + 1);
  if (body[at] !== CLOSE_LIST) {
    at = start;
    do {
      const from = at + 1;
      at = afterValue(body, from);
      if (at === MALFORMED) return undefined;
      if (elements.push(body.subarray(from, at)) > BATCH_RECORDS_MAX) {
        throw new LogError('TOO_LARGE', `A request appends at most ${BATCH_RECORDS_MAX} records to a stream.`);
      }
    } while (body[at] === COMMA);
  }
  return body[at] === CLOSE_LIST && after(WHITE_SPACE, body, at + 1) === body.length ? elements : undefined;
}

/** Skips a value and the white space around it. It does not recurse, because a body may nest to any depth. */
function afterValue(body: Uint8Array, start: number): number {
  /** The closing bytes of the containers around the innermost one. */
  const outer: number[] = [];
  /** The closing byte of the innermost container, or 0 outside of all. */
  let closer = 0;
  let at = start;
  // Each iteration reads the start of a value, with its key.
  for (;;) {
    if (closer === CLOSE_OBJECT) at = afterKey(body, at);
    if (at === MALFORMED) return MALFORMED;
    at = after(WHITE_SPACE, body, at);
    const first = body[at];
    if (first === OPEN_OBJECT || first === OPEN_LIST) {
      outer.push(closer);
      closer = first === OPEN_OBJECT ? CLOSE_OBJECT : CLOSE_LIST;
      at = after(WHITE_SPACE, body, at + 1);
      if (body[at] !== closer) continue;
    } else {
      at = first === QUOTE ? afterString(body, at) : afterScalar(body, at);
      if (at === MALFORMED) return MALFORMED;
      at = after(WHITE_SPACE, body, at);
    }
    while (closer !== 0 && body[at] === closer) {
      closer = outer.pop()!;
      at = after(WHITE_SPACE, body, at + 1);
    }
    if (closer === 0) return at;
    if (body[at] !== COMMA) return MALFORMED;
    at += 1;
  }
}

/** Skips the name of a member and its colon. */
function afterKey(body: Uint8Array, start: number): number {
  const quote = after(WHITE_SPACE, body, start);
  const end = body[quote] === QUOTE ? afterString(body, quote) : MALFORMED;
  if (end === MALFORMED) return MALFORMED;
  const colon = after(WHITE_SPACE, body, end);
  return body[colon] === COLON ? colon + 1 : MALFORMED;
}

function afterString(body: Uint8Array, quote: number): number {
  for (let at = after(PLAIN, body, quote + 1); ; at = after(PLAIN, body, at + 2)) {
    if (body[at] === QUOTE) return at + 1;
    if (body[at] !== BACKSLASH) return MALFORMED;
    const escaped = body[at + 1] ?? 0;
    const isValid = escaped === LETTER_U ? after(HEX_DIGITS, body, at + 2) >= at + 6 : SHORT_ESCAPES[escaped] === 1;
    if (!isValid) return MALFORMED;
  }
}

/** Skips a number, true, false or null. */
function afterScalar(body: Uint8Array, start: number): number {
  const first = body[start] ?? 0;
  if (first !== MINUS && DIGITS[first] === 0) {
    const literal = LITERALS.find((bytes) => bytes.every((byte, at) => body[start + at] === byte));
    return literal === undefined ? MALFORMED : start + literal.length;
  }
  let at = first === MINUS ? start + 1 : start;
  at = body[at] === ZERO ? at + 1 : afterDigits(body, at);
  if (at !== MALFORMED && body[at] === POINT) at = afterDigits(body, at + 1);
  if (at === MALFORMED || ((body[at] ?? 0) | LOWER_CASE_BIT) !== LETTER_E) return at;
  return afterDigits(body, body[at + 1] === PLUS || body[at + 1] === MINUS ? at + 2 : at + 1);
}

function afterDigits(body: Uint8Array, start: number): number {
  const end = after(DIGITS, body, start);
  return end > start ? end : MALFORMED;
}

/** Skips all bytes of a set. */
function after(set: Uint8Array, body: Uint8Array, start: number): number {
  let at = start;
  while (at < body.length && set[body[at]!] === 1) at += 1;
  return at;
}

/** A table with a 1 for the code of each character. */
function setOf(characters: string): Uint8Array {
  return Uint8Array.from({ length: 256 }, (_, byte) => Number(characters.includes(String.fromCharCode(byte))));
}
