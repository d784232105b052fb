/** Mistakes in restores into a cluster that is in use. */
import type { Mutant, TestedMutant } from '../mutant.ts';

export const RESTORE_MUTANTS: readonly Mutant[] = [
  {
    id: 'restore-is-readable',
    mistake: 'Other callers can read a topic whose restore has not finished.',
    edits: [{ file: 'src/api/guard.ts', from: 'if (!this.#isRestore) ', to: 'if (false) ' }],
    regions: ['restore', 'live-restore'],
    alone: ['queues'],
  },
  {
    id: 'restore-opens-jobs-first',
    mistake: 'A restore opens a topic before its steps and dead letters.',
    edits: [
      { file: 'src/tools/backup/restore.ts', from: 'relatedFirst(copies)', to: 'relatedFirst(copies).reverse()' },
    ],
    regions: ['restore', 'live-restore'],
    alone: ['queues'],
  },
];

export const TESTED_RESTORE_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'renamed-jobs-lose-options',
    mistake: 'The options of jobs that are restored under another name stay bound to the saved name.',
    edits: [
      {
        file: 'src/tools/backup/renaming.ts',
        from: 'optionsHeaderOf(options, name,',
        to: 'optionsHeaderOf(options, saved,',
      },
    ],
    test: 'test/tools/backup/live-restore.test.ts',
  },
];
