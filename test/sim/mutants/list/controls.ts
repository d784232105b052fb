/** Mistakes in the control of workers, in rates below one job per second, and in the removal of completed jobs. */
import type { Mutant } from '../mutant.ts';

const QUEUES = 'src/features/queues';
const WORKER = 'src/client/queue/worker.ts';

export const CONTROL_MUTANTS: readonly Mutant[] = [
  {
    id: 'paused-worker-starts',
    mistake: 'A paused worker starts the jobs that were on their way to it.',
    edits: [
      { file: WORKER, from: 'if (this.#isPaused || this.#running >=', to: 'if (this.#running >=' },
      { file: WORKER, from: '!this.#isPaused && this.#running <=', to: 'this.#running <=' },
    ],
  },
  {
    id: 'worker-never-shrinks',
    mistake: 'A worker ignores a lower concurrency.',
    edits: [
      {
        file: WORKER,
        from: "integer('concurrency', concurrency, 1, CONCURRENCY_MAX)",
        to: 'Math.max(concurrency, this.#concurrency)',
      },
    ],
  },
  {
    id: 'kept-job-retried',
    mistake: 'A job is retried at its timeout, although its worker waits for the handler.',
    edits: [
      {
        file: WORKER,
        from: 'job.timeOut(error, waitForHandler);',
        to: 'job.timeOut(error, waitForHandler); job.end(late)?.catch(() => {});',
      },
    ],
  },
  {
    id: 'stopped-handler-completes',
    mistake: 'A handler that returns because its signal has aborted completes its job.',
    edits: [{ file: WORKER, from: 'job.countedOutcome(ended)', to: 'ended' }],
  },
  {
    id: 'stopped-step-stored',
    mistake: 'A step that returns because its signal has aborted is stored.',
    edits: [
      { file: 'src/client/queue/client-job.ts', from: 'if (this.#stopReason === undefined) return', to: 'return' },
    ],
  },
  {
    id: 'slow-slot-forgotten',
    mistake: 'A new leader starts a job at once, although the interval of a slow rate has not passed.',
    edits: [{ file: `${QUEUES}/rates/slow-slots.ts`, from: 'storedMs === 0 ?', to: 'true ?' }],
  },
  {
    id: 'slow-key-forgotten',
    mistake: 'A new leader does not know when a key with a slow rate last started a job.',
    edits: [
      {
        file: `${QUEUES}/leader/keys/keyed-candidates.ts`,
        from: 'this.#parts.queue()?.pace.startOf(keyHash)',
        to: 'undefined',
      },
    ],
  },
  {
    id: 'removed-job-stays',
    mistake: 'A removed job stays in the index of completed jobs.',
    edits: [{ file: `${QUEUES}/history/finished-index.ts`, from: "marker === 'delete' || isTrimmed", to: 'isTrimmed' }],
  },
  {
    id: 'removal-ignores-age',
    mistake: 'Removing the old completed jobs also removes the recent ones.',
    edits: [{ file: `${QUEUES}/history/removal.ts`, from: 'place[0] <= lastMs', to: 'true' }],
  },
  {
    id: 'dropped-jobs-counted',
    mistake: 'The count of completed jobs is that of the dropped ones.',
    edits: [
      {
        file: `${QUEUES}/history/finished-jobs.ts`,
        from: "finished.count('completed'",
        to: "finished.count('dropped'",
      },
    ],
  },
];
