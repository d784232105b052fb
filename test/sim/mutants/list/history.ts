/** Mistakes in the outcomes, results and history of jobs. */
import type { Mutant } from '../mutant.ts';

export const HISTORY_MUTANTS: readonly Mutant[] = [
  {
    id: 'dropped-job-completed',
    mistake: 'A dropped job reads as completed.',
    edits: [{ file: 'src/features/queues/machine/queue.ts', from: 'this.#noteDropped(jobs, nowMs, cause);', to: '' }],
    alone: ['job-history'],
  },
  {
    id: 'trimmed-job-completed',
    mistake: 'A trimmed job reads as completed.',
    edits: [
      {
        file: 'src/features/queues/machine/queue.ts',
        from: 'if (this.outcomes.isTracked) this.#noteTrimmed(logStart, carried);',
        to: '',
      },
    ],
    alone: ['job-history'],
  },
  {
    id: 'history-removes-later-rows',
    mistake: 'A write of history also removes the rows that were added meanwhile.',
    edits: [
      {
        file: 'src/features/queues/machine/outcomes.ts',
        from: 'splice(0, Math.max(0, before - this.#recorded))',
        to: 'splice(0)',
      },
    ],
    alone: ['job-history'],
  },
  {
    id: 'history-without-steps',
    mistake: 'A worker deletes the steps of a job that has a history.',
    edits: [{ file: 'src/client/queue/steps.ts', from: 'if (hasHistory()) return;', to: '' }],
    alone: ['job-history'],
  },
  {
    id: 'drops-not-exported',
    mistake: 'A backup or mirror does not carry which jobs were dropped.',
    edits: [
      {
        file: 'src/features/queues/leader/export/job-export.ts',
        from: '...(dropped.length > 0 && { dropped }),',
        to: '',
      },
    ],
    regions: [],
    alone: ['job-history'],
  },
  {
    id: 'kept-name-expires',
    mistake: 'A free name is forgotten after a day, although its job is kept.',
    edits: [
      { file: 'src/features/queues/machine/job-stages.ts', from: 'if (!inputs.keepsNames)', to: 'if (nowMs > 0)' },
    ],
  },
  {
    id: 'kept-record-expires',
    mistake: 'The parcel of a finished job is freed while the job has a history.',
    edits: [
      {
        file: 'src/features/queues/leader/carrying/ended-jobs.ts',
        from: 'partition }, others, limitMs)',
        to: 'partition }, [], limitMs)',
      },
    ],
  },
  {
    id: 'kept-attempts-expire',
    mistake: 'The attempts of a dead job are removed by age.',
    edits: [
      { file: 'src/features/queues/retention/kept-attempts.ts', from: "set(stream, 'needed')", to: 'get(stream)' },
    ],
  },
];
