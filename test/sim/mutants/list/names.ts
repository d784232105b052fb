/** Mistakes in named and delayed jobs, and in the concurrency of a queue. */
import type { Mutant } from '../mutant.ts';

const MARKED = 'src/features/queues/earlier/stream-names/marked-jobs.ts';

export const NAME_MUTANTS: readonly Mutant[] = [
  {
    id: 'job-not-deferred',
    mistake: 'The leader ignores the due time of a job.',
    edits: [{ file: MARKED, from: 'await this.#defer(jobs);', to: '' }],
    alone: ['named-jobs'],
  },
  {
    id: 'job-not-replaced',
    mistake: 'A job stays in its queue after another has taken its name.',
    edits: [{ file: MARKED, from: 'if (!isNewest) replaced.add(other);', to: '' }],
    alone: ['named-jobs'],
  },
  {
    id: 'newest-job-replaced',
    mistake: 'The newest job of a name is dropped with its predecessors.',
    edits: [{ file: MARKED, from: 'let isNewest = true;', to: 'let isNewest = false;' }],
    alone: ['named-jobs'],
  },
  {
    id: 'concurrency-not-imported',
    mistake: 'A restored or promoted queue loses its `concurrency`.',
    edits: [
      { file: 'src/tools/state/queue-import.ts', from: 'expiresAfterMs: _,', to: 'expiresAfterMs: _, concurrency,' },
    ],
    regions: ['named-jobs'],
    alone: ['named-jobs'],
  },
];
