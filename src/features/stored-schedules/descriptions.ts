/** What a row of the table tells its users. */
import { type CatalogTopic, isReadOnly } from '../../machines/index.ts';
import type { StoredSchedule } from '../../protocol/index.ts';
import { requestedMsOf, resolvedZone, runAfter, statusOf } from '../../protocol/schedule/index.ts';
import type { Row } from './machine/index.ts';

const REVOKED = 'The tokens of its author were revoked. Store it again to continue its runs.';
/** Clocks that differ by more than this are not merely skewed. */
const AHEAD_MS_MAX = 3_600_000;

/** @param topic Undefined if this node does not know it yet. */
export function conditionOf(
  { progress: { state, nextMs, pausedBy, isRevoked, finishedMs } }: Row,
  topic: CatalogTopic | undefined,
  nowMs: number,
): Pick<StoredSchedule, 'status' | 'failure'> {
  if (finishedMs !== undefined) return { status: 'finished' };
  if (topic !== undefined && isReadOnly(topic)) return { status: 'standby' };
  if (pausedBy !== undefined) return { status: 'paused' };
  if (isRevoked === true) return { status: 'failing', failure: REVOKED };
  if (state.afterMs <= nowMs + AHEAD_MS_MAX) return { status: statusOf(state, nextMs)(nowMs), failure: state.failure };
  const what = `The cluster's time was ahead, so the runs until ${new Date(state.afterMs).toISOString()} count as past.`;
  return { status: 'failing', failure: `${what} Delete the schedule, and store it again.` };
}

export function describe(row: Row, topic: CatalogTopic | undefined, nowMs: number): StoredSchedule {
  const { name, definition, progress } = row;
  const { state } = progress;
  const { cron, everyMs, timeZone, missed, runs, abandoned, lastMs } = state;
  const { status, failure } = conditionOf(row, topic, nowMs);
  const isResting = ['finished', 'standby', 'paused'].includes(status) || progress.isRevoked === true;
  return {
    name,
    topic: definition.topic,
    cron,
    everyMs,
    timeZone: resolvedZone(timeZone),
    missed,
    author: definition.author.name,
    status,
    pausedBy: progress.pausedBy,
    runs,
    maxRuns: definition.maxRuns,
    abandoned,
    lastMs,
    nextMs: isResting ? undefined : progress.nextMs,
    upcomingMs: status === 'failing' && !isResting ? runAfter(state, nowMs) : undefined,
    requestedMs: isResting ? undefined : requestedMsOf(state),
    failure,
    record: definition.record,
  };
}
