/** Recognizes the states in which a schedule would repeat runs. */
import type { ScheduleState, Target } from '../../protocol/schedule/index.ts';

/** A partition remembers a producer for seven days. An hour is left for clocks that differ. */
const REMEMBERED_MS = (7 * 24 - 1) * 3_600_000;

/** Whether an earlier attempt may have appended the record, and `next` would not recognize the duplicate. */
export function mayRepeat({ target, failure, activeMs = 0 }: ScheduleState, next: Target, nowMs: number): boolean {
  if (target?.dueMs !== next.dueMs || target.topic !== next.topic) return false;
  // Each failed attempt renews `activeMs`, so only the due time bounds the time of the first attempt.
  const sentMs = failure === undefined ? Math.max(activeMs, target.dueMs) : target.dueMs;
  return target.topicId !== next.topicId || nowMs - sentMs > REMEMBERED_MS;
}
