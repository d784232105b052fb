/** Mistakes in linearizable reads, and in the reads that are shared at the tail. */
import type { Mutant } from '../mutant.ts';

const READ_INDEX = 'src/partition/read-index.ts';

export const READ_MUTANTS: readonly Mutant[] = [
  {
    id: 'read-index-before-noop',
    mistake: 'A new leader answers linearizable reads before an entry of its term is committed.',
    edits: [
      {
        file: READ_INDEX,
        from: 'return raft.firstIndexOfTerm !== undefined && raft.commit >= raft.firstIndexOfTerm;',
        to: 'return raft.firstIndexOfTerm !== undefined;',
      },
    ],
  },
  {
    id: 'read-index-without-round',
    mistake: 'A leader answers linearizable reads without confirming that it still leads.',
    edits: [{ file: READ_INDEX, from: ' || raft.confirmedRound < round.number) return;', to: ') return;' }],
  },
  {
    id: 'shared-frame-of-another-channel',
    mistake: 'A subscription at the tail sends the frame that another one has built, whatever its channel.',
    edits: [
      {
        file: 'src/server/websocket/subscription.ts',
        from: 'frames.get(this.#channel);',
        to: '[...frames.values()][0];',
      },
    ],
  },
];
