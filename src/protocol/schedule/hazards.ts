/** Recognizes the states in which a schedule would skip runs. */
import { LogError } from '../errors.ts';
import { nextDueMs, type ScheduleState } from './state.ts';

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

/** @throws LogError INVALID if new times leave no room for the oldest due runs of a schedule that must have all. */
export function expectOwedRunsKept(name: string, before: ScheduleState, after: ScheduleState): void {
  if (!dropsOwedRuns(before, after)) return;
  const { cron, everyMs, timeZone } = before;
  const stored = cron === undefined ? `everyMs: ${everyMs}` : `cron: '${cron}', timeZone: '${timeZone}'`;
  const what = `Changing the times of schedule "${name}" again would drop its oldest overdue runs.`;
  const remedy = `Keep the stored times (${stored}) until the overdue runs are done, or use missed: 'one'.`;
  throw new LogError('INVALID', `${what} ${remedy}`);
}
