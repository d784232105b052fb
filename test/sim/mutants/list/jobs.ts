/** Mistakes in steps, schedules and the administration of queues. An earlier release had each of them. */
import type { Mutant } from '../mutant.ts';

const JOB_CHANGES = 'src/features/queues/leader/jobs/job-changes.ts';
const SCHEDULE_STATE = 'src/protocol/schedule/state.ts';

export const JOB_MUTANTS: readonly Mutant[] = [
  {
    id: 'living-jobs-have-age-zero',
    mistake: 'An age filter takes every job that is not dead for zero seconds old.',
    edits: [
      {
        file: 'src/features/queues/jobs/job-operations.ts',
        from: "hasAgeFilter(fields) ? 'dead' : state",
        to: 'state',
      },
      { file: JOB_CHANGES, from: "state === undefined || state === 'dead') return;", to: 'true) return;' },
      { file: JOB_CHANGES, from: 'if (job.deadSinceMs === undefined) return false;', to: '' },
      { file: JOB_CHANGES, from: 'view().nowMs - job.deadSinceMs', to: 'view().nowMs - (job.deadSinceMs ?? Infinity)' },
    ],
  },
  {
    id: 'delayed-job-dropped-as-waiting',
    mistake: 'A drop by state takes a delayed job for a waiting one until the leader has read ahead to it.',
    edits: [{ file: JOB_CHANGES, from: 'if (!needsMarks) return undefined;', to: 'return undefined;' }],
    alone: ['drop-jobs'],
  },
  {
    id: 'delayed-job-counted-as-waiting',
    mistake: 'A delayed job counts as waiting until the leader has read ahead to it, although lists leave it out.',
    edits: [
      {
        file: 'src/features/queues/leader/partition-leader.ts',
        from: 'if (mayBeStale !== true) await this.expectQueue(name).dispatcher.gate.catchUp();',
        to: '',
      },
    ],
    alone: ['drop-jobs'],
  },
  {
    id: 'queue-set-unconditionally',
    mistake: 'A change of a queue overwrites the settings that another call has changed meanwhile.',
    edits: [
      {
        file: 'src/features/queues/operations.ts',
        from: 'topic, queue }, deadlineMs, version);',
        to: 'topic, queue }, deadlineMs);',
      },
    ],
  },
  {
    id: 'unknown-queue-closed',
    mistake: 'A new leader whose catalog lags takes a queue that it does not know for deleted.',
    edits: [
      { file: 'src/features/queues/leader/catalog-check.ts', from: '#hasPassed = false;', to: '#hasPassed = true;' },
    ],
  },
  {
    id: 'expiry-from-stale-use',
    mistake: 'When `expiresAfterMs` is set again, the period counts from the last use under the earlier setting.',
    edits: [
      {
        file: 'src/features/queues/leader/expiry.ts',
        from: 'if (isChanged || isUsed) this.use();',
        to: 'this.#mustNote = isUsed;',
      },
      { file: 'src/features/queues/leader/across-partitions.ts', from: 'expirySetAtMs > sinceMs', to: 'false' },
    ],
  },
  {
    id: 'attempt-ends-before-its-steps',
    mistake: 'A job is retried while other steps of its attempt still run.',
    edits: [
      {
        file: 'src/client/queue/worker.ts',
        from: 'void attempt.close().then(() => finish(afterSteps()));',
        to: 'void attempt.close(); finish(afterSteps());',
      },
    ],
  },
  {
    id: 'recreated-queue-ignores-end',
    mistake: 'A queue that is created again starts at the first record.',
    edits: [
      { file: 'src/features/queues/leader/partition-leader.ts', from: 'Math.max(end, earliest)', to: 'earliest' },
    ],
    alone: ['recreated-queues'],
  },
  {
    id: 'changed-delay-not-stored',
    mistake: 'The state machine reports a changed delay, but keeps the old due time.',
    edits: [{ file: 'src/features/queues/machine/queue.ts', from: '{ ...row, timeMs: dueMs }', to: 'row' }],
    alone: ['changed-delays'],
  },
  {
    id: 'answer-ends-any-delay',
    mistake: 'An answer wakes a job that is postponed for another reason.',
    edits: [
      {
        file: 'src/features/queues/leader/partition-leader.ts',
        from: "if (state === 'postponed') return await leader.answered(offsets[0]!);",
        to: '',
      },
    ],
  },
  {
    id: 'waiting-job-runs-hourly',
    mistake: 'A job that waits for an answer runs again each hour.',
    edits: [
      {
        file: 'src/features/queues/leader/workers/settlements.ts',
        from: 'isUntilAnswered === true ? deadlineMs : dueMs',
        to: 'dueMs',
      },
    ],
  },
  {
    id: 'answers-deleted-as-idle',
    mistake: 'The steps and answers of a job that still exists are deleted as idle streams.',
    edits: [
      {
        file: 'src/features/streams/idle-streams.ts',
        from: 'needs.includes(true)',
        to: 'false',
      },
    ],
  },
  {
    id: 'step-result-loses-its-type',
    mistake: 'A Map, a Buffer or a typed array comes back from a step as another type.',
    edits: [{ file: 'src/client/queue/stored-value.ts', from: '{ $bytes, $type }', to: '{ $bytes }' }],
    alone: ['steps'],
  },
  {
    id: 'run-partition-chosen-again',
    mistake: 'Each process chooses the partition for the record of a run by itself, from cached metadata.',
    edits: [
      { file: 'src/client/schedule/runner.ts', from: 'directory.refresh(', to: 'directory.lookup(' },
      { file: 'src/client/schedule/scheduled-record.ts', from: 'stored?.dueMs === dueMs', to: 'false' },
    ],
  },
  {
    id: 'new-times-drop-owed-runs',
    mistake: 'A change of the times of a schedule drops the runs that are already due.',
    edits: [{ file: SCHEDULE_STATE, from: 'owed?.slice(-OWED_PERIODS_MAX)', to: 'undefined' }],
  },
  {
    id: 'extra-run-moves-schedule',
    mistake: 'A run on request moves the cursor, and with it all later runs of an interval.',
    edits: [{ file: SCHEDULE_STATE, from: 'dueMs < runAfter(series) ?', to: 'dueMs < series.afterMs ?' }],
  },
  {
    id: 'run-request-ignored',
    mistake: 'A request to run a schedule now waits for the next scheduled run.',
    edits: [{ file: SCHEDULE_STATE, from: 'return isRequested ? extraStep(', to: 'return false ? extraStep(' }],
  },
  {
    id: 'bad-run-never-abandoned',
    mistake: "With `missed: 'all'`, a run that always fails blocks all later ones.",
    edits: [{ file: SCHEDULE_STATE, from: "if (state.missed !== 'all') return state;", to: 'return state;' }],
  },
];
