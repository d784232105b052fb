/** Selects the journaled entries that continue a recovered segment. */
import { isChained } from '../log/format.ts';
import { type LogPoint, pointAfter } from '../log/log-point.ts';
import type { LogEntry, LogIndex } from '../types.ts';
import type { JournalRecord } from './block.ts';

export interface Continuation {
  readonly entries: readonly LogEntry[];
  readonly commitHint: LogIndex;
  /** The journal has later entries, so those in between were flushed and are lost. */
  readonly hasGap: boolean;
}

export const NO_CONTINUATION: Continuation = { entries: [], commitHint: 0, hasGap: false };

/** @param records The records of one log, oldest first. */
export function continuationOf(records: readonly JournalRecord[], segmentId: number, end: LogPoint): Continuation {
  const entries: LogEntry[] = [];
  let commitHint = 0;
  let last = end;
  for (const record of records) {
    if (record.segmentId !== segmentId) continue;
    for (const entry of record.entries) {
      const { header, headerBytes } = entry;
      if (header.index <= last.index) continue;
      if (header.index > last.index + 1) return { entries, commitHint, hasGap: true };
      // The log lost its end at an earlier start, and has continued with other entries.
      if (!isChained(headerBytes, header, last.chain)) return { entries, commitHint, hasGap: false };
      entries.push(entry);
      last = pointAfter(header);
      commitHint = Math.max(commitHint, Math.min(record.commitHint, header.index));
    }
  }
  return { entries, commitHint, hasGap: false };
}
