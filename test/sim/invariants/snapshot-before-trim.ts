/** Entries are trimmed only when a durable snapshot ends with them. */
import { type Invariant, Violation } from './view.ts';

export function snapshotBeforeTrim(): Invariant {
  return {
    trimming({ id }, { node, observed: { log } }, firstIndexToKeep) {
      if (log.snapshotIndexes.includes(firstIndexToKeep - 1)) return;
      throw new Violation(
        `group ${id} on ${node}: entries below ${firstIndexToKeep} go, the snapshots are those of ${log.snapshotIndexes}`,
      );
    },
  };
}
