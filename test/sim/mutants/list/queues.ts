/** Mistakes in work queues and their dead letters: in the state machine, in its leader, in the relay and in the
 *  client. */
import type { Mutant, TestedMutant } from '../mutant.ts';
import { LEASE_MUTANTS, TESTED_LEASE_MUTANTS } from './leases.ts';

const QUEUE = 'src/features/queues/machine/queue.ts';
const LEADER = 'src/features/queues/leader/queue-leader.ts';
const WORKER = 'src/features/queues/leader/workers/worker.ts';
const KEYED = 'src/features/queues/leader/keys/keyed-candidates.ts';
const INHERITED = 'src/features/queues/leader/keys/inherited-jobs.ts';
const PRIORITIES = 'src/client/queue/prioritized-jobs.ts';
const SENDER = 'src/broker/appends/delivery.ts';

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

export const TESTED_QUEUE_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'claim-raises-nothing',
    mistake: 'A barrier stays stored as passed, so the next leader frees the key of a redriven job.',
    test: 'test/features/queues/machine/golden.test.ts',
    edits: [{ file: 'src/features/queues/machine/queues.ts', from: 'queue.raise(command.tails);', to: '' }],
  },
  {
    // The clocks of nodes differ by hours only for a moment after a jump.
    id: 'forwarded-job-has-wrong-time',
    mistake: "A node forwards a job with its own time instead of the leader's, so a sleep ends late.",
    test: 'test/features/queues/waiting.test.ts',
    edits: [{ file: 'src/features/queues/queues.ts', from: 'nowMs: leaderMs ?? ', to: 'nowMs: ' }],
  },
  {
    // The simulated workers keep to the budget by themselves.
    id: 'budget-per-request',
    mistake: 'Each concurrent request of a worker may lease as many jobs as the worker may have.',
    test: 'test/features/queues/leases.test.ts',
    edits: [{ file: WORKER, from: 'limit - this.#dispatched - this.#chosen', to: 'room - this.unlisted.size' }],
  },
  {
    // Few runs read an attempt after the purge has seen it.
    id: 'attempts-of-live-topics-are-purged',
    mistake: 'The purge of deleted topics also deletes the failed attempts of the others.',
    test: 'test/features/queues/attempts.test.ts',
    edits: [
      {
        file: 'src/features/queues/attempts/purge.ts',
        from: 'if (this.#isDeleted(id)) orphans',
        to: 'if (id > 0) orphans',
      },
    ],
  },
  {
    // Only one seed in thousands delays an ack until its job is dead.
    id: 'late-ack-of-a-dead-job',
    mistake: 'The `ack()` of a dead job resolves, although a redrive runs the job again.',
    test: 'test/features/queues/leases.test.ts',
    edits: [{ file: LEADER, from: 'isAck(settlement) ? notCompleted(', to: 'false ? notCompleted(' }],
  },
  {
    // Only one seed in thousands trims a running job while the next one of its key waits.
    id: 'removed-job-frees-its-key',
    mistake: 'The next job of a key starts while one that was trimmed or dropped is still running.',
    test: 'test/features/queues/keys.test.ts',
    edits: [{ file: KEYED, from: '- chosen - removed', to: '- chosen - 0 * removed' }],
  },
  {
    // This is rarer still: the leader or the key rules must also change while the removed job runs.
    id: 'removed-job-is-not-stored',
    mistake: 'A new leader starts the next job of a key while one that was trimmed or dropped is still running.',
    test: 'test/features/queues/keys.test.ts',
    edits: [{ file: QUEUE, from: 'this.removed.add(job);', to: 'void job;' }],
  },
  ...TESTED_LEASE_MUTANTS,
  {
    id: 'settled-under-any-grant',
    mistake: 'A worker can settle a job that it has lost.',
    edits: [{ file: QUEUE, from: 'if (record?.grant === grant && ', to: 'if (record !== undefined && ' }],
    test: 'test/features/queues/machine/queues.test.ts',
  },
  {
    id: 'relayed-before-acknowledged',
    mistake: 'Rejected records are settled before the topic of the dead letters has them.',
    edits: [
      {
        file: SENDER,
        from: 'const result = await append();',
        to: 'void append(); const result = { baseOffset: 0, isDuplicate: false };',
      },
    ],
    test: 'test/features/queues/dead-letters/exactly-once.test.ts',
  },
];
