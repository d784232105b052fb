/** The state of a schedule as the value of a record. */
import { OWED_PERIODS_MAX, type ScheduleState } from './state.ts';
import { type Series, timesOf } from './times.ts';

interface StoredState extends ScheduleState {
  /** Releases up to 0.11.0 store some expressions here instead of in `cron`, next to a meaningless `everyMs`. */
  readonly extendedCron?: string | undefined;
}

const TIME_MS_MAX = Date.UTC(9000, 0);
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

export function encodeState(state: ScheduleState): Uint8Array {
  return ENCODER.encode(JSON.stringify(state));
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
