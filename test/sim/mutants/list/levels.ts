/** Mistakes in the rules by which the feature level rises (docs/upgrading.md). */
import type { Mutant } from '../mutant.ts';

const RULES = 'src/broker/nodes/feature-level.ts';

export const LEVEL_MUTANTS: readonly Mutant[] = [
  {
    id: 'initial-level-needs-all',
    mistake: 'A new cluster reaches its initial feature level only while every founder is up.',
    edits: [
      { file: RULES, from: 'level <= directory.initialLevel', to: 'level < 0' },
      { file: RULES, from: ' && level > LEVEL_MIN', to: '' },
    ],
  },
  {
    id: 'ready-below-initial-level',
    mistake: 'A node of a new cluster is ready before the initial feature level is committed.',
    edits: [
      { file: 'src/node/readiness.ts', from: 'leader !== undefined && host.catalog.level < LEVEL_MIN', to: 'false' },
    ],
  },
];
