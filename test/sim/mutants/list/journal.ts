/** Mistakes in the journal: when a block counts as durable, when a file is released, and what a replay accepts. */
import type { Mutant } from '../mutant.ts';

const JOURNAL = 'storage/journal/journal.ts';
const DIRECTORY = 'storage/log/data-directory.ts';

export const JOURNAL_MUTANTS: readonly Mutant[] = [
  {
    id: 'journal-acks-early',
    mistake: 'Journaled entries are reported as durable while their block is still being written.',
    edits: [
      {
        file: 'storage/journal/block-writer.ts',
        from: '    this.#bytesInFlight = bytes;\n',
        to: '    this.#bytesInFlight = bytes;\n    this.#report(queued, bytes);\n',
      },
    ],
    alone: [],
  },
  {
    id: 'journal-released-early',
    mistake: 'A checkpoint removes the old file without having the open logs write their entries back.',
    edits: [{ file: JOURNAL, from: '(await this.#members.get(groupId)?.writeBack()) === false', to: 'false' }],
  },
  {
    id: 'journal-outlives-log',
    mistake: 'A log is recreated while the journal holds records of its predecessor, which a replay would add to it.',
    edits: [
      {
        file: DIRECTORY,
        from: '    await this.#journal.purge(groupId);\n    return this.#creations',
        to: '    return this.#creations',
      },
    ],
  },
  {
    id: 'journal-keeps-erased',
    mistake: 'Erasing leaves the records of a deleted stream in the journal.',
    edits: [{ file: 'src/partition/streams/eraser.ts', from: 'await log.purgeJournal(endIndex);', to: '' }],
  },
  {
    id: 'journal-damage-ignored',
    mistake: 'A damaged journal puts no log in doubt.',
    edits: [{ file: 'storage/journal/journal-file.ts', from: 'isDamaged ? end : undefined', to: 'undefined' }],
  },
];
