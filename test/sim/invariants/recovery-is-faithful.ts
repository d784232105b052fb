/**
 * A start finds what the last process reported as flushed, whether that was in a segment or in the journal. Raft hides
 * the loss of an entry on one replica, so each log is checked when it is opened.
 */
import type { Log } from '../../../storage/index.ts';
import type { MachineFaults } from '../world/machine-faults.ts';
import { type Invariant, type ReplicaView, Violation } from './view.ts';

export function recoveryIsFaithful(faultsOf: (node: string) => MachineFaults): Invariant {
  return {
    opened({ id, commit, committedTerms }, { node, observed: { log } }, before) {
      const { hasLostFlushedData, isDamaged } = faultsOf(node);
      // Damage hides the terms of its entries.
      if (hasLostFlushedData || log.damage.length > 0) return;
      const broken = (what: string): Violation => new Violation(`group ${id} on ${node}, after recovery: ${what}`);
      const { commitHint } = log;
      const hintedTerm = log.termAt(commitHint);
      // The view has no commit index for a deleted group, or for the catalog before its first step.
      if ((commit > 0 && commitHint > commit) || hintedTerm !== (committedTerms.get(commitHint) ?? hintedTerm))
        throw broken(`the commit hint covers entry ${commitHint} of term ${hintedTerm}, which is not committed`);
      if (before === undefined || isReplacedBySnapshot(log, before)) return;
      const { durableIndex, observed } = before;
      // doubts.ts checks that a damaged disk loses nothing silently.
      if (log.lastIndex < durableIndex && !isDamaged)
        throw broken(`entries ${log.lastIndex + 1} to ${durableIndex} were reported as flushed, and are lost`);
      if (observed.log.damage.length > 0) return;
      const index = Math.min(log.lastIndex, durableIndex);
      const [term, flushedTerm] = [log.termAt(index), observed.log.termAt(index)];
      if (term !== undefined && flushedTerm !== undefined && term !== flushedTerm)
        throw broken(`entry ${index} of term ${term} is back, although one of term ${flushedTerm} had replaced it`);
    },
  };
}

/** An install can be durable before it is reported. */
function isReplacedBySnapshot({ base, lastIndex }: Log, before: ReplicaView): boolean {
  return lastIndex === base.index && base.index > before.commit;
}
