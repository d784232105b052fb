/**
 * The times of a cron expression in a time zone. Each run comes once a day also when the clocks change:
 *
 *   - Times are counted as the clocks on the wall show them, and then converted. A time that the clocks skip becomes
 *     the end of the gap; one that they show twice is the first.
 *   - In every hour, a run belongs to no time of the day. These runs follow each other in real time.
 */
import { type Cron, cronError, parseExpression } from './cron-expression.ts';
import { offsetAt } from './time-zone.ts';

const DAY_MS = 86_400_000;
/** 29 February on a certain weekday comes every 28 years, or after 40. */
const DAYS_MAX = 41 * 366;

/** @throws LogError INVALID for an invalid expression, and for one that matches no day. */
export function parseCron(expression: string): Cron {
  const cron = parseExpression(expression);
  if (nextOnWall(cron, Date.UTC(2026, 0)) === undefined) throw cronError(expression, 'there is no such day');
  return cron;
}

/** The next run after a time, in ms since the epoch. */
export function nextRun(cron: Cron, timeZone: string, afterMs: number): number {
  return cron.hours.length === 24 ? nextInRealTime(cron, timeZone, afterMs) : nextByWall(cron, timeZone, afterMs);
}

function nextByWall(cron: Cron, timeZone: string, afterMs: number): number {
  let wallMs = afterMs + offsetAt(timeZone, afterMs);
  for (;;) {
    wallMs = nextOnWall(cron, wallMs)!;
    const runMs = instantOf(timeZone, wallMs);
    // In an hour that comes twice, the clocks may show it again.
    if (runMs > afterMs) return runMs;
  }
}

function nextInRealTime(cron: Cron, timeZone: string, afterMs: number): number {
  for (let fromMs = afterMs + 1; ; ) {
    const offsetMs = offsetAt(timeZone, fromMs);
    const runMs = nextOnWall(cron, fromMs + offsetMs - 1)! - offsetMs;
    if (offsetAt(timeZone, runMs) === offsetMs) return runMs;
    // The clocks change before that, and show other times from then on.
    fromMs = changeBetween(timeZone, fromMs, runMs);
  }
}

/** When the clocks show this time first, or skip it. */
function instantOf(timeZone: string, wallMs: number): number {
  const [before, after] = [offsetAt(timeZone, wallMs - DAY_MS), offsetAt(timeZone, wallMs + DAY_MS)];
  const shownAt = [wallMs - before, wallMs - after].filter((ms) => ms + offsetAt(timeZone, ms) === wallMs);
  return shownAt.length > 0 ? Math.min(...shownAt) : changeBetween(timeZone, wallMs - DAY_MS - before, wallMs + DAY_MS);
}

/** When the clocks change between two times that have other offsets. */
function changeBetween(timeZone: string, fromMs: number, toMs: number): number {
  const offsetMs = offsetAt(timeZone, toMs);
  let [low, high] = [Math.floor(fromMs / 1_000), Math.ceil(toMs / 1_000)];
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2);
    if (offsetAt(timeZone, middle * 1_000) === offsetMs) high = middle;
    else low = middle;
  }
  return high * 1_000;
}

/** The next time that fits, on clocks that never change. Undefined: there is none. */
function nextOnWall({ seconds, minutes, hours, isOn }: Cron, afterMs: number): number | undefined {
  const fromMs = (Math.floor(afterMs / 1_000) + 1) * 1_000;
  const today = Math.floor(fromMs / DAY_MS);
  for (let day = today; day < today + DAYS_MAX; day += 1) {
    if (!isOn(new Date(day * DAY_MS))) continue;
    for (const hour of hours) {
      for (const minute of minutes) {
        const minuteMs = day * DAY_MS + (hour * 60 + minute) * 60_000;
        if (minuteMs + seconds.at(-1)! * 1_000 < fromMs) continue;
        return minuteMs + seconds.find((second) => minuteMs + second * 1_000 >= fromMs)! * 1_000;
      }
    }
  }
  return undefined;
}
