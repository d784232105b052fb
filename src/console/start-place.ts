/** Parses and formats the start position that a user types. */

import { timeOf } from '../base/times.ts';
import { LogError, type StartAt } from '../client/browser.ts';
import { dateTime } from './format.ts';

/** The clock skew that is tolerated before a time counts as being in the future. */
const AHEAD_MS = 300_000;

/** Parses a start position. A time without a zone is in the browser's zone. @throws LogError INVALID */
export function startOf(text: string): StartAt {
  if (text === '' || text === 'last') return { last: 100 };
  if (text === 'earliest' || text === 'latest') return text;
  // An offset may have thousands separators, as the console displays it.
  if (/^(\d{1,15}|\d{1,3}(,\d{3}){1,4})$/.test(text)) return { offset: Number(text.replaceAll(',', '')) };
  const timestamp = timeOf(text, '');
  if (timestamp === undefined)
    throw new LogError('INVALID', `"${text}" is neither an offset nor a time such as 2026-12-21 14:00.`);
  if (timestamp > Date.now() + AHEAD_MS) throw new LogError('INVALID', `${text} is in the future.`);
  return { timestamp };
}

/** Converts a time to UTC, so that a link means the same position in every time zone. */
export function shareable(text: string): string {
  try {
    const start = startOf(text);
    return typeof start === 'object' && 'timestamp' in start ? new Date(start.timestamp).toISOString() : text;
  } catch {
    // The screen reports the invalid position when it opens the feed.
    return text;
  }
}

/** Formats the start position of a link as the user would type it. */
export function typed(text: string): string {
  return /T.*Z$/.test(text) && !Number.isNaN(Date.parse(text)) ? dateTime(Date.parse(text)) : text;
}

/** Whether records are read forward from a fixed position, as opposed to following the tail. */
export function isPlace(start: StartAt): boolean {
  return start !== 'latest' && !(typeof start === 'object' && 'last' in start);
}

export function isOffset(start: StartAt): start is { readonly offset: number } {
  return typeof start === 'object' && 'offset' in start;
}

/** Whether a text is an offset, which has a meaning in only one partition. */
export function isOffsetText(text: string): boolean {
  return /^[\d,]+$/.test(text);
}
