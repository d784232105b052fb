/** Mistakes in the runs of stored schedules, and in moving them between regions. */
import type { Mutant, TestedMutant } from '../mutant.ts';

const RUNS = 'src/features/stored-schedules/runs.ts';
const CRASHES = 'test/features/stored-schedules/crashes.test.ts';

export const STORED_SCHEDULE_MUTANTS: readonly Mutant[] = [];

/** Few seeds lose a leader between the append of a run and its outcome. */
export const TESTED_STORED_SCHEDULE_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'stored-run-repeated',
    mistake: 'A run of a stored schedule whose outcome is unknown is attempted again, although its record has arrived.',
    edits: [{ file: RUNS, from: 'if (hasArrived) return', to: 'if (false) return' }],
    test: CRASHES,
  },
  {
    id: 'stored-run-superseded',
    mistake:
      'A later run of a stored schedule supersedes one whose record may have arrived, which is then not counted.',
    edits: [{ file: RUNS, from: 'if (state.target !== undefined) return await', to: 'if (false) return await' }],
    test: CRASHES,
  },
  {
    id: 'deleted-schedule-returns',
    mistake: 'A failback keeps the stored schedules that the other region has deleted.',
    edits: [
      {
        file: 'src/features/stored-schedules/leader.ts',
        from: 'if (row?.definition.groupId === request.groupId)',
        to: 'if (false)',
      },
    ],
    test: 'test/tools/mirror/stored-schedules.test.ts',
  },
  {
    id: 'stored-run-lost',
    mistake: 'A run of a stored schedule whose outcome is unknown counts as done, although its record never arrived.',
    edits: [{ file: RUNS, from: 'if (hasArrived) return', to: 'if (true) return' }],
    test: 'test/features/stored-schedules/crashes.test.ts',
  },
];
