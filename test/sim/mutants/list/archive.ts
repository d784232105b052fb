/** Mistakes that break the rules by which the archive survives a crash. */
import type { Mutant } from '../mutant.ts';

const REPLICA_ARCHIVE = 'src/partition/archive/replica-archive.ts';
const RESTORE = 'src/tools/backup/from-archive/restore-archive.ts';
const LOCAL_LIMITS = 'src/node/archive/local-limits.ts';

export const ARCHIVE_MUTANTS: readonly Mutant[] = [
  {
    id: 'cursor-check-reads-records',
    mistake: 'The check of a cursor waits for the evicted records at that cursor.',
    alone: ['archive'],
    edits: [{ file: 'src/broker/reads/cursor-check.ts', from: ', isPrompt: true', to: '' }],
  },
  {
    id: 'quiet-segment-never-sealed',
    mistake: 'Only appends seal the active segment of an archived topic, so a quiet topic never leaves the disks.',
    alone: ['archive'],
    edits: [{ file: LOCAL_LIMITS, from: 'if (this.isOld(partition))', to: 'if (false)' }],
  },
  {
    id: 'full-disk-waits-for-limit',
    mistake: 'A nearly full disk keeps listed segments until their local limit.',
    alone: ['archive'],
    edits: [
      {
        file: LOCAL_LIMITS,
        from: 'Math.max(byLimits, forSpace, forFollowers)',
        to: 'Math.max(byLimits, forFollowers)',
      },
    ],
  },
  {
    id: 'no-seal-for-space',
    mistake: 'A shortage of space seals no segment, so active segments keep a disk full.',
    alone: ['archive'],
    edits: [
      {
        file: LOCAL_LIMITS,
        from: 'void (bytes >= this.#sealBytesMin ? partition.archive.seal() : this.#sealInTurn(partition));',
        to: '',
      },
    ],
  },
  {
    id: 'resumed-archive-restore-loads-nothing',
    mistake: 'A repeated restore from the archive opens the topic of an interrupted run as it is.',
    alone: ['archive'],
    edits: [{ file: RESTORE, from: 'const loads = sources.map(', to: 'const loads = (existing ? [] : sources).map(' }],
  },
  {
    id: 'archive-restore-drops-small-batches',
    mistake: 'A restore from the archive takes small batches for gaps, both when it loads and when it compares.',
    alone: ['archive'],
    edits: [{ file: RESTORE, from: 'batch.length > GAP_BYTES', to: 'batch.length > 4 * GAP_BYTES' }],
  },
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
  {
    id: 'archive-restore-guesses-partitions',
    mistake: 'A restore from the archive ends the topic with the last partition that has an object.',
    alone: ['archive'],
    edits: [
      { file: 'src/tools/archive/topic-survey.ts', from: 'Math.max(count, described?.partitions ?? 0)', to: 'count' },
    ],
  },
];
