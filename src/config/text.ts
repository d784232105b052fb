/**
 * Parses text in configurations: encodings, sizes and durations with units, comments. Also patterns for values, and
 * suggestions for mistyped names.
 */
import { describeSyntaxError } from '../base/json-text.ts';

export const NODE_ID = '^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$';
/** Allows the length of a DNS name, which is also the limit for the name of a Kubernetes node. */
export const MACHINE = '^[A-Za-z0-9][A-Za-z0-9._-]{0,252}$';
export const TOPIC_PATTERN = '^([A-Za-z0-9_-][A-Za-z0-9._-]*\\*?|\\*)$';
export const ADDRESS = '^(\\[[0-9A-Fa-f:.]+\\]|[A-Za-z0-9._-]+):[0-9]{1,5}$';
/** Rejects quotes and ~, which are still in the value if no shell has processed it, and URLs, which are no folders. */
export const PATH = '^(?![~$"\'\\s]|file:).*[^\\s"\']$';
/** Matches loopback hosts as a URL normalizes them, which covers 127.1 and LOCALHOST too. */
export const LOOPBACK_HOST: RegExp = /^(localhost|127(\.\d{1,3}){3}|\[::1\])$/;

/** The ways to write true and false, in lowercase. */
export const YES_NO: ReadonlyMap<string, boolean> = new Map([
  ...['true', 'yes', 'on', '1'].map((text) => [text, true] as const),
  ...['false', 'no', 'off', '0'].map((text) => [text, false] as const),
]);

/** Error messages for the patterns. */
export const PATTERN_MEANINGS: Readonly<Record<string, string>> = {
  [NODE_ID]: 'must be 1 to 64 letters, digits, dots, underscores and hyphens, beginning with a letter or digit',
  [MACHINE]: 'must be 1 to 253 letters, digits, dots, underscores and hyphens, beginning with a letter or digit',
  [TOPIC_PATTERN]: 'must be topic names, or prefixes that end with *, such as orders*',
  [ADDRESS]: 'must be host:port, such as 10.0.0.1:4437 or [::1]:4437',
  [PATH]:
    'must be a path without quotes or spaces around it, and without ~, $ or file: at its start, which are not replaced',
};

/** Why this is no path; undefined if it may be one. */
export function pathProblem(path: string): string | undefined {
  return new RegExp(PATH).test(path) ? undefined : PATTERN_MEANINGS[PATH];
}

/**
 * Decodes UTF-8 and UTF-16, as Windows editors write it. Removes a byte order mark.
 * @throws TypeError for invalid bytes.
 */
export function decodeText(bytes: Uint8Array): string {
  const [first, second] = bytes;
  // Without a mark: the first character of configuration, JSON or a token is ASCII.
  const isLittle = (first === 0xff && second === 0xfe) || (first !== 0 && second === 0);
  const isBig = (first === 0xfe && second === 0xff) || (first === 0 && second !== 0);
  return new TextDecoder(isLittle ? 'utf-16le' : isBig ? 'utf-16be' : 'utf-8', { fatal: true }).decode(bytes);
}

/**
 * A variable of the environment. undefined: it is not set, or empty, as compose files and charts pass it on. The env
 * file of `docker run` keeps quotes, which do not count.
 */
export function variableIn(env: Readonly<Record<string, string | undefined>>, name: string): string | undefined {
  return unquoted(env[name] ?? '') || undefined;
}

function unquoted(text: string): string {
  return text
    .trim()
    .replace(/^(["'])([^"']*)\1$/, '$2')
    .trim();
}

/** The items of a list: separated by commas, semicolons, spaces or line ends, none of which they contain. */
export function itemsOf(text: string): readonly string[] {
  return text.split(/[\s,;]+/).filter((item) => item !== '');
}

const TOKEN = /^[\w.~+/=-]+$/;

/**
 * The token in a string, which may have a line end, or the quotes of an env file. undefined: the text is something
 * else, such as an error page.
 */
export function tokenIn(text: string): string | undefined {
  const token = unquoted(text);
  return TOKEN.test(token) ? token : undefined;
}

const SIZE_UNITS: ReadonlyMap<string, number> = new Map([
  ['', 1],
  ['B', 1],
  // `topic info` prints this unit.
  ['bytes', 1],
  ['KiB', 2 ** 10],
  ['MiB', 2 ** 20],
  ['GiB', 2 ** 30],
  ['TiB', 2 ** 40],
  ['kB', 1e3],
  ['MB', 1e6],
  ['GB', 1e9],
  ['TB', 1e12],
]);
const DURATION_UNITS: ReadonlyMap<string, number> = new Map([
  ['ms', 1],
  ['s', 1e3],
  ['m', 60e3],
  ['h', 3600e3],
  ['d', 86400e3],
]);

/** Bytes: 4096, 64KiB, 1.5GB. undefined if the text is not a size. */
export function sizeBytes(text: string): number | undefined {
  return withUnit(text, SIZE_UNITS);
}

/** Milliseconds: 250ms, 10s, 5m, 1h, 7d. undefined if the text is not a duration or has no unit. */
export function durationMs(text: string): number | undefined {
  return withUnit(text, DURATION_UNITS);
}

/** In many countries 1.500 is 1500. As a limit of retention, the fraction would delete records. */
const THOUSANDS = /^[1-9]\d{0,2}\.\d{3}$/;

function withUnit(text: string, units: ReadonlyMap<string, number>): number | undefined {
  const [, digits = '', unit] = /^(\d+(?:\.\d+)?) ?([A-Za-z]*)$/.exec(text) ?? [];
  const factor = unit === undefined ? undefined : units.get(unit);
  // Only a unit makes a whole number of a fraction.
  if (factor === undefined || (factor === 1 && digits.includes('.')) || THOUSANDS.test(digits)) return undefined;
  const value = Math.round(Number(digits) * factor);
  return Number.isSafeInteger(value) ? value : undefined;
}

/**
 * Replaces comments and trailing commas in JSON with spaces, so that positions in error messages stay correct.
 */
export function withoutComments(source: string): string {
  const comments = /"(?:[^"\\]|\\.)*"|\/\/[^\n]*|\/\*[\s\S]*?\*\//g;
  const commas = /"(?:[^"\\]|\\.)*"|,(?=\s*[}\]])/g;
  const blank = (found: string): string => (found.startsWith('"') ? found : found.replace(/[^\n]/g, ' '));
  return source.replace(comments, blank).replace(commas, blank);
}

