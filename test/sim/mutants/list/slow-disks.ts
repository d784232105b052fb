/** Mistakes in elections and replication on slow disks. */
import type { Mutant } from '../mutant.ts';

const ELECTION = 'src/raft/election.ts';

export const SLOW_DISK_MUTANTS: readonly Mutant[] = [
  {
    id: 'late-votes-discarded',
    mistake: 'Votes that arrive during the next pre-vote do not count.',
    edits: [{ file: ELECTION, from: 'if (undecided === undefined) return false;', to: 'return false;' }],
  },
  {
    id: 'no-wait-for-votes',
    mistake: 'Rival candidates start a new term while the deciding votes are being stored.',
    edits: [{ file: ELECTION, from: 'return state.voteWaitTicks > 0;', to: 'return false;' }],
    alone: ['lasting-slow-disks'],
  },
  {
    id: 'follower-outruns-its-disk',
    mistake: 'A follower accepts a full window for each partition, however much waits for its disk.',
    edits: [{ file: 'src/partition/replication/inbox.ts', from: '!eligibility.hasBacklogRoom(bytes)', to: 'false' }],
    alone: ['bulk-load'],
  },
];
