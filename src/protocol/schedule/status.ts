/** What the state of a schedule tells an operator. */
import { isBegun, nextDueMs, requestedMsOf, type ScheduleState } from './state.ts';

/**
 * - `waiting`: for the next run.
 * - `running`: a run has begun.
 * - `failing`: the last attempt failed. The next success ends this status.
 * - `overdue`: a run is due or requested, and no process has worked on it for three minutes.
 */
export type ScheduleStatus = 'waiting' | 'running' | 'failing' | 'overdue';

/** How often a process records that its handler is still running. */
export const HEARTBEAT_MS = 60_000;
const OVERDUE_MS = 3 * HEARTBEAT_MS;

/** Returns the status as a function of time, which is cheap to call while the state stays the same. */
export function statusOf(state: ScheduleState, nextMs: number = nextDueMs(state)): (nowMs: number) => ScheduleStatus {
  if (state.failure !== undefined) return () => 'failing';
  const dueMs = Math.min(nextMs, requestedMsOf(state) ?? Number.POSITIVE_INFINITY);
  const overdueMs = Math.max(dueMs, state.activeMs ?? 0) + OVERDUE_MS;
  const status = isBegun(state, nextMs) ? 'running' : 'waiting';
  return (nowMs) => (nowMs > overdueMs ? 'overdue' : status);
}

/** Records that a process works on the begun run. Processes that attempt a run together write this only once. */
export function active(state: ScheduleState, nowMs: number): ScheduleState {
  return Math.abs(nowMs - (state.activeMs ?? 0)) < HEARTBEAT_MS / 2 ? state : { ...state, activeMs: nowMs };
}
