/** Mistakes in the stored attempts of jobs. */
import type { Mutant } from '../mutant.ts';

const RECORDS = 'src/features/queues/attempts/records.ts';

export const ATTEMPT_MUTANTS: readonly Mutant[] = [
  {
    id: 'attempts-of-neighbors',
    mistake: 'A job shows the failed attempts of all jobs that share its stream.',
    edits: [{ file: RECORDS, from: 'DECODER.decode(header.value) === job', to: 'header !== job' }],
  },
  {
    id: 'purge-skips-scanned-streams',
    mistake: 'The failed attempts of a deleted topic stay if the purge has seen them before the deletion.',
    edits: [{ file: 'src/features/queues/attempts/purge.ts', from: 'progress.scannedBelow = 0;', to: ';' }],
  },
];
