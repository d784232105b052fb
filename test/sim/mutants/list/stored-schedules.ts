/** Mistakes in the runs of stored schedules. */
import type { Mutant } from '../mutant.ts';

const RUNS = 'src/features/stored-schedules/runs.ts';

export const STORED_SCHEDULE_MUTANTS: readonly Mutant[] = [
  {
    id: 'stored-run-repeated',
    mistake: 'A run of a stored schedule whose outcome is unknown is attempted again, although its record has arrived.',
    edits: [{ file: RUNS, from: 'if (hasArrived) return', to: 'if (false) return' }],
  },
  {
    id: 'stored-run-in-doubt-superseded',
    mistake:
      'A later run of a stored schedule supersedes one whose record may have arrived, which is then not counted.',
    edits: [{ file: RUNS, from: 'if (state.target !== undefined) return await', to: 'if (false) return await' }],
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
    regions: ['stored-schedules'],
  },
];
