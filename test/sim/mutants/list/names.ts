/** Mistakes in named and delayed jobs, and in the concurrency of a queue. */
import type { Mutant, TestedMutant } from '../mutant.ts';

const MARKED = 'src/features/queues/earlier/stream-names/marked-jobs.ts';
const DISPATCHER = 'src/features/queues/leader/dispatch/dispatcher.ts';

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

export const TESTED_NAME_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'merged-names-not-unique',
    mistake: 'The jobs of merged calls are appended although one of their names is taken.',
    edits: [
      { file: 'src/partition/streams/append-check.ts', from: 'return existing && {', to: 'return undefined && {' },
    ],
    test: 'test/features/queues/merged-calls.test.ts',
  },
  {
    id: 'name-unchecked-before-lease',
    mistake: 'Only the read-ahead looks at names and due times.',
    edits: [{ file: DISPATCHER, from: '!(await this.marked.admit(found.batches))', to: 'false' }],
    test: 'test/features/queues/named-jobs.test.ts',
  },
  {
    id: 'deferred-during-import',
    mistake: 'A queue defers jobs before its import has said which ones were dropped.',
    edits: [{ file: MARKED, from: 'this.isActive && !this.mayImport;', to: 'this.isActive;' }],
    test: 'test/tools/copy/marked-jobs.test.ts',
  },
  {
    id: 'concurrency-counts-leases-only',
    mistake: 'Jobs that are being dispatched, or were dropped while running, do not count toward `concurrency`.',
    edits: [{ file: DISPATCHER, from: ' - this.#reserved;', to: ';' }],
    test: 'test/features/queues/concurrency.test.ts',
  },
];
