/** Mistakes by which the work on the archive stops without a report, or without need. */
import type { Mutant } from '../mutant.ts';

export const ARCHIVE_STALL_MUTANTS: readonly Mutant[] = [
  {
    id: 'stall-unreported',
    mistake: 'A node whose uploads or evictions keep failing reports no stall.',
    alone: ['archive'],
    edits: [{ file: 'src/api/assemble.ts', from: '...this.#archiver!.blockages, ', to: '' }],
  },
  {
    id: 'lock-fails-renewal',
    mistake: 'The renewal of a claim fails if the store refuses to remove its predecessor.',
    alone: ['archive'],
    edits: [
      { file: 'src/node/archive/claims.ts', from: 'if (!isRefusedByStore(error)) throw error;', to: 'throw error;' },
    ],
  },
];
