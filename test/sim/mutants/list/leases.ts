/** Mistakes in the leases of workers, their budgets, and the rates of their queues. */
import type { Mutant } from '../mutant.ts';

const LEASES = 'src/features/queues/leader/workers/leases.ts';
const LEADER = 'src/features/queues/leader/queue-leader.ts';
const CLIENT = 'src/client/queue/partition-jobs.ts';

export const LEASE_MUTANTS: readonly Mutant[] = [
  {
    id: 'returned-job-loses-its-place',
    mistake: 'A job that a worker has returned unstarted takes turns with newer jobs, like a retry.',
    edits: [{ file: LEADER, from: "isFree && intent.kind === 'surplus'", to: 'false' }],
  },
  {
    id: 'given-up-job-not-reported',
    mistake: 'A worker stops listing a started job that it has given up, and so gets the same delivery again.',
    edits: [{ file: CLIENT, from: 'if (job.isBegun) this.#pending', to: 'if (false) this.#pending' }],
    alone: ['worker-leases'],
  },
  {
    id: 'surplus-uses-the-rate',
    mistake: 'A job that a full worker returns has used up its slot of the rate.',
    edits: [{ file: LEADER, from: "jobs.intent.kind === 'surplus'", to: 'false' }],
    alone: ['prioritized-worker'],
  },
  {
    id: 'deferred-ack-not-stored',
    mistake: 'An acknowledgment that has waited for the next job is confirmed, but never proposed.',
    edits: [
      { file: LEADER, from: 'this.#settle(request, poll.settings,', to: 'this.#settle({ settle: [] }, poll.settings,' },
    ],
    alone: ['queues'],
  },
  {
    id: 'lease-follows-the-setting',
    mistake: 'A lower `holdMs` shortens the leases that workers already have.',
    edits: [
      { file: LEASES, from: 'Math.max(worker.untilMs, nowMs + settings.holdMs)', to: 'nowMs' },
      { file: LEASES, from: 'isSilent(worker.untilMs, 0, nowMs)', to: 'isSilent(worker.untilMs, holdMs, nowMs)' },
    ],
    alone: ['worker-leases'],
  },
  {
    id: 'unlisted-job-always-resent',
    mistake: 'A worker that restarts under its name gets its jobs again, and no delivery is counted.',
    edits: [{ file: LEASES, from: 'if (mayResend === true) return', to: 'if (true) return' }],
    alone: ['worker-leases'],
  },
];
