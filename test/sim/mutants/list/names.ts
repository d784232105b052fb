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
    id: 'successor-overlaps',
    mistake: 'A job starts while the job that it has replaced is still leased.',
    test: 'test/features/queues/names-and-key-limits.test.ts',
    edits: [
      {
        file: 'src/features/queues/leader/dispatch/successors.ts',
        from: 'mayWait(job) && isHeld(job.first)',
        to: 'false',
      },
    ],
  },
  {
    id: 'growth-doubles-key-limit',
    mistake: 'A topic gains partitions although a queue limits each key.',
    test: 'test/features/queues/names-and-key-limits.test.ts',
    edits: [{ file: 'src/features/queues/queues.ts', from: 'expectNoKeyLimits(topic, partitions);', to: '' }],
  },
  {
    id: 'growth-moves-dead-name',
    mistake: 'A topic gains partitions although a named job is dead.',
    test: 'test/features/queues/names-and-key-limits.test.ts',
    edits: [{ file: 'src/features/queues/leader/options/named-jobs.ts', from: ' || queue.dead.has(offset)', to: '' }],
  },
  {
    id: 'new-queue-runs-moved-names',
    mistake: 'A new queue runs the named jobs from before a growth by default.',
    test: 'test/features/queues/names-and-key-limits.test.ts',
    edits: [
      {
        file: 'src/features/queues/settings/queue-start.ts',
        from: '({ hasMovedNames }) => hasMovedNames',
        to: '() => false',
      },
    ],
  },
  {
    id: 'recreated-queue-repeats',
    mistake: 'A queue that is created again repeats the jobs of the deleted queue.',
    test: 'test/features/queues/recreated-queue.test.ts',
    edits: [
      { file: 'src/features/queues/leader/partition-leader.ts', from: 'Math.max(end, earliest)', to: 'earliest' },
    ],
  },
  {
    id: 'deletion-ends-late-jobs',
    mistake: 'The next leader counts the jobs since its election to a deleted queue.',
    test: 'test/features/queues/recreated-queue.test.ts',
    edits: [
      {
        file: 'src/features/queues/leader/queue-ends.ts',
        from: '?? this.#tailAtElection',
        to: '?? this.#log.reads.tail',
      },
    ],
  },
  {
    id: 'single-delivery-survives-crash',
    mistake: 'A job with one delivery of its own starts again after a crash.',
    test: 'test/client/queue/stated-limits.test.ts',
    edits: [
      {
        file: 'src/features/queues/leader/workers/retry-policy.ts',
        from: 'options.maxDeliveries === 1 ? undefined : ',
        to: '',
      },
    ],
  },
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
