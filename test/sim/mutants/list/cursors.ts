/** Mistakes in the rules by which a position names its log (P4). */
import type { Mutant } from '../mutant.ts';

const STARTS = 'src/broker/reads/start-offsets.ts';

export const CURSOR_MUTANTS: readonly Mutant[] = [
  {
    id: 'cursor-ignores-timelines',
    mistake: 'A cursor continues beyond the fork of a restore or promotion.',
    edits: [{ file: STARTS, from: 'start.offset > fork', to: 'false' }],
    regions: ['restore'],
    alone: ['cursors'],
  },
  {
    id: 'cursor-fails-at-the-fork',
    mistake: 'A cursor fails although a move has kept exactly the records before it.',
    edits: [{ file: STARTS, from: 'start.offset > fork', to: 'start.offset >= fork' }],
    regions: ['restore'],
    alone: ['cursors'],
  },
  {
    id: 'cursor-of-any-log',
    mistake: 'An unrelated topic accepts a cursor.',
    edits: [{ file: STARTS, from: 'throw otherLog(topic.name, partition)', to: 'return undefined' }],
    regions: ['restore'],
    alone: ['cursors'],
  },
  {
    id: 'cursor-ignores-terms',
    mistake: 'A cursor continues once a log has refilled the offsets that it lost.',
    edits: [{ file: STARTS, from: 'partition.term <= term && ', to: '' }],
    losses: [],
  },
  {
    id: 'cursor-not-forwarded',
    mistake: 'A node without a replica forwards the offset of a cursor, but not its term.',
    edits: [{ file: 'src/broker/reads/forwarding.ts', from: 'codecs, seenTerm, isKafka', to: 'codecs, isKafka' }],
    losses: [],
  },
  {
    id: 'cursor-keeps-old-term',
    mistake: 'A subscription does not report a new term, so its cursor takes a new leader for a loss.',
    edits: [{ file: 'src/server/websocket/subscription.ts', from: 'this.#isOutdated(reader.stamp())', to: 'false' }],
    alone: [],
  },
  {
    id: 'etag-ignores-timeline',
    mistake: 'A leader accepts the etag of a lost record if a new record of the stream has its offset.',
    edits: [{ file: 'src/broker/appends/etag-check.ts', from: 'isOfLineage(etag, lineage)', to: 'true' }],
    regions: ['undo-move'],
    alone: [],
  },
  {
    id: 'seek-forgets-the-log',
    mistake: 'A seek to a cursor keeps only its offset, so a group continues beyond a fork.',
    edits: [
      { file: 'src/client/consumer/seeks.ts', from: "'offset', ...part }", to: "'offset', offset: part.offset }" },
    ],
    regions: ['undo-move'],
    alone: [],
  },
];
