/** Mistakes in projections, and in the wait for a group. */
import type { Mutant } from '../mutant.ts';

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
