/** Mistakes in the indexes of a repository. */
import type { Mutant } from '../mutant.ts';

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
