/** Mistakes in the rules by which cursors, copies and job ids notice a fork. */
import type { Mutant } from '../mutant.ts';

const CURSOR = 'src/tools/mirror/source-cursor.ts';
const ELECTION = 'src/raft/election.ts';
const HOST = 'src/node/host.ts';
const ROUND = 'src/tools/mirror/round.ts';

export const FORK_MUTANTS: readonly Mutant[] = [
  {
    id: 'terms-repeat',
    mistake: 'Volumes that were set back repeat the terms that they have forgotten.',
    edits: [{ file: ELECTION, from: 'options.freshTerm?.() ?? 0', to: '0' }],
    losses: ['rollback'],
  },
  {
    id: 'increment-ignores-cursor',
    mistake: 'An increment compares only the last batch of its parent.',
    edits: [{ file: 'src/tools/backup/increment.ts', from: 'before?.term !== undefined', to: 'false' }],
    losses: ['backups', 'rollback'],
  },
  {
    id: 'mirror-forgets-its-term',
    mistake: 'A restarted mirror compares only the last record of the copy.',
    edits: [{ file: CURSOR, from: 'await state.setTerm(topic, partition, term);', to: '' }],
    losses: ['mirror', 'rollback'],
  },
  {
    id: 'idle-mirror-ignores-terms',
    mistake: 'A mirror with nothing to copy reports health after a fork.',
    edits: [{ file: ROUND, from: 'await cursor.advance(tail);', to: '' }],
    losses: ['mirror', 'rollback'],
  },
  {
    id: 'state-crosses-a-fork',
    mistake: 'A mirror stores the state of new jobs beside the records of lost ones.',
    edits: [{ file: ROUND, from: 'tails.has(partition)', to: 'true' }],
    losses: ['queues', 'job-mirror', 'rollback'],
  },
  {
    id: 'loss-starts-no-timeline',
    mistake: 'New jobs get the ids of lost ones.',
    edits: [{ file: HOST, from: 'if (needsTimeline)', to: 'if (false)' }],
    losses: ['queues'],
  },
  {
    id: 'sender-trusts-its-state',
    mistake: 'A new leader continues the stored sequence, so its dead letters count as duplicates of lost ones.',
    edits: [
      {
        file: 'src/broker/appends/delivery.ts',
        from: 'env.clock.nowMs(), epochMin)',
        to: 'env.clock.nowMs(), source.firstEpoch?.() ?? 0)',
      },
    ],
    losses: ['queues'],
  },
  {
    id: 'late-node-adopts-log',
    mistake: 'A node that returns late takes a forgotten log for that of a new topic.',
    edits: [{ file: HOST, from: 'rejoining.foundEnd.formerEnd === 0', to: 'true' }],
    losses: ['forks', 'catalog-end'],
  },
  {
    id: 'lost-move-returns-empty',
    mistake: 'The former node of a forgotten move creates the partition again, and leads it.',
    edits: [{ file: HOST, from: 'else if (mayHaveLeft)', to: 'else if (false)' }],
    losses: ['catalog-end', 'moves'],
  },
  {
    id: 'third-voter-deletes-lost-move',
    mistake: 'In a cluster of three, the target of a forgotten move deletes the only copy.',
    edits: [{ file: HOST, from: ' || rejoining.hasLostForGood', to: '' }],
    losses: ['catalog-end', 'moves'],
  },
];
