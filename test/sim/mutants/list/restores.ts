/** Mistakes in restores into a cluster that is in use, and in how copies carry added partitions. */
import type { Mutant } from '../mutant.ts';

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
      { file: 'src/tools/backup/restore.ts', from: 'relatedFirst(claimed)', to: 'relatedFirst(claimed).reverse()' },
    ],
    regions: ['restore', 'live-restore'],
    alone: ['queues'],
  },
  {
    id: 'backups-drop-growths',
    mistake: 'A backup leaves out where partitions were added.',
    edits: [
      { file: 'src/tools/copy/topic-settings.ts', from: '...(topic.growths && { growths: topic.growths }),', to: '' },
    ],
    regions: ['restore'],
    alone: ['rebuilds'],
  },
  {
    id: 'mirrors-drop-growths',
    mistake: 'A running mirror adds partitions to a copy without their growth.',
    edits: [
      { file: 'src/tools/mirror/topic-copy.ts', from: 'await this.#followGrowths(active, settings ?? topic);', to: '' },
    ],
    regions: ['promote'],
    alone: ['rebuilds'],
  },
];
