/** Mistakes that earlier releases had in the delivery of delayed, prepared and scheduled records. */
import type { Mutant } from '../mutant.ts';

const LEADER = 'src/features/later/leader.ts';
const OUTBOX = 'src/features/later/outbox/leader.ts';

export const DELIVERY_MUTANTS: readonly Mutant[] = [
  {
    id: 'later-window-has-gap',
    mistake: 'A shortened index of delayed batches forgets where it was cut.',
    edits: [{ file: 'src/features/later/bucket-windows.ts', from: 'order.length < window.order.length', to: 'false' }],
  },
  {
    id: 'verdict-without-permission',
    mistake: 'Any user with `names` on an outbox may decide its transactions.',
    edits: [{ file: OUTBOX, from: 'return forbidden === undefined;', to: 'return true;' }],
  },
  {
    id: 'schedule-producer-per-user',
    mistake: 'Users with stream permissions append the record of a run as different producers.',
    edits: [{ file: 'src/api/access/permissions.ts', from: 'isSharedId(producer.id)', to: 'false' }],
  },
  {
    id: 'merged-timestamps-overflow',
    mistake: "A merged batch always counts its timestamps from the first record's.",
    edits: [
      {
        file: 'src/protocol/record-batch-builder.ts',
        from: '!Number.isSafeInteger(timestampMs - baseTimestampMs)',
        to: 'false',
      },
    ],
  },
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
        from: 'return remainder && this.#allowed(remainder, lastKnown);',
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
        from: 'if (delayed.isCommitted || hasNames(topic, delayed)) return true;',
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
    id: 'ref-hides-other-records',
    mistake: 'Other records under a committed ref are accepted, and discarded as a repeat.',
    edits: [{ file: OUTBOX, from: 'if (attempt.digest === undefined) return;', to: 'return;' }],
  },
  {
    id: 'commit-not-awaited',
    mistake: 'The commit of an outbox resolves before its records are in their topics.',
    edits: [
      { file: OUTBOX, from: 'this.#track(name, delivery);', to: "this.#track(name, Promise.resolve('delivered'));" },
    ],
  },
];
