/** Mistakes in trimming the streams of jobs. */
import type { Mutant } from '../mutant.ts';

export const RECLAIMING_MUTANTS: readonly Mutant[] = [
  {
    id: 'limits-remove-steps',
    mistake: 'A limit on age or count removes the steps of unfinished jobs.',
    edits: [
      { file: 'src/api/assemble.ts', from: 'await streams.reclaimer.firstNeeded(partition, before)', to: 'before' },
    ],
  },
];
