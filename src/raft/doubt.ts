/**
 * Elections among replicas that may have lost the end of their log (docs/internals/raft.md, "A log end in doubt"). Such
 * a replica may vote for a candidate that lacks an entry which the replica once acknowledged, so a majority is not
 * enough.
 */
import { majorityOf } from './quorum.ts';
import type { Campaign, RaftState } from './state.ts';
import type { EntryId, NodeId } from './types.ts';

/**
 * Whether this node's vote for a log that ends at `last` is doubtful. A log that ends in a later term than the doubt
 * holds everything that was committed up to that term (Leader Completeness).
 */
export function isDoubtfulFor({ doubtTerm, log }: RaftState, last: EntryId): boolean {
  return doubtTerm !== undefined && log.lastTerm <= doubtTerm && last.term <= doubtTerm;
}

/**
 * Whether the votes include an intact member of every majority, provided that at most a minority has lost entries.
 * Voters that know of their own loss are part of that minority. The replies of all voters always suffice.
 */
export function outweighsDoubt(state: RaftState, { votes, doubtful, damaged, isLogComplete }: Campaign): boolean {
  if (isLogComplete) return true;
  // The leader of the preceding term holds every committed entry, unless it has restarted since.
  if (state.ledTerm === (state.role === 'candidate' ? state.term - 1 : state.term)) return true;
  const { voters, votersOutgoing } = state.memberships.effective;
  const isGranted = (voter: NodeId): boolean => votes.get(voter) === true;
  return [voters, votersOutgoing].every((half) => {
    if (half.length === 0) return true;
    const minority = half.length - majorityOf(half.length);
    const granted = half.filter(isGranted);
    const knownLosses = half.filter((voter) => damaged.has(voter) && !isGranted(voter)).length;
    const unknownLosses = Math.max(0, minority - knownLosses);
    return granted.length - Math.min(unknownLosses, granted.filter((voter) => doubtful.has(voter)).length) > minority;
  });
}
