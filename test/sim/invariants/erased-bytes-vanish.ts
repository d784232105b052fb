/** Searches the disks for batches that must be gone: those of erased streams, and of removed or replaced logs. */
import { MARKS } from '../../../src/partition/streams/index-range.ts';
import type { LogEntry } from '../../../storage/index.ts';
import type { SimNode } from '../world/cluster.ts';
import type { LoggedRecords } from './logged-records.ts';
import { type GroupView, type Invariant, Violation } from './view.ts';

export interface ErasingParts {
  readonly logged: LoggedRecords;
  hasStreams(group: number): boolean;
  node(id: string): SimNode;
  count(effect: string): void;
}

/** With these options, deleted streams leave the disks within a run. */
export const ERASING = { eraseMs: 400, compactionPeriods: { lookMs: 100, retryMs: 200, reportMs: 200 } };

/** The search covers this many of the latest batches, which are the likeliest to be left in the journal. */
const SEARCHED_MAX = 30;

export function erasedBytesVanish({ logged, hasStreams, node, count }: ErasingParts): Invariant {
  /** The batches of each group as they were first appended, by index and term. */
  const batches = new Map<number, Map<string, LogEntry>>();
  /** The offset below which each group has reported its deletions as erased. */
  const erasedBelow = new Map<number, number>();
  const batchesOf = (group: number): LogEntry[] => [...(batches.get(group)?.values() ?? [])];

  /** The committed batches with a record whose stream was deleted below `offset`. */
  const erasedBatches = ({ id, committedTerms }: GroupView, offset: number): LogEntry[] => {
    const committed = batchesOf(id).filter(({ header }) => committedTerms.get(header.index) === header.term);
    const recordsOf = ({ header }: LogEntry) => logged.of(id, header.index, header.term);
    const deletions = committed.flatMap(recordsOf).filter((one) => one.mark === MARKS.delete && one.offset < offset);
    const deletedAt = new Map(deletions.map((one) => [one.key, one.offset]));
    return committed.filter((entry) =>
      recordsOf(entry).some((one) => one.mark === MARKS.none && one.offset < (deletedAt.get(one.key) ?? 0)),
    );
  };

  const expectGone = (id: string, entries: readonly LogEntry[], after: string): void => {
    const { disk, faults } = node(id);
    // A disk that was set back, or has ignored flushes, holds what its node has overwritten.
    if (entries.length === 0 || faults.hasLostFlushedData) return;
    count(`disk searched after ${after}`);
    const stored = entries
      .slice(-SEARCHED_MAX)
      .map(({ header, headerBytes, payload }) => ({ header, bytes: Buffer.concat([headerBytes, payload]) }));
    // A lost log is kept unchanged until its replica has rejoined, and a forgotten log until an operator deletes it.
    for (const path of disk.files().filter((name) => !/\/reserve$|\.(lost|forgotten)\b/.test(name))) {
      const content = Buffer.from(disk.peek(path).buffer);
      const left = stored.find(({ bytes }) => content.includes(bytes))?.header;
      if (left !== undefined)
        throw new Violation(`${id}: ${path} holds entry ${left.index} of group ${left.groupId} after ${after}`);
    }
  };

  return {
    appended({ id }, _, entries) {
      const known = batches.get(id) ?? new Map<string, LogEntry>();
      batches.set(id, known);
      for (const entry of entries) {
        const key = `${entry.header.index}/${entry.header.term}`;
        if (entry.header.kind === 'batch' && !known.has(key)) known.set(key, entry);
      }
    },
    applied(group, _, { compactedByAll }) {
      if (compactedByAll <= (erasedBelow.get(group.id) ?? 0)) return;
      erasedBelow.set(group.id, compactedByAll);
      if (!hasStreams(group.id)) return;
      const erased = erasedBatches(group, compactedByAll);
      const replicas = [...group.replicas.values()];
      // A replica that has just been moved away still has its log.
      const voters = replicas.filter((one) =>
        replicas.every(({ membership }) => membership?.voters.includes(one.node)),
      );
      for (const voter of voters) expectGone(voter.node, erased, 'erasing');
    },
    opened({ id }, replica, before) {
      const { lastIndex, hardState } = replica.observed.log;
      if (before === undefined && lastIndex === 0 && hardState.term === 0)
        expectGone(replica.node, batchesOf(id), 'a creation');
    },
    removed(id, group) {
      // A shutdown leaves the files to the next start, which end/is-swept.ts checks.
      if (node(id).isStopping) return;
      // A removal must work on a full disk, so it leaves the journal to the next checkpoint then.
      if (!node(id).isCheckpointFailing) expectGone(id, batchesOf(group), 'a removal');
    },
  };
}
