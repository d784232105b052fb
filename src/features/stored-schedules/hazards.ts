/** Recognizes the states in which a stored schedule would repeat runs. */
import { PRODUCER_EXPIRY_MS } from '../../partition/index.ts';
import { AHEAD_MS_MAX, type ScheduleState } from '../../protocol/schedule/index.ts';

/** Whether the record of the begun run was sent so long ago that its partition may have forgotten it. */
export function mayBeForgotten({ activeMs = 0 }: ScheduleState, nowMs: number): boolean {
  return nowMs - activeMs > PRODUCER_EXPIRY_MS - AHEAD_MS_MAX;
}
