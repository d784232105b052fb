/** Mistakes in the rules for a loss that the witness proves. */
import type { Mutant } from '../mutant.ts';

const FORGOTTEN = 'src/node/forgotten-topics.ts';
const REJOINING = 'src/partition/repair/rejoining.ts';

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
