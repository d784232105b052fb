/** Mistakes in projections, and in the wait for a group. */
import type { Mutant, TestedMutant } from '../mutant.ts';

const PROJECTION = 'src/client/projection/client-projection.ts';
const PROJECTION_TEST = 'test/client/projection/projection.test.ts';

export const PROJECTION_MUTANTS: readonly Mutant[] = [
  {
    id: 'cursor-moved-blindly',
    mistake: 'A projection stores its next cursor without comparing the stored one.',
    edits: [{ file: 'src/client/projection/cursor-table.ts', from: ' AND cursor = $', to: ' OR false AND cursor = $' }],
    alone: ['projections'],
  },
  {
    id: 'handled-one-early',
    mistake: 'whenHandled() resolves when the group has reached the record, instead of passed it.',
    edits: [{ file: 'src/features/groups/await-handled.ts', from: 'end: offset + 1', to: 'end: offset' }],
    alone: ['projections'],
  },
];

export const TESTED_PROJECTION_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'growth-forgotten-in-failover',
    mistake: 'A projection fills an added partition although its database went back to before the growth.',
    edits: [{ file: PROJECTION, from: 'if (behind < 0) return;', to: 'if (true) return;' }],
    test: PROJECTION_TEST,
  },
  {
    id: 'refused-batch-passed',
    mistake: 'A projection counts a batch as handled although its transaction has found another cursor.',
    edits: [{ file: PROJECTION, from: 'await this.#align([owned]);', to: '' }],
    test: PROJECTION_TEST,
  },
];
