/** Finds the parts of an application's value that JSON.stringify() would silently replace with `{}` or null. */
import { LogError, shown } from './errors.ts';
import { hasDigitRun, INTEGER_DIGITS_MAX, leadingSafeNumbers, stringifyExact } from './exact-json.ts';

/** The contents of these objects are not in their enumerable fields, even if they have some. */
const OPAQUE_KINDS: ReadonlySet<string> = new Set(['Map', 'Set', 'Promise']);

/** Minimum length of JSON text that is searched. For shorter text, checking the value itself is faster. */
const SEARCHED_CHARS_MIN = 256;

const HAS_OWN = Object.prototype.hasOwnProperty;

/** A part of a value that JSON cannot represent. */
interface Loss {
  readonly what: string;
  readonly path: string;
}

/**
 * Returns the JSON of an application's value. Fields that are undefined or functions, toJSON() and the fields of class
 * instances follow the rules of JSON.stringify().
 * @throws TypeError, with the path, for a part that would be lost. It names no content.
 */
export function losslessJson(value: unknown): string {
  // This comes first, because it refuses circular references.
  const text: string | undefined = stringifyExact(value);
  if (text === undefined) throw new TypeError(`there is no JSON for ${shown(value)}.`);
  const loss = isFlatNumbers(value, text) ? undefined : lossIn(value, '');
  if (loss === undefined) return text;
  throw new TypeError(`value${loss.path} is ${loss.what}, which JSON cannot represent. Convert it to plain data.`);
}

/** Like losslessJson(). @param subject The value's name in the error. @throws LogError INVALID */
export function checkedJson(value: unknown, subject: string): string {
  try {
    return losslessJson(value);
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : shown(cause);
    throw new LogError('INVALID', `${subject} must be JSON: ${reason}`, { cause });
  }
}

/**
 * Recognizes long lists of numbers by their text, which is faster than visiting each number. A lost part leaves null,
 * an object or an overlong integer in the text. The sample only spares other text the search.
 */
function isFlatNumbers(value: unknown, text: string): boolean {
  if (text.length < SEARCHED_CHARS_MIN || text.includes('{', 1)) return false;
  const middle = text.length >> 1;
  if (!/\d/.test(text.slice(middle, middle + 4))) return false;
  const isPlain = text[0] === '[' || (value?.constructor === Object && !('toJSON' in (value as object)));
  return isPlain && !text.includes('null') && !hasDigitRun(text, INTEGER_DIGITS_MAX + 1);
}

/** @param name The argument of toJSON(). */
function lossIn(value: unknown, name: string | number): Loss | undefined {
  if (typeof value !== 'object' || value === null) return lossOfPrimitive(value);
  const { toJSON } = value as { readonly toJSON?: unknown };
  if (typeof toJSON !== 'function') return lossInObject(value);
  if (toJSON === Date.prototype.toJSON || kindOf(value) === 'Date') {
    return Number.isNaN(Number(value)) ? { what: 'an invalid Date', path: '' } : undefined;
  }
  const json: unknown = toJSON.call(value, String(name));
  return typeof json === 'object' && json !== null ? lossInObject(json) : lossOfPrimitive(json);
}

/** Spares most parts of a value the call of lossIn(). */
function isPlainScalar(value: unknown): boolean {
  return typeof value === 'string' || Number.isFinite(value) || typeof value === 'boolean' || value === null;
}

function lossOfPrimitive(value: unknown): Loss | undefined {
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : { what: String(value), path: '' };
  if (typeof value !== 'bigint' || String(value < 0 ? -value : value).length <= INTEGER_DIGITS_MAX) return undefined;
  return { what: `an integer of over ${INTEGER_DIGITS_MAX} digits`, path: '' };
}

function lossInObject(value: object): Loss | undefined {
  if (Array.isArray(value)) return lossInArray(value);
  const what = value.constructor === Object ? undefined : opaqueObject(value);
  if (what !== undefined) return { what, path: '' };
  // This loop is several times as fast as one over Object.keys().
  for (const name in value) {
    const field = (value as Readonly<Record<string, unknown>>)[name];
    // Unlike Object.hasOwn(), this call costs nothing inside a `for...in` loop.
    if (isPlainScalar(field) || !HAS_OWN.call(value, name)) continue;
    const loss = lossIn(field, name);
    if (loss !== undefined) return { what: loss.what, path: `.${name}${loss.path}` };
  }
  return undefined;
}

function lossInArray(items: readonly unknown[]): Loss | undefined {
  for (let at = leadingSafeNumbers(items); at < items.length; at++) {
    // An index in brackets would make V8 convert each array of numbers to an array of objects.
    const item = items.at(at);
    if (isPlainScalar(item)) continue;
    if (typeof item === 'function' || typeof item === 'symbol') return { what: `a ${typeof item}`, path: `[${at}]` };
    const loss = lossIn(item, at);
    if (loss !== undefined) return { what: loss.what, path: `[${at}]${loss.path}` };
  }
  return undefined;
}

/** The built-in type of an object. Unlike `instanceof`, it also works for another realm, such as a test runner's. */
export function kindOf(value: object): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1);
}

export function isErrorObject(value: object): value is Error {
  return value instanceof Error || kindOf(value) === 'Error';
}

/** Whether an object, of any realm, is an instance of no class. */
export function isPlainObject(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Names an object whose enumerable fields do not hold its contents. Returns undefined for any other object. */
export function opaqueObject(value: object): string | undefined {
  if (isPlainObject(value)) return undefined;
  const isOpaque =
    OPAQUE_KINDS.has(kindOf(value)) ||
    isErrorObject(value) ||
    ArrayBuffer.isView(value) ||
    (Object.keys(value).length === 0 && hasMembers(Object.getPrototypeOf(value)));
  return isOpaque ? `an instance of ${value.constructor?.name || kindOf(value)}` : undefined;
}

/** An instance without fields can have private state only if its class has a method or a getter to read it. */
function hasMembers(prototype: object): boolean {
  const parent: object | null = Object.getPrototypeOf(prototype);
  return parent !== null && (Reflect.ownKeys(prototype).some((name) => name !== 'constructor') || hasMembers(parent));
}
