/**
 * JSON in which every integer keeps its value. An integer beyond Number.MAX_SAFE_INTEGER is read as a bigint, and a
 * bigint is written as its digits. A reviver or replacer is several times as slow, so only such values get one.
 */
import { LogError } from './errors.ts';

/** Converting a longer integer takes too long, so it overflows like 1e999. Python has the same limit. */
export const INTEGER_DIGITS_MAX = 4300;
/** The parser accepts values that are nested more deeply than a recursive function can follow. */
const DEPTH_MAX = 100;
/** Searching the text is faster than searching the value, unless the text is long and has no long list of objects. */
const LONG_TEXT_CHARS = 1024;
const FEW_ITEMS = 8;

/** A number keeps every integer with fewer digits. */
const LONG_DIGITS = 16;
const LONG_INTEGER = new RegExp(`^-?\\d{${LONG_DIGITS},${INTEGER_DIGITS_MAX}}$`);
/** Finds that many digits in a row, unless they begin a string. V8 skips text only for digits that are spelled out. */
const LONG_RUN = new RegExp(`${'\\d'.repeat(LONG_DIGITS)}(?<!["\\d]\\d{${LONG_DIGITS}})`);
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

type Replacer = (name: string, value: unknown) => unknown;

/** Like JSON.parse(). @throws SyntaxError, or the error of withExactIntegers(). */
export function parseExact(text: string): unknown {
  return withExactIntegers(JSON.parse(text), text);
}

/**
 * Returns the value with bigints for the integers that parsing may have rounded.
 * @param value The parsed `text`.
 * @throws LogError INVALID if the value may have such an integer, and is too deeply nested for a reviver.
 * @throws LogError UNSUPPORTED if it has one, and the runtime gives a reviver no source text.
 */
export function withExactIntegers(value: unknown, text: string): unknown {
  const isLong = text.length > LONG_TEXT_CHARS;
  if (isLong && !mayBeRounded(value, 0, FEW_ITEMS)) return value;
  // A regular expression is faster for each character, but slower to start.
  const hasRun = isLong ? LONG_RUN.test(text) : hasDigitRun(text, LONG_DIGITS);
  if (!hasRun || !mayBeRounded(value, 0, Number.POSITIVE_INFINITY)) return value;
  if (!('rawJSON' in JSON)) {
    if (!text.match(STRING_OR_NUMBER)?.some(isLongInteger)) return value;
    const what = 'The JSON has an integer of 2^53 or more, which only a runtime with JSON.rawJSON() can read exactly.';
    throw new LogError('UNSUPPORTED', `${what} Use a newer browser, or store the integer as a string.`);
  }
  try {
    return JSON.parse(text, exactInteger);
  } catch (cause) {
    if (!(cause instanceof RangeError)) throw cause;
    throw new LogError('INVALID', 'The JSON is nested too deeply to read its long integers exactly.', { cause });
  }
}

function exactInteger(_: string, value: unknown, { source }: { readonly source?: string }): unknown {
  return typeof value === 'number' && isLongInteger(source!) ? BigInt(source!) : value;
}

function isLongInteger(source: string): boolean {
  return LONG_INTEGER.test(source) && !Number.isSafeInteger(Number(source));
}

/** Like JSON.stringify(). @throws TypeError for a circular reference. */
export function stringifyExact(value: unknown, replacer?: Replacer, indent?: number): string {
  try {
    return JSON.stringify(value, replacer, indent);
  } catch {
    const withDigits: Replacer = (name, given) => {
      const part = replacer === undefined ? given : replacer(name, given);
      return typeof part === 'bigint' ? JSON.rawJSON(String(part)) : part;
    };
    // If the cause was not a bigint, this throws the error again.
    return JSON.stringify(value, withDigits, indent);
  }
}

/** Whether the text has this many digits in a row. It skips most characters. */
export function hasDigitRun(text: string, count: number): boolean {
  for (let last = count - 1; last < text.length; last += count) {
    const first = last - count + 1;
    while (isDigit(text.charCodeAt(last))) if (last-- === first) return true;
  }
  return false;
}

function isDigit(code: number): boolean {
  return code >= 0x30 && code <= 0x39;
}

/** @param itemsMax A longer array is searched only if it holds numbers, and may otherwise be rounded. */
function mayBeRounded(value: unknown, depth: number, itemsMax: number): boolean {
  if (typeof value === 'number') return Math.abs(value) > Number.MAX_SAFE_INTEGER;
  return typeof value === 'object' && value !== null && mayHaveRoundedPart(value, depth + 1, itemsMax);
}

function mayHaveRoundedPart(value: object, depth: number, itemsMax: number): boolean {
  if (depth > DEPTH_MAX) return true;
  if (Array.isArray(value)) {
    const first = leadingSafeNumbers(value);
    if (value.length - first > itemsMax) return true;
    // An index in brackets would make V8 convert each array of numbers to an array of objects.
    for (let at = first; at < value.length; at++) if (mayBeRounded(value.at(at), depth, itemsMax)) return true;
  } else {
    for (const name in value) if (mayBeRounded((value as Record<string, unknown>)[name], depth, itemsMax)) return true;
  }
  return false;
}

/** Counts the items that a search may skip. The loop is fastest while V8 has seen it only with arrays of numbers. */
export function leadingSafeNumbers(items: readonly unknown[]): number {
  if (typeof items.at(0) !== 'number' || typeof items.at(-1) !== 'number') return 0;
  for (let at = 0; at < items.length; at++) {
    const item = items[at];
    if (!(typeof item === 'number' && Math.abs(item) <= Number.MAX_SAFE_INTEGER)) return at;
  }
  return items.length;
}
