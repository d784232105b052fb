/** Mistakes in the sleeps and timeouts of jobs. */
import type { Mutant } from '../mutant.ts';

const WAITS = 'src/client/queue/waits.ts';

export const WAIT_MUTANTS: readonly Mutant[] = [
  {
    id: 'timeout-not-stored',
    mistake: 'A wait times out without closing its stream to answers.',
    edits: [{ file: WAITS, from: 'await this.#store.timeOut(name)', to: "('timed-out' as const)" }],
  },
  {
    id: 'deadline-ignored-by-leader',
    mistake: 'A job that sleeps stays postponed after its deadline.',
    edits: [
      {
        file: 'src/features/queues/leader/workers/settlements.ts',
        from: '(timeoutMs ?? TIME_MS_MAX)',
        to: 'TIME_MS_MAX',
      },
    ],
  },
];
