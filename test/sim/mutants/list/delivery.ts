/** Mistakes that release 0.3.0 had in the delivery of delayed records and of outbox transactions. */
import type { Mutant } from '../mutant.ts';

const LEADER = 'src/features/later/leader.ts';
const OUTBOX = 'src/features/later/outbox/leader.ts';

export const DELIVERY_MUTANTS: readonly Mutant[] = [
  {
    id: 'late-cancel-marks-bucket',
    mistake: 'A late cancel marks a time bucket as read while records that are due in it are still being appended.',
    edits: [
      {
        file: LEADER,
        from: 'const loaded = await this.#cache.load(bucket, Number.POSITIVE_INFINITY);',
        to: 'const loaded = await this.#cache.load(bucket, this.#closedMs);',
      },
    ],
  },
  {
    id: 'remainder-unchecked',
    mistake: 'The new part of a partly repeated batch is appended to a closed stream.',
    edits: [
      {
        file: 'src/partition/replication/append-queue.ts',
        from: 'return remainder && this.#allowedByStreams(remainder, lastKnown);',
        to: 'return remainder;',
      },
    ],
  },
  {
    id: 'neighbors-dropped',
    mistake: 'A record for a closed stream takes the other records of its batch along.',
    edits: [
      {
        file: 'src/features/later/revisions.ts',
        from: 'kept: kept.length === 0 ? undefined : batchOf(kept)',
        to: 'kept: undefined',
      },
    ],
  },
  {
    id: 'sequences-shared',
    mistake: 'The delayed records of a producer share their sequence numbers between target partitions.',
    edits: [
      {
        file: 'src/features/later/sequences.ts',
        from: 'if (isKnown(log, scoped)) return scoped;',
        to: 'return given;',
      },
      { file: LEADER, from: 'first !== undefined && first.target !== target', to: 'false' },
    ],
  },
  {
    id: 'delivered-early',
    mistake: 'A delivery round includes the delayed records that are due in the next 10 ms.',
    edits: [{ file: LEADER, from: 'Math.max(nowMs, latestMs);', to: 'nowMs + 10;' }],
  },
  {
    id: 'routed-when-accepted',
    mistake: 'A delayed record keeps the partition that its key had before partitions were added.',
    edits: [
      {
        file: 'src/features/later/routing.ts',
        from: 'if (delayed.isCommitted) return true;',
        to: 'return delayed.isCommitted;',
      },
    ],
  },
  {
    id: 'ref-appended-twice',
    mistake: 'An attempt that is prepared after the commit of its ref is appended too.',
    edits: [{ file: OUTBOX, from: 'return offset >= oldest.offset;', to: 'return false;' }],
  },
  {
    id: 'commit-not-awaited',
    mistake: 'The commit of an outbox resolves before its records are in their topics.',
    edits: [
      { file: OUTBOX, from: 'this.#track(name, delivery);', to: "this.#track(name, Promise.resolve('delivered'));" },
    ],
  },
];