/** `; did you mean NAME?` for an unknown name; empty if no known name is similar. */
export function suggestion(name: string, known: Iterable<string>, prefix: string): string {
  const similar = closest(name, known);
  return similar === undefined ? '' : `; did you mean ${prefix}${similar}?`;
}

/** The known name that is most similar to `name`; undefined if more than a third of it, or two letters, differ. */
export function closest(name: string, known: Iterable<string>): string | undefined {
  let best: string | undefined;
  let bestDistance = Math.min(2, Math.max(1, Math.floor(name.length / 3))) + 1;
  for (const candidate of known) {
    const distance = editDistance(name.toLowerCase(), candidate.toLowerCase());
    if (distance < bestDistance) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best;
}

/** Levenshtein distance, except that swapping two adjacent letters, a common typing error, counts as one edit. */
function editDistance(from: string, to: string): number {
  let beforePrevious: number[] = [];
  let previous = Array.from({ length: to.length + 1 }, (_, column) => column);
  for (let row = 1; row <= from.length; row++) {
    const current = [row];
    for (let column = 1; column <= to.length; column++) {
      const substitution = previous[column - 1]! + (from[row - 1] === to[column - 1] ? 0 : 1);
      let best = Math.min(substitution, previous[column]! + 1, current[column - 1]! + 1);
      const isSwap = row > 1 && column > 1 && from[row - 1] === to[column - 2] && from[row - 2] === to[column - 1];
      if (isSwap) best = Math.min(best, beforePrevious[column - 2]! + 1);
      current.push(best);
    }
    beforePrevious = previous;
    previous = current;
  }
  return previous[to.length]!;
}

export interface ParsedJson {
  readonly value: unknown;
  /** Paths of the keys whose earlier value was replaced, such as `log.level`. */
  readonly replaced: readonly string[];
}

/**
 * Parses JSON in which an object may have the same key twice. JSON.parse() silently keeps only the last value.
 * @param isMerged Whether repeated objects at this path are combined. Otherwise the last value replaces the others.
 * @throws SyntaxError
 */
export function parseWithRepeatedKeys(json: string, isMerged: (path: string) => boolean = () => false): ParsedJson {
  // Syntax errors must name positions in the original text.
  try {
    JSON.parse(json);
  } catch {
    throw new SyntaxError(describeSyntaxError(json));
  }
  let count = 0;
  const withUniqueKeys = json.replace(/"(?:[^"\\]|\\.)*"(\s*:)?/g, (text, colon?: string) =>
    colon === undefined ? text : `"${count++}:${text.slice(1)}`,
  );
  const replaced = new Set<string>();
  const restore = (node: unknown, prefix: string): unknown => {
    if (Array.isArray(node)) return node.map((item, index) => restore(item, `${prefix}${index}.`));
    if (!isObject(node)) return node;
    const fields = new Map<string, unknown>();
    for (const [uniqueKey, value] of Object.entries(node)) {
      const key = uniqueKey.slice(uniqueKey.indexOf(':') + 1);
      const earlier = fields.get(key);
      const merges = isObject(earlier) && isObject(value) && isMerged(prefix + key);
      if (fields.has(key) && !merges) replaced.add(prefix + key);
      fields.set(key, merges ? { ...earlier, ...value } : value);
    }
    return Object.fromEntries([...fields].map(([key, value]) => [key, restore(value, `${prefix}${key}.`)]));
  };
  return { value: restore(JSON.parse(withUniqueKeys), ''), replaced: [...replaced] };
}

export function replacedKeyWarning(file: string, path: string): string {
  return `${file}: ${path} is given more than once; only the last value is used`;
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
