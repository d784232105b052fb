/**
 * The state of a schedule as the value of a record.
 *
 * A process or console of 0.3.0 fails on a cron expression that it cannot parse, even when it only lists schedules.
 * Such an expression is therefore stored as `extendedCron`, next to the longest interval, for which 0.3.0 then waits.
 */
import { parseExpression } from './cron-expression.ts';
import { OWED_PERIODS_MAX, type ScheduleState } from './state.ts';
import { EVERY_MS_MAX, type Series, timesOf } from './times.ts';

interface StoredState extends ScheduleState {
  readonly extendedCron?: string | undefined;
}

const TIME_MS_MAX = Date.UTC(9000, 0);
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

export function encodeState(state: ScheduleState): Uint8Array {
  const { cron } = state;
  const isExtended = cron !== undefined && parseExpression(cron).isExtended;
  const stored = isExtended ? { ...state, cron: undefined, everyMs: EVERY_MS_MAX, extendedCron: cron } : state;
  return ENCODER.encode(JSON.stringify(stored satisfies StoredState));
}

/**
 * Every user with a permission on the name can write to the stream, so the value may be anything.
 * @returns undefined if the value is not the state of a schedule.
 */
export function decodeState(value: Uint8Array): ScheduleState | undefined {
  try {
    const { extendedCron, ...stored }: StoredState = JSON.parse(DECODER.decode(value));
    const state = extendedCron === undefined ? stored : { ...stored, cron: extendedCron, everyMs: undefined };
    const { id, runs, abandoned = 0, failure = '', owed = [], lastMs = 0, failedMs = 0, activeMs = 0 } = state;
    // Checking a period can take milliseconds, and nodes do that on their event loop.
    if (owed.length > OWED_PERIODS_MAX) return undefined;
    const events = [state.firstFailure, state.lastError, state.request].map((event) => (event ? event.atMs : 0));
    const times = [lastMs, failedMs, activeMs, ...events, ...owed.map(({ untilMs }) => untilMs)];
    const hasStrings = typeof id === 'string' && typeof failure === 'string';
    const hasNumbers = [runs, abandoned].every(Number.isSafeInteger) && times.every(isTime);
    return hasStrings && hasNumbers && [state, ...owed].every(isSeries) ? state : undefined;
  } catch {
    return undefined;
  }
}

/** @throws LogError INVALID for invalid times. */
function isSeries(series: Series): boolean {
  timesOf(series);
  return isTime(series.afterMs);
}

function isTime(ms: unknown): boolean {
  return typeof ms === 'number' && ms >= 0 && ms <= TIME_MS_MAX;
}
