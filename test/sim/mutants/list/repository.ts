/** Mistakes in the indexes, the shared state and the bases of a repository. */
import type { Mutant, TestedMutant } from '../mutant.ts';

const REPOSITORY = 'src/tools/backup/repository';

export const REPOSITORY_MUTANTS: readonly Mutant[] = [
  {
    id: 'section-spans-topics',
    mistake: 'The index assigns the batches of a topic to the topic before it.',
    edits: [
      {
        file: `${REPOSITORY}/indexed-file.ts`,
        from: 'section.topicId !== topicId',
        to: 'typeof section.topicId !== typeof topicId',
      },
    ],
    regions: ['restore', 'repository'],
  },
];

export const TESTED_REPOSITORY_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'state-shared-across-chains',
    mistake: 'A new chain refers to state in the previous one, which expires first.',
    edits: [
      {
        file: `${REPOSITORY}/write-file.ts`,
        from: 'parent?.pieces',
        to: 'previous?.end.index?.state.flatMap(([, pieces]) => pieces)',
      },
    ],
    test: 'test/tools/backup/repository-bases.test.ts',
  },
  {
    id: 'base-expires-with-old-chain',
    mistake: 'A base is removed with the chain that it has replaced.',
    edits: [
      { file: `${REPOSITORY}/removal.ts`, from: 'successor.chain.base?.file === name', to: 'number >= keptFrom' },
    ],
    test: 'test/tools/backup/repository-bases.test.ts',
  },
];
