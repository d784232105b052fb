/** Recognizes the states in which a schedule would skip or repeat runs. */
import { LogError } from '../../protocol/index.ts';
import { nextDueMs, type ScheduleState, type Target } from '../../protocol/schedule/index.ts';

/** Clocks that differ by less than this skip no run that is worth a warning. */
const AHEAD_MS_MAX = 60_000;
/** A partition remembers a producer for seven days. An hour is left for clocks that differ. */
const REMEMBERED_MS = (7 * 24 - 1) * 3_600_000;

/** Whether a clock that was ahead has moved the cursor into the future. */
export function isAhead({ afterMs }: ScheduleState, nowMs: number): boolean {
  return afterMs > nowMs + AHEAD_MS_MAX;
}

/** @throws LogError INVALID if new times leave no room for the oldest due runs of a schedule that must have all. */
export function expectOwedRunsKept(name: string, before: ScheduleState, after: ScheduleState): void {
  if (after.missed !== 'all' || after.owed === undefined || nextDueMs(after) <= nextDueMs(before)) return;
  const what = `Another change of its times would drop overdue runs of schedule "${name}".`;
  throw new LogError('INVALID', `${what} Keep the stored times until those runs are done, or use missed: 'one'.`);
}

/** Whether an earlier attempt may have appended the record, and `next` would not recognize the duplicate. */
export function mayRepeat({ target, failure, activeMs = 0 }: ScheduleState, next: Target, nowMs: number): boolean {
  if (target?.dueMs !== next.dueMs || target.topic !== next.topic) return false;
  // Each failed attempt renews `activeMs`, so only the due time bounds the time of the first attempt.
  const sentMs = failure === undefined ? Math.max(activeMs, target.dueMs) : target.dueMs;
  return target.topicId !== next.topicId || nowMs - sentMs > REMEMBERED_MS;
}
