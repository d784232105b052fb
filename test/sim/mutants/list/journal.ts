/** Mistakes in the journal: when a block counts as durable, when a file is released, and what a replay accepts. */
import type { Mutant, TestedMutant } from '../mutant.ts';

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

export const TESTED_JOURNAL_MUTANTS: readonly TestedMutant[] = [
  {
    // This takes a damaged block, other entries that fill exactly its gap, and a second crash before any checkpoint.
    id: 'journal-chain-unchecked',
    mistake: 'A replay accepts an entry with the next index, although it follows another entry than the log ends with.',
    test: 'test/storage/journal/damage.test.ts',
    edits: [
      { file: 'storage/journal/continuation.ts', from: '!isChained(headerBytes, header, last.chain)', to: 'false' },
    ],
  },
  {
    // In the simulator, entries are nearly always written back before they are truncated.
    id: 'journal-cut-in-memory',
    mistake: 'Entries that only the journal has are truncated without starting a new segment.',
    test: 'test/storage/journal/journal.test.ts',
    edits: [
      {
        file: 'storage/log/group-commit.ts',
        from: '    if (this.#mustWriteBack) return',
        to: '    if (this.#pendingCut !== undefined) this.#journaled.dropAfter(this.#pendingCut.index);\n    if (this.#mustWriteBack) return',
      },
      {
        file: 'storage/journal/journaled-entries.ts',
        from: '  push(entry: LogEntry): void {',
        to: `  dropAfter(index: LogIndex): void {
    while (this.#entries.at(-1)?.header.index > index) this.#bytes -= entryBytes(this.#entries.pop());
    this.#durable = Math.min(this.#durable, this.#entries.length);
    this.#requested = Math.min(this.#requested, this.#entries.length);
    if (this.#requested === 0) for (const resolve of this.#requests.splice(0)) resolve(true);
  }
  push(entry: LogEntry): void {`,
      },
    ],
  },
  {
    id: 'one-error-taken-for-loss',
    mistake: 'A replay drops the journaled entries of a log after a single I/O error.',
    test: 'test/storage/journal/isolation.test.ts',
    edits: [{ file: 'storage/disk/errors.ts', from: 'return work();', to: 'throw error;' }],
  },
];
