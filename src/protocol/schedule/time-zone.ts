/** Time zones, as the runtime knows them. */
import { LogError, shown } from '../errors.ts';

const FORMATS = new Map<string, Intl.DateTimeFormat>();
/** Names are not case-sensitive, so stored states could fill the cache of a node without a limit. */
const FORMATS_MAX = 1_000;
/** Formatting is slow, and the steps of a run ask about the same few seconds dozens of times. */
const OFFSETS = new Map<string, number>();
const OFFSETS_MAX = 4_000;

/** Runtimes guess what these names mean: they read BST as Asia/Dhaka, and EST as America/Panama. */
const ABBREVIATION = /^(?!UTC|GMT)[A-Z]{3}$/i;
const ZONE_ADVICE = 'Use an IANA name of the form Area/City, such as "Europe/Berlin".';

/** @throws LogError INVALID for a time zone that the runtime does not know. */
function formatOf(timeZone: string): Intl.DateTimeFormat {
  const known = FORMATS.get(timeZone);
  if (known !== undefined) return known;
  try {
    const digits = '2-digit';
    const time = { hour: digits, minute: digits, second: digits, hourCycle: 'h23' } as const;
    const date = { year: 'numeric', month: digits, day: digits, era: 'short' } as const;
    const format = new Intl.DateTimeFormat('en-US', { timeZone, ...date, ...time });
    if (FORMATS.size >= FORMATS_MAX) FORMATS.clear();
    FORMATS.set(timeZone, format);
    return format;
  } catch {
    throw new LogError('INVALID', `timeZone ${shown(timeZone)} is not known here. ${ZONE_ADVICE}`);
  }
}

/**
 * Checks the zone of a new or changed schedule. Stored times are not checked, so that they keep their meaning.
 * @param option The name under which the caller has given the zone.
 * @throws LogError INVALID for an abbreviation.
 */
export function expectZoneName(timeZone: string | undefined, option = 'timeZone'): void {
  if (timeZone === undefined || !ABBREVIATION.test(timeZone)) return;
  const what = `${option} ${shown(timeZone)} is an abbreviation, which can stand for several time zones.`;
  throw new LogError('INVALID', `${what} ${ZONE_ADVICE}`);
}

/**
 * The zone that a stored abbreviation stands for, such as Asia/Dhaka for BST. Other names stay as they are, because
 * some runtimes would replace them with outdated spellings.
 */
export function resolvedZone(timeZone: string): string {
  if (!ABBREVIATION.test(timeZone)) return timeZone;
  try {
    return formatOf(timeZone).resolvedOptions().timeZone;
  } catch {
    // The zone of an interval is never checked, and another runtime may have stored this one.
    return timeZone;
  }
}

/** The offset of a time zone from UTC, at a time in ms since the epoch. @throws LogError INVALID */
export function offsetAt(timeZone: string, atMs: number): number {
  const seconds = Math.floor(atMs / 1_000) * 1_000;
  const format = formatOf(timeZone);
  const key = `${seconds} ${timeZone}`;
  const known = OFFSETS.get(key);
  if (known !== undefined) return known;
  const parts = format.formatToParts(seconds);
  const [year, month, day, hour, minute, second] = ['year', 'month', 'day', 'hour', 'minute', 'second'].map((type) =>
    Number(parts.find((part) => part.type === type)?.value),
  ) as [number, number, number, number, number, number];
  const offsetMs = Date.UTC(year, month - 1, day, hour, minute, second) - seconds;
  if (OFFSETS.size >= OFFSETS_MAX) OFFSETS.clear();
  OFFSETS.set(key, offsetMs);
  return offsetMs;
}
