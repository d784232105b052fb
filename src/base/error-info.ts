/** Captures any thrown value as JSON of a bounded size, and formats the result for people. */
import { type ErrorInfo, firstChars, REASON_CHARS_MAX } from '../protocol/index.ts';

/** The size limit of a captured error with all its causes, as UTF-8 JSON. */
export const ERROR_BYTES_MAX: number = 16 * 1024;

/** How many errors of one tree of causes and members are kept, and how many members of one error. */
const ERRORS_MAX = 16;
const MEMBERS_MAX = 8;
/** Causes are left out before the strings are cut to less than this. */
const CHARS_MIN = 64;
/** How many fields or items of a thrown object are shown, and how many levels of it. */
const FIELDS_MAX = 20;
const LEVELS_MAX = 3;
/** What JSON needs at least for a field without its value, for the mark of a cut, and for `truncated`. */
const FIELD_CHARS = '"name":"",'.length;
const MARK_CHARS = '[…  characters cut …]'.length;
const TRUNCATED_CHARS = ',"truncated":true'.length;
export const ERROR_FIELDS: readonly string[] = ['name', 'message', 'code', 'stack', 'cause', 'errors', 'truncated'];
const SECRET_FIELD = /authorization|cookie|password|secret|token|api.?key/i;
/** What JSON needs at most for one error without its strings. */
const FRAME_BYTES = '{"name":"","message":"","code":"","stack":"","cause":,"errors":[],"truncated":true},'.length;
/** Matches all characters that take more than three bytes in JSON, or may have to be replaced. */
const UNUSUAL = /[^\t\n\r -\ud7ff]/;
const ENCODER = new TextEncoder();

/**
 * Never throws. The argument may also be an ErrorInfo from untrusted JSON; one that fits is returned as an equal value.
 * @param bytesMax At least 512.
 */
export function captureError(thrown: unknown, bytesMax: number = ERROR_BYTES_MAX): ErrorInfo {
  let errors = ERRORS_MAX;
  let whole = treeOf(thrown, new Set(), { left: errors });
  if (lengthBoundOf(whole) <= bytesMax) return whole;
  // Serializing is slow, so it waits until an estimate fits. A miss corrects the estimate for escapes and UTF-8.
  let bytesPerChar = 1;
  for (let chars = bytesMax; ;) {
    const length = lengthOf(whole, chars);
    if (length * bytesPerChar <= bytesMax) {
      const info = shortened(whole, chars);
      const bytes = ENCODER.encode(JSON.stringify(info)).length;
      if (bytes <= bytesMax) return info;
      bytesPerChar = bytes / length;
    }
    if (chars <= CHARS_MIN && errors > 1) {
      errors >>= 1;
      whole = treeOf(whole, new Set(), { left: errors });
    } else if (chars > CHARS_MIN / 2) chars = Math.floor(chars * 0.8);
    else return { name: 'Error', message: cut(whole.message, CHARS_MIN), truncated: true };
  }
}

/** The thrown value if it is an Error, and otherwise an Error that describes it. */
export function asError(thrown: unknown): Error {
  return isInstance(thrown, Error) ? thrown : new Error(summarizeError(captureError(thrown)), { cause: thrown });
}

/** Like `instanceof`, but never throws. */
export function isInstance(thrown: unknown, type: new (message: string) => Error): thrown is Error {
  try {
    return thrown instanceof type;
  } catch {
    // A revoked proxy has no prototype to compare.
    return false;
  }
}

/** The message of an error, followed by what its causes add to it. It has no stack. */
export function summarizeError({ name, message, code, cause, errors = [] }: ErrorInfo): string {
  const addedBy = (one: ErrorInfo): string => {
    const summary = summarizeError(one);
    // A wrapper often quotes the message of an inner error, which then adds only its own causes.
    const isQuoted = message.includes(one.message) && summary.startsWith(`${one.message}: `);
    return isQuoted ? summary.slice(one.message.length + 2) : summary;
  };
  const inner = new Set([...errors, ...(cause === undefined ? [] : [cause])].map(addedBy));
  const added = [...inner].filter((summary) => !message.includes(summary)).join('; ');
  return [message, added].filter((part) => part !== '').join(': ') || (code ?? name);
}

/** Fits the reason of a failure into a limit, and marks a cut. */
export function shortReason(reason: string, charsMax: number = REASON_CHARS_MAX): string {
  return reason.length <= charsMax ? reason : `${firstChars(reason, charsMax - 1)}…`;
}

/** The stack of an error, then those of its members and causes. Control characters are not escaped. */
export function formatError({ name, message, code, stack = '', cause, errors = [], truncated }: ErrorInfo): string {
  const headline = message === '' ? name : `${name}: ${message}`;
  // Only some runtimes repeat the message in the stack.
  const own = stack !== '' && stack.includes(firstChars(message, CHARS_MIN / 4)) ? stack : `${headline}\n${stack}`;
  const lines = [own.trimEnd()];
  if (code !== undefined && !own.includes(code)) lines.push(`    code: ${code}`);
  for (const [at, member] of errors.entries()) {
    lines.push(`  [${at + 1}] ${formatError(member).replaceAll('\n', '\n  ')}`);
  }
  if (cause !== undefined) lines.push(`Caused by: ${formatError(cause)}`);
  if (truncated === true && !own.includes(' cut …]')) lines.push('[… more was cut …]');
  return lines.join('\n');
}

