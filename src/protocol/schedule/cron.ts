/**
 * The times of a cron expression in a time zone. A daily run happens once a day, also when the UTC offset changes:
 *
 *   - Times are computed in local time and then converted. A skipped local time becomes the end of the gap, and a
 *     repeated one its first occurrence.
 *   - An expression that matches every hour names no time of day, so its runs follow real time.
 */
import { type Cron, cronError, parseExpression } from './cron-expression.ts';
import { offsetAt } from './time-zone.ts';

const DAY_MS = 86_400_000;
/** 29 February on a certain weekday comes every 28 years, or after 40. */
const DAYS_MAX = 41 * 366;

/** Each step of a run evaluates its expression several times in a row. */
let lastParsed: { readonly expression: string; readonly cron: Cron } | undefined;

/** @throws LogError INVALID for an invalid expression, and for one that matches no day. */
export function parseCron(expression: string): Cron {
  if (lastParsed !== undefined && lastParsed.expression === expression) return lastParsed.cron;
  const cron = parseExpression(expression);
  if (nextOnWall(cron, Date.UTC(2026, 0)) === undefined) throw cronError(expression, 'there is no such day');
  lastParsed = { expression, cron };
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
    // In a repeated hour, the first occurrence of this local time may have passed.
    if (runMs > afterMs) return runMs;
  }
}

function nextInRealTime(cron: Cron, timeZone: string, afterMs: number): number {
  for (let fromMs = afterMs + 1; ;) {
    const offsetMs = offsetAt(timeZone, fromMs);
    const runMs = nextOnWall(cron, fromMs + offsetMs - 1)! - offsetMs;
    if (offsetAt(timeZone, runMs) === offsetMs) return runMs;
    // The offset changes before that run, so the search continues from the change.
    fromMs = changeBetween(timeZone, fromMs, runMs);
  }
}

/** The first instant with this local time, or the end of the gap that skips it. */
function instantOf(timeZone: string, wallMs: number): number {
  const [before, after] = [offsetAt(timeZone, wallMs - DAY_MS), offsetAt(timeZone, wallMs + DAY_MS)];
  const shownAt = [wallMs - before, wallMs - after].filter((ms) => ms + offsetAt(timeZone, ms) === wallMs);
  return shownAt.length > 0 ? Math.min(...shownAt) : changeBetween(timeZone, wallMs - DAY_MS - before, wallMs + DAY_MS);
}

/** The instant at which the offset changes, between two instants with different offsets. */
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

/** The next local time that matches, or undefined if none does. */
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
