/** The times at which the runs of a schedule are due. */
import { LogError, shown } from '../errors.ts';
import { nextRun, parseCron } from './cron.ts';

export type Missed = 'one' | 'all' | 'none';

export interface Times {
  readonly cron?: string | undefined;
  readonly everyMs?: number | undefined;
  readonly timeZone: string;
  readonly missed: Missed;
}

/** A series of runs. The first one is the first after `afterMs`, from which `everyMs` also counts. */
export interface Series extends Omit<Times, 'missed'> {
  readonly afterMs: number;
}

const EVERY_MS_MIN = 1_000;
export const EVERY_MS_MAX: number = 366 * 86_400_000;

/** @throws LogError INVALID */
export function timesOf(options: Partial<Times>): Times {
  const { cron, everyMs, timeZone = 'UTC', missed = 'one' } = options;
  if ((cron === undefined) === (everyMs === undefined)) {
    throw new LogError('INVALID', 'A schedule has either cron or everyMs.');
  }
  if (!['one', 'all', 'none'].includes(missed)) {
    throw new LogError('INVALID', `missed is 'one', 'all' or 'none', not ${shown(missed)}.`);
  }
  if (everyMs === undefined) nextRun(parseCron(cron!), timeZone, 0);
  else if (!(Number.isSafeInteger(everyMs) && everyMs >= EVERY_MS_MIN && everyMs <= EVERY_MS_MAX)) {
    throw new LogError(
      'INVALID',
      `everyMs is an integer from ${EVERY_MS_MIN} to ${EVERY_MS_MAX}, not ${shown(everyMs)}.`,
    );
  }
  return { cron, everyMs, timeZone, missed };
}

/** The first run of a series that is due after `atMs`. */
export function runAfter(series: Series, atMs: number = series.afterMs): number {
  return successorIn(series)(Math.max(atMs, series.afterMs));
}

/** The last run of a series that is due at or before `untilMs`, if there is one. */
export function runUntil(series: Series, untilMs: number): number | undefined {
  const next = successorIn(series);
  const firstMs = next(series.afterMs);
  if (firstMs > untilMs) return undefined;
  if (next(firstMs) > untilMs) return firstMs;
  // The search goes backward, because years of runs per second may have passed.
  let lastMs = firstMs;
  for (let backMs = EVERY_MS_MIN; lastMs === firstMs && untilMs - backMs > firstMs; backMs *= 2) {
    const foundMs = next(untilMs - backMs);
    if (foundMs <= untilMs) lastMs = foundMs;
  }
  for (let nextMs = next(lastMs); nextMs <= untilMs; nextMs = next(nextMs)) lastMs = nextMs;
  return lastMs;
}

function successorIn({ cron, everyMs, timeZone, afterMs }: Series): (atMs: number) => number {
  if (everyMs !== undefined) return (atMs) => afterMs + (Math.floor((atMs - afterMs) / everyMs) + 1) * everyMs;
  const parsed = parseCron(cron!);
  return (atMs) => nextRun(parsed, timeZone, atMs);
}
