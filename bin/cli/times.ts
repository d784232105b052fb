/** Parses the times and start positions in flags. A doubtful time is accepted with a warning. */
import { epochMs, timeOf } from '../../src/base/times.ts';
import { UsageError } from '../../src/base/usage-error.ts';
import type { Terminal } from './terminal.ts';
import { wholeNumber } from './values.ts';

type Warnings = Pick<Terminal, 'warn'>;

const TIME_FORMS =
  'a date such as 2026-12-01 or 2026-12-01T08:00Z (UTC unless it has an offset such as +02:00), or seconds or ms since 1970';
const YEAR_MS = 365 * 86_400_000;
/** The latest time that a Date can hold. */
const DATE_MS_MAX = 8.64e15;
/** How far the clocks of two machines may differ. */
const CLOCK_SKEW_MS = 300_000;

/** Returns the time in ms since the epoch. */
export function parseTime(flag: string, text: string, terminal: Warnings): number {
  const time = typedTime(flag, text, terminal);
  if (time !== undefined) return time;
  throw new UsageError(`${flag} must be ${TIME_FORMS}, not '${text}'`);
}

export type StartPosition =
  'earliest' | 'latest' | { readonly offset: number } | { readonly last: number } | { readonly timestamp: number };

/** Where reading starts: earliest, latest, N, -N (the last N records), @time. A date needs no @. */
export function parseStartPosition(flag: string, text: string, terminal: Warnings): StartPosition {
  if (text === 'earliest' || text === 'latest') return text;
  if (text.startsWith('@') || /^\d{4}-/.test(text)) {
    const timestamp = typedTime(flag, text.replace('@', ''), terminal);
    if (timestamp !== undefined) {
      if (timestamp > Date.now() + CLOCK_SKEW_MS) {
        terminal.warn(`${flag}: ${shownTime(timestamp)} is in the future, so all existing records are skipped`);
      }
      return { timestamp };
    }
  } else {
    const isLast = text.startsWith('-');
    const value = wholeNumber(isLast ? text.slice(1) : text);
    if (!Number.isNaN(value)) return isLast ? { last: value } : { offset: value };
  }
  throw new UsageError(`${flag} must be earliest, latest, N, -N (the last N) or @ and ${TIME_FORMS}, not '${text}'`);
}

interface Reading {
  readonly ms: number;
  /** Why the author may have meant another time. */
  readonly doubt: string | undefined;
}

/** Returns undefined if the text is not a time. */
function typedTime(flag: string, text: string, terminal: Warnings): number | undefined {
  const reading = /^\d+$/.test(text) ? readNumber(flag, text) : readDate(text);
  if (reading?.doubt !== undefined) terminal.warn(`${flag}: '${text}' is ${shownTime(reading.ms)}; ${reading.doubt}`);
  return reading?.ms;
}

function readNumber(flag: string, digits: string): Reading | undefined {
  const date = digits.replace(/^((?:19|20)\d\d)(\d\d)(\d\d)(\d\d)(\d\d)$/, '$1-$2-$3T$4:$5Z');
  if (date !== digits && timeOf(date) !== undefined) {
    throw new UsageError(`${flag}: '${digits}' would be ms since 1970; if it is a date, write ${date}`);
  }
  const ms = epochMs(Number(digits));
  if (!Number.isSafeInteger(ms)) return undefined;
  const isOdd = (ms > 0 && ms < YEAR_MS) || digits.length > 13;
  return { ms, doubt: isOdd ? 'a number counts seconds or ms since 1970' : undefined };
}

/** Go prints the name of the zone after its offset. The offset counts, since a name such as CST is ambiguous. */
const NAME_AFTER_OFFSET = /(?<=:\d\d(?:\.\d+)? [+-]\d{4}) (?:[A-Z]{2,5}|[+-]\d{2,4})$/;

function readDate(typed: string): Reading | undefined {
  if (/[+-](?!0000)\d{4} (UTC|GMT)$/.test(typed)) return undefined;
  const text = typed.replace(NAME_AFTER_OFFSET, '');
  const ms = timeOf(text);
  if (ms === undefined) return undefined;
  return { ms, doubt: timeOf(text, '') === ms ? undefined : 'a time without a zone is in UTC, not in local time' };
}

export function shownTime(ms: number): string {
  return Math.abs(ms) > DATE_MS_MAX ? `${ms} ms after 1970` : new Date(ms).toISOString().replace('.000Z', 'Z');
}
