/** Parses text in configurations: encodings, lists, and sizes and durations with units. Also patterns for values. */
import { legacyHookDecode } from '@exodus/bytes/encoding-lite.js';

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
 * Decodes UTF-8, or UTF-16 with a byte order mark, as Windows programs write it. Removes the mark.
 * @throws Error whose message continues the name of the input.
 */
export function decodeText(bytes: Uint8Array): string {
  const text = legacyHookDecode(bytes);
  // Invalid bytes become U+FFFD. UTF-16 without a byte order mark and binary files contain NUL.
  if (text.includes('\uFFFD') || text.includes('\0')) {
    throw new Error('is not text in UTF-8, or in UTF-16 with a byte order mark; save it as UTF-8');
  }
  return text;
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
