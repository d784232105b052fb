/** Mistakes in work queues and their dead letters: in the state machine, in its leader, in the relay and in the
 *  client. */
import type { Mutant } from '../mutant.ts';
import { LEASE_MUTANTS } from './leases.ts';

const QUEUE = 'src/features/queues/machine/queue.ts';
const LEADER = 'src/features/queues/leader/queue-leader.ts';
const KEYED = 'src/features/queues/leader/keys/keyed-candidates.ts';
const INHERITED = 'src/features/queues/leader/keys/inherited-jobs.ts';
const PRIORITIES = 'src/client/queue/prioritized-jobs.ts';

export const QUEUE_MUTANTS: readonly Mutant[] = [
  {
    id: 'name-freed-under-any-grant',
    mistake: 'A worker frees the name of a job that it has lost.',
    edits: [
      { file: 'src/features/queues/machine/queues.ts', from: 'isHeld || command.grant === ANY_GRANT', to: 'true' },
    ],
  },
  {
    id: 'discarded-job-has-history',
    mistake: 'A job that is completed with `discard` gets a history.',
    edits: [
      {
        file: QUEUE,
        from: "if (settlement.kind === 'discard')",
        to: "if (settlement.kind === 'discard' && !isAck(settlement))",
      },
    ],
  },
  {
    id: 'postponement-is-a-failure',
    mistake: 'A delivery that `leases()` has postponed counts toward `maxDeliveries`.',
    edits: [{ file: QUEUE, from: ', standing: afterForgiving(record.standing)', to: '' }],
  },
  {
    id: 'settled-before-applied',
    mistake: 'A settlement is answered before it is committed.',
    edits: [
      {
        file: LEADER,
        from: 'await Promise.all([settled, dispatching, released, storing])',
        to: '(settled.catch(() => undefined), [[], ...(await Promise.all([dispatching, released, storing]))])',
      },
    ],
    alone: ['queues'],
  },
  {
    id: 'order-forgotten-at-failover',
    mistake: 'A new leader does not know which records of a key are open, and gives out the next ones.',
    edits: [
      {
        file: INHERITED,
        from: 'else this.add(offset, keyHash);',
        to: '',
      },
    ],
  },
  {
    id: 'run-now-needs-an-answer',
    mistake: '`runJob()` ends the delay of a job only if the job has an answer.',
    edits: [{ file: 'src/features/queues/jobs/job-operations.ts', from: 'isForced: true }', to: 'isForced: false }' }],
    alone: ['on-call'],
  },
  {
    id: 'priorities-ignored',
    mistake: 'A worker requests jobs from a queue although an earlier one has a backlog.',
    edits: [{ file: PRIORITIES, from: 'isFirst ? Number.POSITIVE_INFINITY : 0', to: 'Number.POSITIVE_INFINITY' }],
  },
  {
    id: 'low-priority-starves',
    mistake: 'A queue earns no turns from the jobs of earlier queues.',
    edits: [{ file: PRIORITIES, from: 'tier.credit + 1 : 0', to: '0 : 0' }],
  },
  ...LEASE_MUTANTS,
  {
    id: 'redriven-out-of-order',
    mistake: 'A redriven job does not join the order of its key, so later jobs overtake it.',
    edits: [{ file: KEYED, from: 'this.#inherited.inherit(offset, job.keyHash);', to: 'void job;' }],
    alone: ['job-options'],
  },
  {
    id: 'letter-obeys-batch-limit',
    mistake: 'A dead letter loses its value if it exceeds the limit for new batches.',
    edits: [
      {
        file: 'src/features/queues/dead-letters/rejected-records.ts',
        from: '!this.#fits(letter)',
        to: 'BATCH_OVERHEAD_BYTES + recordBytes(letter) > this.#partition.batchBytesMax',
      },
    ],
    alone: ['extreme-sizes'],
  },
  {
    id: 'copy-obeys-batch-limit',
    mistake: 'A restore or mirror stops at a stored batch that exceeds the limit for new batches.',
    edits: [
      { file: 'src/broker/appends/produce.ts', from: '(producer) || mirrorEpoch !== undefined;', to: '(producer);' },
    ],
    regions: [],
    alone: ['extreme-sizes'],
  },
];
