/** Mistakes that lose, merge or block unfinished jobs. */
import type { Mutant } from '../mutant.ts';

const QUEUES = 'src/features/queues';
const KEYED = `${QUEUES}/leader/keys/keyed-candidates.ts`;

export const OPEN_JOB_MUTANTS: readonly Mutant[] = [
  {
    id: 'letter-of-open-job-expires',
    mistake: 'Retention by age removes the dead letter of a redriven job.',
    edits: [{ file: 'src/node/maintenance.ts', from: 'await this.#parts.release(partition, before)', to: 'before' }],
    alone: ['redrives'],
  },
  {
    id: 'erased-job-ignores-letter',
    mistake: 'A redriven job whose record was erased is skipped, although its dead letter has the record.',
    edits: [
      {
        file: `${QUEUES}/leader/dispatch/range-reader.ts`,
        from: 'this.#copies.isOpen(offset)',
        to: 'offset < this.#reads.earliest && this.#copies.isOpen(offset)',
      },
    ],
    alone: ['redrives'],
  },
  {
    id: 'idle-stream-takes-its-jobs',
    mistake: 'An idle stream is deleted with its unfinished jobs.',
    edits: [{ file: `${QUEUES}/retention/unfinished-streams.ts`, from: 'after < last', to: 'false' }],
    alone: ['redrives'],
  },
  {
    id: 'job-id-in-headers',
    mistake: 'A redriven job has its id in a header, which its handler forwards to other jobs.',
    edits: [
      { file: `${QUEUES}/leader/dispatch/letter-copies.ts`, from: 'key !== ORIGIN_HEADER || !hasOwnId', to: 'true' },
      { file: 'src/client/queue/client-job.ts', from: 'producerHeaders(record.headers)', to: 'record.headers' },
    ],
    alone: ['redrives'],
  },
  {
    id: 'order-barrier-holds-no-key',
    mistake: 'A job in an added partition overtakes an older job of its key.',
    edits: [{ file: KEYED, from: 'barrier?.holds(keyHash) === true', to: 'false' }],
    alone: ['growing-order'],
  },
  {
    id: 'growth-without-cut',
    mistake: 'A key that moves between existing partitions overtakes its older jobs.',
    edits: [{ file: `${QUEUES}/leader/keys/order-cuts.ts`, from: 'count % partitions.length === 0', to: 'true' }],
    alone: ['growing-order'],
  },
  {
    id: 'busy-key-fills-open-jobs',
    mistake: 'No key gets the reserve, so the running jobs of one key stop all others.',
    edits: [
      { file: `${QUEUES}/leader/keys/open-shares.ts`, from: '+ key.chosen < this.#share', to: '+ key.chosen < 0' },
    ],
    alone: ['crowded-queue'],
  },
  {
    id: 'deleted-queue-forgets-letter-topic',
    mistake: 'A new leader does not know the dead-letter topic of a deleted queue.',
    edits: [{ file: `${QUEUES}/dead-letters/leader.ts`, from: ' ?? machine.get(queue)?.letterTopic', to: '' }],
    alone: ['deleted-queues'],
  },
  {
    id: 'fallback-follows-a-caught-step',
    mistake: 'A wait begins after the handler has caught the error of a step, and that step then runs again.',
    edits: [{ file: 'src/client/queue/attempt.ts', from: ' || this.#failures.length > 0', to: '' }],
    alone: ['steps'],
  },
  {
    id: 'nested-race-loser-blocks',
    mistake: 'A wait that has lost a nested race still blocks its job.',
    edits: [{ file: 'src/client/queue/attempt.ts', from: 'outcomes < size', to: 'false' }],
    alone: ['steps'],
  },
  {
    id: 'held-job-names-no-blocker',
    mistake: 'A job that a rule of its key holds back claims to wait for a worker.',
    edits: [
      { file: `${QUEUES}/leader/dispatch/dispatcher.ts`, from: 'this.candidates.blockOf(offset, state) ??', to: '' },
    ],
  },
];
