/** Mistakes in the rules for a loss that the witness proves. */
import type { Mutant, TestedMutant } from '../mutant.ts';

const FORGOTTEN = 'src/node/forgotten-topics.ts';
const OPERATIONS = 'src/broker/replicas/log-end-operations.ts';
const REJOINING = 'src/partition/repair/rejoining.ts';
const test = 'test/broker/proven-loss.test.ts';

export const PROVEN_LOSS_MUTANTS: readonly Mutant[] = [
  {
    id: 'proven-loss-is-only-a-doubt',
    mistake: 'A log that is shorter than its witness counts as merely torn.',
    edits: [{ file: 'storage/log/recovery.ts', from: 'provenLoss(end, witnessed)', to: 'undefined' }],
    losses: [],
  },
  {
    id: 'sole-voter-ignores-its-loss',
    mistake: 'A sole voter continues after a proven loss.',
    edits: [{ file: 'src/node/host.ts', from: 'foundEnd.isSoleVoter &&', to: 'false &&' }],
    losses: [],
  },
  {
    id: 'every-voter-stops-at-a-loss',
    mistake: 'A replica stops at a loss that another voter could restore.',
    edits: [{ file: 'src/node/host.ts', from: 'foundEnd.isSoleVoter &&', to: '' }],
    losses: [],
  },
  {
    id: 'loss-forgotten-at-restart',
    mistake: 'A second start forgets the loss that the first one has proved.',
    edits: [
      {
        file: 'storage/log/recovery.ts',
        from: 'isOutgrown(name, manifest)',
        to: "name.startsWith('lost-')",
      },
    ],
    losses: ['interrupt'],
  },
  {
    id: 'accepted-before-the-witness',
    mistake: 'A loss is accepted while the witness still proves it.',
    edits: [{ file: 'storage/log/data-directory.ts', from: 'await this.saveWitness();', to: '' }],
    losses: ['interrupt'],
  },
  {
    id: 'doubt-ends-before-the-witness',
    mistake: 'A replica ends its doubt while the witness still proves the loss.',
    edits: [{ file: REJOINING, from: 'if (mayWitnessDiffer)', to: 'if (false)' }],
    losses: ['interrupt'],
  },
  {
    id: 'loss-of-both-replicas-unlisted',
    mistake: 'Two replicas that have lost the same entries call themselves healthy.',
    edits: [{ file: REJOINING, from: 'voters.length === 2', to: 'false' }],
    losses: [],
  },
  {
    id: 'needed-voter-told-to-rejoin',
    mistake: 'One of two voters gives up its vote, so no majority can readmit it.',
    edits: [{ file: REJOINING, from: ' && canDoWithout(raft.membership, peer)', to: '' }],
    losses: ['partial-outage'],
  },
  {
    id: 'forgotten-log-adopted',
    mistake: 'A new topic adopts the log of one that the catalog has lost.',
    edits: [{ file: FORGOTTEN, from: '!hasAssigned(id)', to: 'false' }],
    losses: ['catalog-end'],
  },
  {
    id: 'forgotten-log-deleted',
    mistake: 'The log of a topic that the catalog has lost is deleted.',
    edits: [{ file: 'src/node/host.ts', from: 'directory.forgetLog(', to: 'directory.removeLog(' }],
    losses: ['catalog-end'],
  },
  {
    id: 'forgotten-topic-id-reused',
    mistake: 'A new topic gets the id of one that the catalog has lost.',
    edits: [{ file: FORGOTTEN, from: 'rejoining.foundEnd.formerEnd -', to: '0 -' }],
    losses: ['catalog-end'],
  },
];

export const TESTED_PROVEN_LOSS_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'verify-ignores-the-witness',
    mistake: '`wal verify` calls a proven loss an unfinished write.',
    edits: [{ file: 'storage/tools/verify.ts', from: 'witness.endOf(groupId)', to: 'undefined' }],
    test,
  },
  {
    id: 'user-accepts-the-catalog',
    mistake: 'Any administrator accepts the end of the catalog, which may have lost a revocation.',
    edits: [{ file: OPERATIONS, from: '&& !isOwner', to: '&& false' }],
    test,
  },
  {
    id: 'follower-adopts-forgotten-log',
    mistake: 'A follower looks for forgotten logs only after their groups are assigned again.',
    edits: [{ file: REJOINING, from: 'this.isInDoubt && isNeededVoter', to: 'false' }],
    test,
  },
  {
    id: 'accepting-follower-adopts-log',
    mistake: 'After its catalog was accepted, a follower looks for forgotten logs too late.',
    edits: [{ file: REJOINING, from: 'this.#acceptedInTerm ??', to: '' }],
    test,
  },
  {
    id: 'unseen-loss-accepted',
    mistake: 'A larger loss is accepted than the administrator has seen.',
    edits: [{ file: OPERATIONS, from: 'end.lostEntries !== lostEntries', to: 'false' }],
    test,
  },
  {
    id: 'group-assigned-before-set-aside',
    mistake: "The catalog's leader assigns the group of a log that is not set aside yet.",
    edits: [{ file: FORGOTTEN, from: 'this.#remaining.set(groupId, work);', to: '' }],
    test,
  },
  {
    id: 'sender-reuses-lost-sequences',
    mistake: 'A sender continues its epoch after a loss.',
    edits: [{ file: 'src/broker/appends/delivery.ts', from: ' || state.epoch < epochMin', to: '' }],
    test,
  },
  {
    id: 'second-loss-reuses-epoch',
    mistake: 'A sender skips to the same epoch after every loss.',
    edits: [
      {
        file: 'src/broker/appends/delivery.ts',
        from: 'Math.floor(context.env.clock.nowMs() / 1_000) % 2 ** 32',
        to: '1_000',
      },
    ],
    test: 'test/features/queues/dead-letters/exactly-once.test.ts',
  },
  {
    id: 'two-voters-never-fork',
    mistake: 'Two voters assume that their loss was restored.',
    edits: [{ file: REJOINING, from: ' || voters.length <= 2', to: '' }],
    test: 'test/partition/may-have-forked.test.ts',
  },
  {
    id: 'accepted-wait-is-no-fork',
    mistake: 'A waiting replica assumes that its accepted loss was restored.',
    edits: [{ file: REJOINING, from: ' || this.#acceptedInTerm !== undefined', to: '' }],
    test: 'test/partition/may-have-forked.test.ts',
  },
  {
    id: 'fork-without-loss',
    mistake: 'A node keeps the log of a moved partition although nothing was lost.',
    edits: [{ file: REJOINING, from: 'formerEnd > 0 && ', to: '' }],
    test,
  },
  {
    id: 'forgotten-move-deleted',
    mistake: 'The target of a move that the catalog has lost deletes its copy.',
    edits: [{ file: FORGOTTEN, from: ' || mayHaveLostMove(id)', to: '' }],
    test,
  },
  {
    id: 'accepted-loss-outgrown',
    mistake: 'A partition forgets a loss that its senders must know of after a rollback to 0.8.0.',
    edits: [{ file: 'storage/log/doubt.ts', from: 'if (groupId !== 0) return false;', to: '' }],
    test,
  },
  {
    id: 'unrestored-loss-outgrown',
    mistake: 'Two voters forget a loss because they have committed past it.',
    edits: [{ file: REJOINING, from: 'log.endDoubt(this.#isUnrestored)', to: 'log.endDoubt()' }],
    test,
  },
];
