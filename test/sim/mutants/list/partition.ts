/** Mistakes in a replica: order of writes and messages, de-duplication, offsets, snapshots, reads. */
import type { Mutant } from '../mutant.ts';

const DRIVE = 'src/partition/replication/drive.ts';
const QUEUE = 'src/partition/replication/append-queue.ts';
const PRODUCERS = 'src/partition/state/producer-table.ts';
const READS = 'src/partition/reads.ts';
const STATE = 'src/partition/state/partition-state.ts';

export const PARTITION_MUTANTS: readonly Mutant[] = [
  {
    id: 'ack-on-append',
    mistake: 'A producer gets its ack when the entry is in the log, not when it is committed.',
    edits: [
      {
        file: DRIVE,
        from: 'this.#pend(entry).waiters = waiter === undefined ? undefined : [waiter];',
        to: 'this.#pend(entry);\n    waiter?.applied(entry.header, undefined);',
      },
    ],
  },
  {
    id: 'deposed-reported-as-refused',
    mistake: 'An append that waited while its leader was deposed is reported as surely not done.',
    edits: [
      {
        file: QUEUE,
        from: "lost: () => settle({ kind: 'unknown' }),",
        to: "lost: () => settle({ kind: 'not-leader' }),",
      },
    ],
  },
  {
    id: 'append-time-from-clock',
    mistake: 'Append times follow the clock, also when it goes back.',
    edits: [
      {
        file: QUEUE,
        from: 'Math.max(appendTimeMs, this.#timeOf(append, last - index) ?? nowMs)',
        to: 'nowMs',
      },
    ],
  },
  {
    id: 'dedupe-off',
    mistake: 'A repeated batch is appended again.',
    edits: [
      {
        file: PRODUCERS,
        from: "return { kind: 'known', knownCount: end - sequence, found: findRecords(batches, sequence, end), nextSequence };",
        to: "return { kind: 'new' };",
      },
    ],
    alone: [],
  },
  {
    id: 'sequence-gap-taken',
    mistake: 'A batch is appended although the one before it is missing.',
    edits: [
      {
        file: PRODUCERS,
        from: "if (sequence === nextSequence) return { kind: 'new' };",
        to: "if (sequence >= nextSequence) return { kind: 'new' };",
      },
    ],
    alone: [],
  },
  {
    id: 'dedupe-not-in-snapshot',
    mistake: 'The de-duplication table is missing from snapshots.',
    edits: [
      {
        file: STATE,
        from: 'yield* producers.encode(writer);',
        to: 'yield* new ProducerTable().freeze().encode(writer);',
      },
    ],
  },
  {
    id: 'surplus-snapshots-stay',
    mistake: 'Each sealed segment keeps its snapshot.',
    edits: [
      {
        file: 'src/partition/snapshots/surplus.ts',
        from: 'if (bytesSinceKept < spacingBytes || !stored.has(lastIndex)) continue;',
        to: 'if (!stored.has(lastIndex)) continue;',
      },
    ],
    alone: [],
  },
  {
    id: 'oldest-snapshot-dropped',
    mistake: 'The snapshot before the first stored entry is removed as surplus.',
    edits: [
      { file: 'src/partition/snapshots/surplus.ts', from: '[baseIndex, indexes.at(-1)]', to: '[indexes.at(-1)]' },
      { file: 'storage/log/log-base.ts', from: 'index !== segments.base.index && isUnwanted', to: 'isUnwanted' },
    ],
    alone: [],
  },
  {
    id: 'read-uncommitted-from-disk',
    mistake: 'Reads from disk return entries that are not committed.',
    edits: [
      {
        file: READS,
        from: 'entries.filter(({ header }) => header.index <= this.appliedIndex)',
        to: 'entries',
      },
    ],
  },
  {
    id: 'read-below-log-start',
    mistake: 'A read below the log start returns what is still stored, or nothing, instead of an error.',
    edits: [
      {
        file: READS,
        from: "    if (offset < this.earliest) return { kind: 'trimmed' };\n    if (offset === this.tail)",
        to: "    if (offset < this.earliest) return { kind: 'at-tail' };\n    if (offset === this.tail)",
      },
    ],
  },
  {
    id: 'apply-before-commit',
    mistake: 'Entries are applied and readable as soon as they are in the log.',
    edits: [
      {
        file: 'src/raft/ready.ts',
        from: '  if (outbox.commit === commit) return undefined;\n  outbox.commit = commit;\n  return commit;',
        to: '  if (outbox.commit === outbox.handed) return undefined;\n  outbox.commit = Math.max(commit, outbox.handed);\n  return outbox.commit;',
      },
    ],
  },
  {
    id: 'cursor-before-delivery',
    mistake: "A consumer's position moves to the tail before the records below it were delivered.",
    edits: [
      {
        file: 'src/client/consumer/partition-reader.ts',
        from: 'this.#received = message.nextOffset;',
        to: 'this.#received = Math.max(message.nextOffset, message.tail);',
      },
    ],
  },
];
