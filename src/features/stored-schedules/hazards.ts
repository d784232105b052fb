/** Recognizes the states in which a stored schedule would skip or repeat runs. */
import { PRODUCER_EXPIRY_MS } from '../../partition/index.ts';
import { nextDueMs, type ScheduleState } from '../../protocol/schedule/index.ts';

/** Clocks that differ by less than this skip no run that is worth a warning. */
export const AHEAD_MS_MAX = 60_000;

/** Whether a clock that was ahead has moved the cursor into the future. */
export function isAhead({ afterMs }: ScheduleState, nowMs: number): boolean {
  return afterMs > nowMs + AHEAD_MS_MAX;
}

/** Whether a change has left no room for the oldest due runs. Only `missed: 'all'` would have made up for them. */
export function dropsOwedRuns(before: ScheduleState, after: ScheduleState): boolean {
  return after.missed === 'all' && after.owed !== undefined && nextDueMs(after) > nextDueMs(before);
}

/** Whether the record of the begun run was sent so long ago that its partition may have forgotten it. */
export function mayBeForgotten({ activeMs = 0 }: ScheduleState, nowMs: number): boolean {
  return nowMs - activeMs > PRODUCER_EXPIRY_MS - AHEAD_MS_MAX;
}
