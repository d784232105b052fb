/** Mistakes in the Raft rules: votes, majorities, truncation, acks. */
import type { Mutant } from '../mutant.ts';

const ELECTION = 'src/raft/election.ts';
const FOLLOWER = 'src/raft/follower.ts';
const REPLICATION = 'src/raft/replication.ts';
const RAFT = 'src/raft/raft.ts';

export const RAFT_MUTANTS: readonly Mutant[] = [
  {
    id: 'follower-acks-unflushed',
    mistake: 'A follower acknowledges entries before they are flushed.',
    edits: [
      {
        file: FOLLOWER,
        from: 'const index = Math.min(state.flushed, following.matched);',
        to: 'const index = following.matched;',
      },
    ],
  },
  {
    id: 'ack-beyond-match',
    mistake: "A follower acknowledges everything it has flushed, not only what the leader's message matched.",
    edits: [
      {
        file: FOLLOWER,
        from: 'const index = Math.min(state.flushed, following.matched);',
        to: 'const index = state.flushed;',
      },
    ],
  },
  {
    id: 'heartbeat-commit-beyond-match',
    mistake: 'A heartbeat carries a commit index beyond what the follower is known to hold.',
    edits: [
      {
        file: REPLICATION,
        from: 'const commit = Math.min(state.commit, progress.heldMatch);',
        to: 'const commit = state.commit;',
      },
    ],
  },
  {
    id: 'vote-before-saving',
    mistake: 'A vote is sent before it is durable.',
    edits: [
      {
        file: ELECTION,
        from: 'sendDurably(state, { ...reply, granted,',
        to: 'send(state, { ...reply, granted,',
      },
    ],
  },
  {
    id: 'vote-twice',
    mistake: 'A second candidate of the same term gets the vote too.',
    edits: [
      {
        file: ELECTION,
        from: '(state.votedFor === request.from || (state.votedFor === undefined && state.leader === undefined)) &&',
        to: '',
      },
    ],
  },
  {
    id: 'vote-for-shorter-log',
    mistake: 'A vote is granted to a candidate with a shorter log.',
    edits: [
      {
        file: ELECTION,
        from: '(last.term === own.term && last.index >= own.index)',
        to: 'last.term === own.term',
      },
    ],
  },
  {
    id: 'commit-old-term',
    mistake: 'An entry of an earlier term is committed by counting replicas (Figure 8 of the Raft paper).',
    edits: [
      {
        file: REPLICATION,
        from: 'if (index > state.commit && log.termAt(index) === state.term) {',
        to: 'if (index > state.commit) {',
      },
    ],
  },
  {
    id: 'half-is-majority',
    mistake: 'Half of the voters, rounded down, counts as a majority.',
    edits: [
      {
        file: 'src/raft/quorum.ts',
        from: 'return Math.floor(voterCount / 2) + 1;',
        to: 'return Math.max(1, Math.floor(voterCount / 2));',
      },
    ],
  },
  {
    id: 'truncate-on-every-append',
    mistake: 'A follower truncates its log at every append, not only on a conflict.',
    edits: [
      {
        file: FOLLOWER,
        from: 'if (entry.index > state.commit && !log.has(entry)) break;',
        to: 'if (entry.index > state.commit) break;',
      },
    ],
  },
  {
    id: 'previous-unchecked',
    mistake: 'A follower accepts an append without comparing the term of the entry before it.',
    edits: [
      {
        file: FOLLOWER,
        from: 'if (previous.index > state.commit && !log.has(previous)) {',
        to: 'if (previous.index > log.lastIndex) {',
      },
    ],
  },
  {
    id: 'old-replies-count',
    mistake: 'Replies of an earlier term are processed.',
    edits: [
      {
        file: RAFT,
        from: '      default:\n        return false;\n    }\n  }\n\n  #dispatch',
        to: '      default:\n        return true;\n    }\n  }\n\n  #dispatch',
      },
    ],
  },
  {
    id: 'pre-vote-changes-term',
    mistake: 'A pre-vote request raises the term of its receiver.',
    edits: [
      {
        file: RAFT,
        from: "    if (message.kind === 'pre-vote') return true;\n",
        to: '',
      },
    ],
  },
  {
    id: 'no-quorum-check',
    mistake: 'A leader without contact to a majority keeps leading.',
    edits: [
      {
        file: REPLICATION,
        from: "  if (!hasQuorum(state.memberships.effective, (voter) => hasRepliedWithin(state, voter, ticksMax))) return 'no-quorum';\n",
        to: '',
      },
    ],
  },
  {
    id: 'keep-suffix-after-install',
    mistake: 'A snapshot is not installed when the log is longer: the conflicting suffix stays.',
    edits: [
      {
        file: FOLLOWER,
        from: 'return snapshot.index > commit && !log.has(snapshot);',
        to: 'return snapshot.index > commit && snapshot.index > log.lastIndex;',
      },
    ],
  },
  {
    id: 'install-older-snapshot',
    mistake: 'An older snapshot is installed over newer state.',
    edits: [
      {
        file: FOLLOWER,
        from: 'return snapshot.index > commit && !log.has(snapshot);',
        to: 'return snapshot.index > 0 || log.has(snapshot) || commit > 0;',
      },
    ],
  },
  {
    id: 'quarantined-node-votes',
    mistake: 'A node whose log is damaged or divergent still votes and acknowledges.',
    edits: [
      {
        file: 'src/partition/state/voting-eligibility.ts',
        from: 'this.#raft.setMayVote(isTailIntact);',
        to: 'this.#raft.setMayVote(true);',
      },
    ],
  },
  {
    id: 'wiped-node-votes',
    mistake: 'A node that has lost its log votes before it has rejoined.',
    edits: [{ file: ELECTION, from: 'return state.mayVote && !state.isRejoining;', to: 'return state.mayVote;' }],
  },
];
