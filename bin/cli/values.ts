/**
 * Parses the values of flags: counts, sizes, durations, levels, headers. An invalid value is a UsageError that names
 * the flag, the value and the accepted forms.
 */

import { formatDuration } from '../../src/base/format.ts';
import { UsageError } from '../../src/base/usage-error.ts';
import { durationMs, sizeBytes } from '../../src/config/text.ts';
import {
  LogError,
  parseReadToken,
  RATE_MIN,
  type ReadLevel,
  SESSION_MS_MAX,
  SESSION_MS_MIN,
} from '../../src/protocol/index.ts';

/** Parses digits, also grouped as this program prints them: 1504 and 1,504. Returns NaN for other text. */
export function wholeNumber(text: string): number {
  const value = /^(\d+|\d{1,3}(,\d{3})+)$/.test(text) ? Number(text.replaceAll(',', '')) : Number.NaN;
  return Number.isSafeInteger(value) ? value : Number.NaN;
}

/** A whole number in [min, 2^53). */
export function parseCount(flag: string, text: string, min = 0): number {
  const value = wholeNumber(text);
  if (!(value >= min)) {
    throw new UsageError(`${flag} must be a whole number of at least ${min}, not '${text}'`);
  }
  return value;
}

/** Parses a rate such as 50, 0.5, 100/m or 3/10s into a number per second. */
export function parseRate(flag: string, text: string): number {
  const [, count = '', period = '1s'] = /^([\d.,]+)(?:\/(.+))?$/.exec(text) ?? [];
  const periodMs = durationMs(/^\d/.test(period) ? period : `1${period}`) ?? Number.NaN;
  const rate = (/^\d*\.\d+$/.test(count) ? Number(count) : wholeNumber(count)) / (periodMs / 1_000);
  if (rate >= RATE_MIN && rate <= Number.MAX_SAFE_INTEGER) return rate;
  throw new UsageError(`${flag} must be a rate such as 50, 0.5 or 100/m, of at least ${RATE_MIN}, not '${text}'`);
}

/** Parses a size such as 4096, 64KiB or 1GB into bytes. */
export function parseBytes(flag: string, text: string): number {
  const bytes = sizeBytes(text);
  if (bytes === undefined) throw new UsageError(`${flag} must be a size such as 4096, 64KiB or 1GiB, not '${text}'`);
  return bytes;
}

/** Parses a duration such as 250ms, 10s, 5m, 1h or 7d into milliseconds. */
export function parseDurationMs(flag: string, text: string): number {
  const ms = durationMs(text);
  if (ms === undefined) throw new UsageError(`${flag} must be a duration such as 250ms, 10s, 5m or 7d, not '${text}'`);
  return ms;
}

/** Checks the range of a client option here, because the client's error names neither the flag nor the typed unit. */
function parseDurationWithin(flag: string, text: string, minMs: number, maxMs: number): number {
  const ms = parseDurationMs(flag, text);
  if (ms >= minMs && ms <= maxMs) return ms;
  throw new UsageError(`${flag} must be from ${formatDuration(minMs)} to ${formatDuration(maxMs)}, not '${text}'`);
}

/** @param maxMs Defaults to one day, the client library's limit for a request or a job. */
export function parseTimeoutMs(flag: string, text: string, maxMs = 86_400_000): number {
  return parseDurationWithin(flag, text, 1, maxMs);
}

/** How long the holder of a lock, a consumer of a group or a worker may be silent. */
export function parseSessionMs(flag: string, text: string): number {
  return parseDurationWithin(flag, text, SESSION_MS_MIN, SESSION_MS_MAX);
}

/** Parses --level and --token, which depend on each other. Omitted flags are absent in the result. */
export function parseReadLevels(
  level: string | undefined,
  token: string | undefined,
): { readonly level?: ReadLevel; readonly tokens?: readonly string[] } {
  const known = (['any', 'atLeast', 'linearizable', 'lease'] as const).find((one) => one === level);
  if (level !== undefined && known === undefined) {
    throw new UsageError(`--level must be any, atLeast, linearizable or lease, not '${level}'`);
  }
  if (token !== undefined && !isReadToken(token)) {
    // The message omits the value, which may be a user's access token.
    const what = '--token must be a token returned by an append or a read, such as 7.0.1042.3';
    throw new UsageError(`${what}; a user's access token belongs in --token-file or LOGDRIVE_TOKEN`);
  }
  if (known !== undefined && (known === 'atLeast') !== (token !== undefined)) {
    throw new UsageError('--level atLeast requires --token, and --token allows no other level');
  }
  return { ...(known !== undefined && { level: known }), ...(token !== undefined && { tokens: [token] }) };
}

function isReadToken(text: string): boolean {
  try {
    parseReadToken(text);
    return true;
  } catch (error) {
    if (LogError.is(error)) return false;
    throw error;
  }
}

/** Default client port of a node. */
export const CLIENT_PORT = 4437;

/** Parses `name=value`, split at the first `=`, or `name: value`. */
export function parseHeader(text: string): { readonly key: string; readonly value: string } {
  // The syntax of curl is accepted too. A colon without a space may be part of a name, as in `app:id=7`.
  const curlStyle = /^([^\s:=]+):(?:[ \t]+|(?!.*=))(.*)$/s.exec(text);
  if (curlStyle !== null) return { key: curlStyle[1]!, value: curlStyle[2]! };
  const at = text.indexOf('=');
  if (at < 1) throw new UsageError(`--header must be name=value or 'name: value', not '${text}'`);
  return { key: text.slice(0, at), value: text.slice(at + 1) };
}

const ESCAPES: Readonly<Record<string, number>> = { n: 0x0a, t: 0x09, r: 0x0d, '0': 0x00, '\\': 0x5c };

/**
 * Converts text to bytes: \n, \t, \r, \0, \\ and \xHH are escapes for single bytes, which are hard to type in a shell;
 * everything else is UTF-8.
 */
export function unescapeBytes(text: string): Buffer {
  const chunks: Buffer[] = [];
  const pattern = /\\(?:x([0-9A-Fa-f]{2})|([ntr0\\]))/g;
  let at = 0;
  for (const match of text.matchAll(pattern)) {
    chunks.push(Buffer.from(text.slice(at, match.index)));
    chunks.push(Buffer.from([match[1] === undefined ? ESCAPES[match[2]!]! : Number.parseInt(match[1], 16)]));
    at = match.index + match[0].length;
  }
  chunks.push(Buffer.from(text.slice(at)));
  return Buffer.concat(chunks);
}
