/**
 * Points in time as people and programs give them. A number is in seconds or milliseconds since the epoch: its size
 * says which. A date without a zone is in UTC, with and without a time of day.
 */

/** In seconds March 1973, and in milliseconds the second day of 1970. */
const SECONDS_MIN = 1e8;
/** In milliseconds March 1973, and in seconds the year 5138. */
const MS_MIN = 1e11;

/** A smaller number stays: clocks of tests begin at 0. */
export function epochMs(time: number): number {
  return time >= SECONDS_MIN && time < MS_MIN ? Math.round(time * 1_000) : time;
}

/** A Date or a number, in ms since the epoch. Anything else is returned as it is, for the caller to refuse. */
export function momentOf(time: unknown): unknown {
  // Not instanceof: a Date may belong to another realm.
  if (Object.prototype.toString.call(time) === '[object Date]') return (time as Date).getTime();
  return typeof time === 'number' ? epochMs(time) : time;
}

const ISO = /^(\d{4})-(\d\d?)(?:-(\d\d?)(?:[T ](\d\d?)(:\d\d(?::\d\d(?:\.\d+)?)?) ?(.+)?)?)?$/i;
// Also as `date`, Go and PostgreSQL print them: UTC, +0000 UTC, +01.
const UTC = /^(Z|GMT|(\+0000 )?UTC)$/i;
const OFFSET = /^(?:UTC|GMT)?([+-])(\d\d?)(?::?(\d\d))?$/i;

/**
 * The time in ms since the epoch; undefined if this is no time, such as 30 February.
 * @param standardZone Of a time without a zone. '' is that of this machine, for pages that show times in it.
 */
export function timeOf(text: string, standardZone: 'Z' | '' = 'Z'): number | undefined {
  // More digits are micro- or nanoseconds.
  if (/^\d{1,14}$/.test(text)) return epochMs(Number(text));
  const [, year, month = '', day = '1', hour = '0', rest = ':00', zone = standardZone] = ISO.exec(text) ?? [];
  const date = `${year}-${month.padStart(2, '0')}-${day.padStart(2, '0')}`;
  const offset = zone === '' ? '' : offsetOf(zone);
  if (year === undefined || offset === undefined || !isDate(date)) return undefined;
  const ms = Date.parse(`${date}T${hour.padStart(2, '0')}${rest}${offset}`);
  return ms >= 0 ? ms : undefined;
}

/** As ISO 8601 has it; undefined for another name, since CST and its like name several zones. */
function offsetOf(zone: string): string | undefined {
  if (UTC.test(zone)) return 'Z';
  const [, sign, hours, minutes = '00'] = OFFSET.exec(zone) ?? [];
  return hours === undefined ? undefined : `${sign}${hours.padStart(2, '0')}:${minutes}`;
}

/** Date.parse() takes 30 February for 2 March. */
function isDate(date: string): boolean {
  return new Date(Date.parse(date) || 0).toISOString().startsWith(date);
}
