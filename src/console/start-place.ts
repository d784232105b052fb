/** Where reading starts, as somebody types it. */

import { timeOf } from '../base/times.ts';
import { LogError, type StartAt } from '../client/browser.ts';
import { dateTime } from './format.ts';

/** The clocks of two machines may differ by so much. */
const AHEAD_MS = 300_000;

/** A time is in the zone in which the console shows times. @throws LogError INVALID */
export function startOf(text: string): StartAt {
  if (text === '' || text === 'last') return { last: 100 };
  if (text === 'earliest' || text === 'latest') return text;
  // With the commas with which the console shows it.
  if (/^(\d{1,15}|\d{1,3}(,\d{3}){1,4})$/.test(text)) return { offset: Number(text.replaceAll(',', '')) };
  const timestamp = timeOf(text, '');
  if (timestamp === undefined)
    throw new LogError('INVALID', `"${text}" is no offset and no time such as 2026-12-21 14:00.`);
  if (timestamp > Date.now() + AHEAD_MS) throw new LogError('INVALID', `${text} is in the future.`);
  return { timestamp };
}

/** The same place for people in all time zones. */
export function shareable(text: string): string {
  try {
    const start = startOf(text);
    return typeof start === 'object' && 'timestamp' in start ? new Date(start.timestamp).toISOString() : text;
  } catch {
    // The screen says what is wrong with it.
    return text;
  }
}

/** A place from an address, as the reader would type it. */
export function typed(text: string): string {
  return /T.*Z$/.test(text) && !Number.isNaN(Date.parse(text)) ? dateTime(Date.parse(text)) : text;
}

/** Whether records are read onward from a place, and not from the end. */
export function isPlace(start: StartAt): boolean {
  return start !== 'latest' && !(typeof start === 'object' && 'last' in start);
}
