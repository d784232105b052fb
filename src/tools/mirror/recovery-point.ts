/**
 * The recovery point of a topic: a promotion keeps everything that the source had acknowledged by then, in the topic
 * itself and in those with its steps and dead letters. The status, its exit code and the metric all derive from it.
 */
import type { Report } from './state.ts';

export interface RecoveryPoint {
  /** The time by the mirror's clock; undefined if nothing is guaranteed. */
  readonly atMs: number | undefined;
  /** The topic that is furthest behind. */
  readonly limitedBy: string;
}

/** @param reportOf Returns undefined for a topic that is not a copy of the same source. */
export function recoveryPointOf(topic: string, reportOf: (topic: string) => Report | undefined): RecoveryPoint {
  let point = { atMs: Number.POSITIVE_INFINITY, limitedBy: topic };
  // The set grows during the loop, because dead letters may have queues of their own.
  const topics = new Set([topic]);
  for (const name of topics) {
    const { stateAtMs, progress = [], related = [] } = reportOf(name) ?? {};
    const atMs = earliestOf([stateAtMs, ...progress.map(({ syncedAtMs }) => syncedAtMs)]);
    if (atMs === undefined) return { atMs, limitedBy: name };
    if (atMs < point.atMs) point = { atMs, limitedBy: name };
    for (const other of related) topics.add(other);
  }
  return point;
}

/** The earliest of some times, or undefined if one of them is unknown. */
export function earliestOf(times: readonly (number | undefined)[]): number | undefined {
  return times.includes(undefined) ? undefined : Math.min(...(times as number[]));
}
