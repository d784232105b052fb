/** Mistakes in the replay of a producer with an id. */
import type { Mutant } from '../mutant.ts';

const PRODUCER = 'src/client/producer/topic-producer.ts';

export const IMPORT_MUTANTS: readonly Mutant[] = [
  {
    id: 'replay-placed-by-batch',
    mistake: 'A producer with an id sends each batch of keyless records to another partition, as other producers do.',
    edits: [
      { file: PRODUCER, from: 'if (this.#settings.id === undefined) return this.#free[', to: 'return this.#free[' },
    ],
    alone: ['imports'],
  },
  {
    id: 'replay-across-growth',
    mistake: 'A producer may replay records that it has stored before partitions were added.',
    edits: [{ file: 'src/broker/appends/replay-check.ts', from: 'head.precedesMark === true', to: 'false' }],
    alone: ['imports'],
  },
  {
    id: 'replay-after-growth-refused',
    mistake: 'Records that were stored after partitions were added count as earlier ones, so their replay is refused.',
    edits: [
      {
        file: 'src/partition/state/producer-table.ts',
        from: 'lastIndexIn(row.batches) < this.#mark.index',
        to: 'true',
      },
    ],
    alone: ['imports'],
  },
];
