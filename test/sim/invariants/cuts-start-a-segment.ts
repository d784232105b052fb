/**
 * The entries that replace flushed ones belong to a new segment. The journal still holds the old entries, and a replay
 * would add them to their segment if that were active. This check needs no crash before the next checkpoint.
 */
import { type Invariant, type ReplicaView, Violation } from './view.ts';

export function cutsStartASegment(): Invariant {
  const cuts = new WeakMap<ReplicaView, { readonly from: number; readonly segmentId: number }>();
  return {
    truncating(_, replica, from) {
      if (from <= replica.durableIndex) cuts.set(replica, { from, segmentId: replica.observed.log.end.segmentId });
    },
    flushed({ id }, replica, { index }) {
      const cut = cuts.get(replica);
      if (cut !== undefined && index >= cut.from && replica.observed.log.end.segmentId === cut.segmentId)
        throw new Violation(`group ${id}: ${replica.node} replaces entry ${cut.from} within segment ${cut.segmentId}`);
    },
  };
}