/** @param path The errors that wrap this one. A cause may refer back to one of them. */
function treeOf(thrown: unknown, path: ReadonlySet<unknown>, budget: { left: number }): ErrorInfo {
  budget.left -= 1;
  if (typeof thrown !== 'object' || thrown === null) return { name: 'Error', message: stringOf(thrown) };
  try {
    const { name, message, code, stack, cause, errors, truncated } = thrown as Readonly<Record<string, unknown>>;
    const within = new Set(path).add(thrown);
    let isCut = truncated === true;
    const capture = (inner: unknown, at = 0): ErrorInfo[] => {
      if (inner === undefined || inner === null || within.has(inner)) return [];
      const fits = budget.left > 0 && at < MEMBERS_MAX;
      isCut ||= !fits;
      return fits ? [treeOf(inner, within, budget)] : [];
    };
    const members = Array.isArray(errors) ? errors.slice(0, MEMBERS_MAX + 1).flatMap(capture) : [];
    const [causeInfo] = capture(cause);
    // The other fields of an Error stay out, because libraries attach whole requests to theirs.
    const isError = thrown instanceof Error || typeof stack === 'string';
    const hasMessage = typeof message === 'string' && (isError || Object.keys(thrown).every(isErrorField));
    return {
      name: typeof name === 'string' && name !== '' ? name : 'Error',
      message: hasMessage ? message : describeValue(isError ? (message ?? '') : thrown),
      ...((typeof code === 'string' || typeof code === 'number') && { code: String(code) }),
      ...(typeof stack === 'string' && stack !== '' && { stack }),
      ...(causeInfo !== undefined && { cause: causeInfo }),
      ...(members.length > 0 && { errors: members }),
      ...(isCut && { truncated: true }),
    };
  } catch {
    // A getter or a proxy has thrown.
    return { name: 'Error', message: 'an object that cannot be read' };
  }
}

function isErrorField(name: string): boolean {
  return ERROR_FIELDS.includes(name);
}

function stringOf(primitive: unknown): string {
  return typeof primitive === 'function' ? 'a function' : String(primitive);
}

/** Describes a value by its own toString() if it has one, and otherwise as JSON. */
function describeValue(value: unknown): string {
  if (typeof value !== 'object' || value === null) return stringOf(value);
  const { toString: own } = value;
  const hasOwnText = typeof own === 'function' && !Array.isArray(value) && !ArrayBuffer.isView(value);
  const text = hasOwnText ? String(own.call(value)) : '';
  return text === '' || text.startsWith('[object ') ? JSON.stringify(outlineOf(value, LEVELS_MAX)) : text;
}

/** A small copy of a value that JSON can represent, without the fields that usually hold credentials. */
function outlineOf(value: unknown, levels: number): unknown {
  if (typeof value === 'bigint') return String(value);
  if (typeof value === 'function') return undefined;
  if (typeof value !== 'object' || value === null || value instanceof Date) return value;
  if (value instanceof Error) return `${value.name}: ${value.message}`;
  if (levels === 0 || ArrayBuffer.isView(value)) return '…';
  const more = (count: number): string[] => (count > FIELDS_MAX ? ['…'] : []);
  if (Array.isArray(value)) {
    return [...value.slice(0, FIELDS_MAX).map((item) => outlineOf(item, levels - 1)), ...more(value.length)];
  }
  const fields = Object.entries(value);
  return Object.fromEntries([
    ...fields
      .slice(0, FIELDS_MAX)
      .map(([name, field]) => [name, SECRET_FIELD.test(name) ? '(hidden)' : outlineOf(field, levels - 1)]),
    ...more(fields.length).map((mark) => [mark, mark]),
  ]);
}

/** An upper bound of the size as UTF-8 JSON, or Infinity if that takes serializing. */
function lengthBoundOf({ name, message, code = '', stack = '', cause, errors = [] }: ErrorInfo): number {
  let bytes = FRAME_BYTES + (cause === undefined ? 0 : lengthBoundOf(cause));
  for (const member of errors) bytes += lengthBoundOf(member);
  for (const text of [name, message, code, stack]) {
    if (text.length > ERROR_BYTES_MAX || UNUSUAL.test(text)) return Number.POSITIVE_INFINITY;
    bytes += 3 * text.length;
  }
  return bytes;
}

/** A close lower bound of the length of shortened() as JSON. */
function lengthOf({ name, message, code, stack, cause, errors = [] }: ErrorInfo, chars: number): number {
  let length = cause === undefined ? 0 : FIELD_CHARS + lengthOf(cause, chars);
  for (const member of errors) length += lengthOf(member, chars);
  let isCut = false;
  for (const text of [name, message, code, stack]) {
    if (text === undefined) continue;
    isCut ||= text.length > chars;
    length += FIELD_CHARS + (text.length > chars ? chars + MARK_CHARS : text.length);
  }
  return length + (isCut ? TRUNCATED_CHARS : 0);
}

function shortened(info: ErrorInfo, chars: number): ErrorInfo {
  const { name, message, code, stack, cause, errors } = info;
  const isCut = [name, message, code, stack].some((text) => text !== undefined && text.length > chars);
  return {
    ...info,
    name: cut(name, chars),
    message: cut(message, chars),
    ...(code !== undefined && { code: cut(code, chars) }),
    ...(stack !== undefined && { stack: cut(stack, chars) }),
    ...(cause !== undefined && { cause: shortened(cause, chars) }),
    ...(errors !== undefined && { errors: errors.map((member) => shortened(member, chars)) }),
    ...(isCut && { truncated: true }),
  };
}

/** Cuts the middle, because the innermost frame comes first in a stack, but last in a Python traceback. */
function cut(text: string, chars: number): string {
  const half = Math.floor(chars / 2);
  const mark = `[… ${text.length - 2 * half} characters cut …]`;
  const kept = text.length <= chars ? text : text.slice(0, half) + mark + text.slice(-half);
  return kept.replaceAll(/\p{Surrogate}/gu, '\ufffd');
}
