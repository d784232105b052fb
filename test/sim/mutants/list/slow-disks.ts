/** Mistakes in elections, leadership transfers and bulk writes on slow disks. */
import type { Mutant, TestedMutant } from '../mutant.ts';

const ELECTION = 'src/raft/election.ts';
const TRANSFER = 'src/node/leadership-transfer.ts';
const WINDOW = 'storage/log/bulk-window.ts';
const WINDOW_TEST = 'test/storage/bulk-window.test.ts';
const VOTES_TEST = 'test/raft/late-votes.test.ts';
const TRANSFER_TEST = 'test/node/leadership-transfer.test.ts';
const CLUSTER_TEST = 'test/broker/slow-disk.test.ts';

export const SLOW_DISK_MUTANTS: readonly Mutant[] = [
  {
    id: 'late-votes-discarded',
    mistake: 'Votes that arrive during the next pre-vote do not count.',
    edits: [{ file: ELECTION, from: 'if (undecided === undefined) return false;', to: 'return false;' }],
  },
  {
    id: 'no-wait-for-votes',
    mistake: 'Rival candidates start a new term while the deciding votes are being stored.',
    edits: [{ file: ELECTION, from: 'return state.voteWaitTicks > 0;', to: 'return false;' }],
    alone: ['lasting-slow-disks'],
  },
  {
    id: 'follower-outruns-its-disk',
    mistake: 'A follower accepts a full window for each partition, however much waits for its disk.',
    edits: [{ file: 'src/partition/replication/inbox.ts', from: '!eligibility.hasBacklogRoom(bytes)', to: 'false' }],
    alone: ['bulk-load'],
  },
];

export const TESTED_SLOW_DISK_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'unlimited-wait-for-votes',
    mistake: 'A candidate whose disk hung blocks elections for twice that time, without a limit.',
    test: VOTES_TEST,
    edits: [{ file: ELECTION, from: '* ticks, ticksMax)', to: '* ticks)' }],
  },
  {
    id: 'wait-after-all-votes',
    mistake: 'A candidate keeps waiting although all voters have replied.',
    test: VOTES_TEST,
    edits: [{ file: ELECTION, from: 'hasReplied(state.campaign, voter)', to: 'false' }],
  },
  {
    id: 'pre-vote-overtakes-abstention',
    mistake: 'A damaged voter helps to start a new term while its abstention waits for the disk.',
    test: VOTES_TEST,
    edits: [
      { file: ELECTION, from: 'if (abstains(state, request.last) && !isHardStateDurable(state)) return;', to: '' },
    ],
  },
  {
    id: 'campaign-behind-queued-votes',
    mistake: 'A node starts campaigns while votes queue for its slow disk.',
    test: 'test/broker/slow-elections.test.ts',
    edits: [{ file: 'src/node/host.ts', from: 'this.#dependencies.directory.hasQueuedHardStates', to: 'false' }],
  },
  {
    id: 'step-down-among-slow-disks',
    mistake: 'A slow leader steps down although the election needs a slow disk.',
    test: TRANSFER_TEST,
    edits: [{ file: TRANSFER, from: 'isMajority(partition, (node) => this.wouldTake(node))', to: 'true' }],
  },
  {
    id: 'rival-slow-successors',
    mistake: 'A full leader asks another slow node to campaign while the first stores its vote.',
    test: TRANSFER_TEST,
    edits: [{ file: TRANSFER, from: ' / ATTEMPTS_PER_SLOW_SUCCESSOR', to: '' }],
  },
  {
    id: 'stopped-disk-keeps-leading',
    mistake: 'A leader whose disk has stopped waits for a successor that needs entries from that disk.',
    test: CLUSTER_TEST,
    edits: [{ file: TRANSFER, from: 'if (isHanging && isOverdue) this.#leaveStalledGroups();', to: '' }],
  },
  {
    id: 'full-leader-stays',
    mistake: 'A full leader keeps refusing appends because its followers are slow.',
    test: CLUSTER_TEST,
    edits: [{ file: TRANSFER, from: ' else if (isFull) this.#offerToSlow(partition);', to: '' }],
  },
  {
    id: 'hanging-counts-as-slow',
    mistake: 'A full leader hands over to a majority that includes a hanging disk.',
    test: CLUSTER_TEST,
    edits: [{ file: 'src/node/disk-health.ts', from: ' && !this.flushes.isOverdue', to: '' }],
  },
  {
    id: 'throttled-disk-keeps-leading',
    mistake: 'A disk counts as fast while its single flushes are short, however many entries wait for it.',
    test: 'test/broker/throttled-disk.test.ts',
    edits: [{ file: 'src/node/slow-disk.ts', from: ' || isBehind', to: '' }],
  },
  {
    id: 'large-frame-starves',
    mistake: 'Smaller frames pass a large one forever.',
    test: WINDOW_TEST,
    edits: [{ file: WINDOW, from: 'this.#servedBytes + bytes', to: 'bytes' }],
  },
  {
    id: 'oversized-frame-waits',
    mistake: 'A frame that is larger than the window never starts.',
    test: WINDOW_TEST,
    edits: [{ file: WINDOW, from: '=== 0) return true;', to: '=== 0) return bytes <= this.#windowBytes;' }],
  },
  {
    id: 'leader-outruns-its-disk',
    mistake: 'A leader accepts whatever its followers commit, however much waits for its own disk.',
    edits: [
      {
        file: 'src/partition/replication/append-queue.ts',
        from: '!this.#parts.hasBacklogRoom(this.#roundBytes + bytes)',
        to: 'false',
      },
    ],
    test: 'test/broker/throttled-disk.test.ts',
  },
];
