/** Mistakes with batches that are stored compressed. */
import type { Mutant } from '../mutant.ts';

function mutant(id: string, mistake: string, file: string, from: string, to: string): Mutant {
  return { id, mistake, edits: [{ file, from, to }], alone: ['kafka'] };
}

export const COMPRESSION_MUTANTS: readonly Mutant[] = [
  mutant(
    'compressed-batch-keeps-its-header',
    'A compressed batch is stored without the offset that the leader has assigned.',
    'src/partition/replication/append-queue.ts',
    'withHeaderOf(entry.payload, append.compressed, crc32c)',
    'append.compressed',
  ),
  mutant(
    'compressed-batch-is-not-expanded',
    'A reader gets a codec that it has not named.',
    'src/partition/pages.ts',
    '(codecs & (1 << codec)) !== 0',
    'true',
  ),
  mutant(
    'compressed-batch-is-not-indexed',
    'Streams that are added later lack the records of compressed batches.',
    'src/partition/streams/opening.ts',
    'visit(plainOf(entry))',
    'visit(payload)',
  ),
  mutant(
    'compressed-batch-is-not-erased',
    'Erasing skips compressed batches, and reports success.',
    'src/partition/streams/eraser.ts',
    'const plain = plainOf(entry);',
    'const plain = entry.payload;',
  ),
  {
    id: 'hollow-batch-hides-its-keys',
    mistake: 'While a topic gets streams, the keys of a hollow batch are not checked for their partition.',
    alone: ['changing-topics'],
    edits: [
      {
        file: 'src/partition/replication/append-queue.ts',
        from: 'misplacedIn(wholeOf(append.batch),',
        to: 'misplacedIn(headOf(append.batch),',
      },
    ],
  },
];
