/** Finds the stored schedules that need attention. */
import type { Chunked } from '../../base/chunks.ts';
import { conditionOf } from './descriptions.ts';
import type { Rows } from './rows.ts';

type ProblemStatus = 'failing' | 'overdue';

export interface StoredProblems {
  readonly problems: { readonly schedule: string; readonly status: ProblemStatus; readonly reason: string }[];
  /** How many more there are. */
  readonly unlisted: Record<ProblemStatus, number>;
}

const LISTED_MAX = 1_000;
const ROWS_PER_CHUNK = 2_000;
const BEHIND = 'the cluster is behind with its stored schedules.';
const RESTORED = 'it was restored from a backup. If its original is gone: logdrive schedule resume-restored';

export function* findProblems(rows: Rows, nowMs: number): Chunked<StoredProblems> {
  const found: StoredProblems = { problems: [], unlisted: { failing: 0, overdue: 0 } };
  const add = (schedule: string, status: ProblemStatus, reason: string): void => {
    if (found.problems.length < LISTED_MAX) found.problems.push({ schedule, status, reason });
    else found.unlisted[status] += 1;
  };
  let count = 0;
  for (const row of rows.table.rows.values()) {
    if (++count % ROWS_PER_CHUNK === 0) yield;
    if (rows.isOrphaned(row)) continue;
    const { pausedBy, nextMs } = row.progress;
    const { status, failure = BEHIND } = conditionOf(row, rows.topicOf(row), nowMs);
    if (status === 'failing' || status === 'overdue') add(row.name, status, failure);
    else if (status === 'paused' && pausedBy === 'restore' && nextMs <= nowMs) add(row.name, 'overdue', RESTORED);
  }
  return found;
}
