/** A short log keeps the snapshot of its base, and few others (docs/internals/decisions/0002-few-snapshots.md). */
import type { Log } from '../../../storage/index.ts';
import { type Invariant, Violation } from './view.ts';

/** The oldest, the latest, one for a trim that has failed, and one that was rebuilt for it. */
const SNAPSHOTS_MAX = 4;

export function snapshotsAreFew(): Invariant {
  /** The base with which a log was opened, if a fault had destroyed its snapshot. */
  const damagedBases = new WeakMap<Log, number>();
  const lacksBase = ({ base, snapshotIndexes }: Log): boolean =>
    base.index > 0 && !snapshotIndexes.includes(base.index);
  return {
    opened(_, { observed: { log } }) {
      if (lacksBase(log)) damagedBases.set(log, log.base.index);
    },
    savingSnapshot({ id }, { node, observed: { log } }) {
      const { base, snapshotIndexes } = log;
      const isLost = lacksBase(log) && damagedBases.get(log) !== base.index;
      if (!isLost && snapshotIndexes.length <= SNAPSHOTS_MAX) return;
      throw new Violation(
        `group ${id} on ${node}: the log begins after ${base.index}, and has the snapshots of ${snapshotIndexes}`,
      );
    },
  };
}
