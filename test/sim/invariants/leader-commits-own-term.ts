/**
 * A leader moves its commit index only to an entry of its own term. One of an earlier term may be on a majority and
 * still be overwritten. Source: Raft paper 5.4.2 and Figure 8.
 */
import { type Invariant, type ReplicaView, Violation } from './view.ts';

export function leaderCommitsOwnTerm(): Invariant {
  /** The commit index of each leader when its term began. */
  const began = new WeakMap<ReplicaView, { readonly term: number; readonly commit: number }>();
  return {
    stepped({ id }, replica, { role, term, commit, log }, commitBefore) {
      if (role !== 'leader') return;
      let known = began.get(replica);
      // It may have learned a commit index as a follower in the same tick.
      if (known?.term !== term) {
        known = { term, commit };
        began.set(replica, known);
      }
      if (commit === commitBefore || commit === known.commit) return;
      const of = log.termAt(commit);
      if (of !== term)
        throw new Violation(`group ${id}: ${replica.node}, leader of term ${term}, commits ${commit} of term ${of}`);
    },
  };
}
