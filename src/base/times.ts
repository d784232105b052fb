/**
 * Points in time as people and programs give them. A number is in seconds or milliseconds since the epoch: its size
 * says which. A date without a zone is in UTC, with and without a time of day.
 */

/** The smallest number read as seconds. It is March 1973 in seconds, and the second day of 1970 in milliseconds. */
const SECONDS_MIN = 1e8;
/** The smallest number read as milliseconds. It is March 1973 in milliseconds, and the year 5138 in seconds. */
const MS_MIN = 1e11;

/**
 * Converts seconds to milliseconds. A number below SECONDS_MIN is unchanged, because the clocks of tests begin at 0.
 */
export function epochMs(time: number): number {
  return time >= SECONDS_MIN && time < MS_MIN ? Math.round(time * 1_000) : time;
}

/** A Date or a number, in ms since the epoch. Anything else is returned as it is, for the caller to refuse. */
export function momentOf(time: unknown): unknown {
  // instanceof would miss a Date from another realm.
  if (Object.prototype.toString.call(time) === '[object Date]') return (time as Date).getTime();
  return typeof time === 'number' ? epochMs(time) : time;
}

/** The fields of a job in JSON, with its `at` in ms since the epoch. */
export function withMoment(job: { readonly at?: unknown }): object {
  return job.at === undefined ? job : { ...job, at: momentOf(job.at) };
}

const ISO = /^(\d{4})-(\d\d?)(?:-(\d\d?)(?:[T ](\d\d?)(:\d\d(?::\d\d(?:\.\d+)?)?) ?(.+)?)?)?$/i;
// Zones are also accepted as `date`, Go and PostgreSQL print them: UTC, +0000 UTC, +01.
const UTC = /^(Z|GMT|(\+0000 )?UTC)$/i;
const OFFSET = /^(?:UTC|GMT)?([+-])(\d\d?)(?::?(\d\d))?$/i;

/**
 * Parses a time into ms since the epoch. Returns undefined for an invalid one, such as 30 February.
 * @param standardZone The zone of a time that names none. '' means the local zone, for pages that show local times.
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

/** Returns the zone as an ISO 8601 offset, or undefined for other names, since names like CST are ambiguous. */
function offsetOf(zone: string): string | undefined {
  if (UTC.test(zone)) return 'Z';
  const [, sign, hours, minutes = '00'] = OFFSET.exec(zone) ?? [];
  return hours === undefined ? undefined : `${sign}${hours.padStart(2, '0')}:${minutes}`;
}

/** Whether the date exists. Date.parse() alone reads 30 February as 2 March. */
function isDate(date: string): boolean {
  return new Date(Date.parse(date) || 0).toISOString().startsWith(date);
}
