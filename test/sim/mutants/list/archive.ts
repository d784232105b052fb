/** Mistakes that break the rules by which the archive survives a crash: one for each rule. */
import type { Mutant, TestedMutant } from '../mutant.ts';

const REPLICA_ARCHIVE = 'src/partition/archive/replica-archive.ts';
const OBJECT_LIST = 'src/partition/archive/object-list.ts';

export const ARCHIVE_MUTANTS: readonly Mutant[] = [
  {
    id: 'object-not-read-back',
    mistake: 'A leader lists an object that it has not read back.',
    alone: ['archive', 'archive-damage'],
    edits: [{ file: REPLICA_ARCHIVE, from: 'await decodeObject(store, name, object, coder, pace);', to: '' }],
  },
  {
    id: 'evicted-before-snapshot',
    mistake: 'A replica removes a segment before one of its snapshots lists the objects of that segment.',
    alone: ['archive'],
    edits: [
      {
        file: REPLICA_ARCHIVE,
        from: 'this.#objectsOf(segment).every((object) => this.#isInSnapshot(object));',
        to: 'true;',
      },
    ],
  },
];

export const TESTED_ARCHIVE_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'row-overlaps-the-list',
    mistake: "A deposed leader's row is listed although it begins before the end of the list.",
    test: 'test/archive/list.test.ts',
    edits: [{ file: OBJECT_LIST, from: 'firstOffset < this.#floor || firstOffset > end', to: 'firstOffset > end' }],
  },
  {
    id: 'upload-taken-for-obsolete',
    mistake: 'An object beyond the end of the list is obsolete, although its row may still commit.',
    test: 'test/archive/list.test.ts',
    edits: [{ file: OBJECT_LIST, from: 'if (firstOffset >= this.#floor) return false;', to: '' }],
  },
  {
    id: 'replaced-before-snapshot',
    mistake: 'A replaced object is deleted before a stored snapshot lists its successor.',
    test: 'test/archive/replacement.test.ts',
    edits: [{ file: REPLICA_ARCHIVE, from: ' && (!isReplaced || this.#isInSnapshot(listed));', to: ';' }],
  },
  {
    id: 'copy-deletes-objects',
    mistake: 'A cluster deletes objects although the claims show a copy of one of its disks.',
    test: 'test/archive/sweeping.test.ts',
    edits: [
      { file: 'src/node/archive/claims.ts', from: 'return !this.#isContested && strangers', to: 'return strangers' },
    ],
  },
];
