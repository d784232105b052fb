/**
 * The rules for a log end in doubt (docs/internals/raft.md). Breaking one loses an entry or blocks an election only if
 * several more faults follow, so each is checked where it applies.
 */
import { isGrowing } from '../../../src/raft/index.ts';
import type { RaftState } from '../../../src/raft/state.ts';
import { type Invariant, type ReplicaView, Violation } from './view.ts';

/** A replica reports its doubt with every vote, until it holds a later term or an entry committed since its start. */
export function doubtsAreReported(): Invariant {
  const starts = new WeakMap<ReplicaView, { readonly term: number; readonly commit: number }>();
  /** The term at the end of each candidate's log, by group, term and node. */
  const lastTerms = new Map<string, number>();
  return {
    coreCreated({ commit }, replica, { term, isRejoining }) {
      if (replica.observed.log.isEndInDoubt && !isRejoining) starts.set(replica, { term, commit });
    },
    stepped({ id }, replica, { role, term, log, commit, campaign, isRejoining }) {
      const { node } = replica;
      const start = starts.get(replica);
      if (start && (log.lastTerm > start.term || commit > start.commit || isRejoining)) starts.delete(replica);
      if (isAccepted(replica)) starts.delete(replica);
      if (starts.has(replica) && campaign?.doubtful.has(node) === false)
        throw new Violation(`group ${id}: ${node} is in doubt, and counts its own vote in full`);
      if (role !== 'candidate' || lastTerms.has(`${id}/${term}/${node}`)) return;
      lastTerms.set(`${id}/${term}/${node}`, log.lastTerm);
      if (campaign!.damaged.size > 0)
        throw new Violation(`group ${id}: ${node} counts reports of damage from before term ${term}`);
    },
    sending({ id }, replica, message) {
      const start = starts.get(replica);
      if (start === undefined || message.kind !== 'vote-reply' || !message.granted || message.isDoubtful) return;
      if (!isAccepted(replica) && lastTerms.get(`${id}/${message.term}/${message.to}`)! <= start.term)
        throw new Violation(`group ${id}: ${replica.node} hides its doubt from ${message.to}`);
    },
  };
}

function isAccepted({ isEndAccepted, observed }: ReplicaView): boolean {
  return isEndAccepted === true && !observed.log.isEndInDoubt;
}

/** No candidate with a majority waits if its log is known to be complete, or if every voter has replied. */
export function doubtsDelayNoSafeElection(): Invariant {
  /** The last term that each replica has led since its start. */
  const led = new WeakMap<ReplicaView, number>();
  return {
    stepped({ id, replicas }, stepped, state) {
      if (state.role === 'leader') led.set(stepped, state.term);
      // A candidate that waits takes no step itself.
      for (const replica of replicas.values()) {
        const { core, node } = replica;
        if (core?.campaign === undefined || !hasMajority(core)) continue;
        const { votes, damaged, isLogComplete } = core.campaign;
        const wasLeader = led.get(replica) === (core.role === 'candidate' ? core.term - 1 : core.term);
        const hasAll = core.memberships.effective.voters.every((voter) => votes.get(voter) || damaged.has(voter));
        if (wasLeader || isLogComplete || hasAll)
          throw new Violation(`group ${id}: ${node} waits in term ${core.term}, although its votes suffice`);
      }
    },
  };
}

function hasMajority({ campaign, memberships, options, mayAppend, blockingDoubts }: Readonly<RaftState>): boolean {
  const { voters, votersOutgoing } = memberships.effective;
  const granted = voters.filter((voter) => campaign?.votes.get(voter));
  const isBlocked = mayAppend && blockingDoubts.length > 0 && votersOutgoing.length === 0;
  return isBlocked && granted.includes(options.id) && granted.length * 2 > voters.length;
}

/** A follower acknowledges an uncommitted entry that adds voters only from a sealed segment. */
export function growthIsSealed(): Invariant {
  return {
    sending({ id, commit }, { node, core, observed }, message) {
      if (message.kind !== 'append-reply' || !message.accepted || message.term !== core?.term) return;
      const { effective, effectiveIndex: index } = core.memberships;
      if (index <= commit || index > message.index || !isGrowing(effective)) return;
      if (index >= observed.log.segments().at(-1)!.firstIndex)
        throw new Violation(`group ${id}: ${node} acknowledges the new voters of entry ${index} before sealing it`);
    },
  };
}
