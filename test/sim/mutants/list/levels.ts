/** Mistakes in the rules by which the feature level rises (docs/upgrading.md). */
import type { Mutant } from '../mutant.ts';

const RULES = 'src/broker/feature-level.ts';
const BOOTSTRAP = 'src/cluster/bootstrap.ts';

export const LEVEL_MUTANTS: readonly Mutant[] = [
  {
    id: 'initial-level-needs-all',
    mistake: 'A new cluster reaches its initial feature level only while every founder is up.',
    edits: [{ file: RULES, from: 'level <= directory.initialLevel', to: 'level < 0' }],
  },
  {
    id: 'initial-level-not-stored',
    mistake: 'A founder forgets the initial feature level when it restarts.',
    edits: [{ file: 'storage/log/identity.ts', from: 'fields.left > 0', to: 'fields.left < 0' }],
  },
  {
    id: 'initial-level-of-one-founder',
    mistake: 'The first node chooses the initial feature level without regard to the other founders.',
    edits: [{ file: BOOTSTRAP, from: 'Math.min(levelMax, ...allowed)', to: 'levelMax' }],
  },
  {
    id: 'ready-below-initial-level',
    mistake: 'A node of a new cluster is ready before the initial feature level is committed.',
    edits: [{ file: 'src/node/readiness.ts', from: 'this.#parts.awaitsInitialLevel()', to: 'false' }],
  },
  {
    id: 'old-call-upgrades',
    mistake: 'A call that needs an earlier feature level raises the cluster to the newest one.',
    edits: [
      {
        file: 'src/broker/topic-leader.ts',
        from: "{ kind: 'raise-level', level }",
        to: "{ kind: 'raise-level', level: 11 }",
      },
    ],
  },
  {
    id: 'peer-hold-ignored',
    mistake: 'A node raises the feature level above the `featureLevelMax` of another member.',
    edits: [{ file: RULES, from: '(peer.featureLevelMax ?? level) < level', to: 'level < 0' }],
  },
  {
    id: 'own-hold-ignored',
    mistake: 'A node raises the feature level above its own `featureLevelMax`.',
    edits: [{ file: RULES, from: '(options.featureLevelMax ?? level) < level', to: 'level < 0' }],
  },
  {
    id: 'upgrade-one-step',
    mistake: 'An upgrade raises the feature level by one instead of to the newest level.',
    edits: [
      {
        file: 'src/broker/nodes.ts',
        from: "'raise-level', level",
        to: "'raise-level', level: host.catalog.level + 1",
      },
    ],
  },
];
