/** Mistakes in the rules for a log that may have lost its end. */
import type { Mutant } from '../mutant.ts';

export const LOG_END_MUTANTS: readonly Mutant[] = [
  {
    id: 'witness-ignored',
    mistake: 'A log that is shorter than its witness raises no doubt.',
    edits: [{ file: 'storage/log/recovery.ts', from: 'if (witnessed !== undefined &&', to: 'if (false &&' }],
  },
  {
    id: 'lost-replica-looks-new',
    mistake: 'A replica that has lost its log and its standing starts empty, although the witness knows it.',
    edits: [
      { file: 'storage/log/data-directory.ts', from: '&& this.#witness.endOf(groupId) !== undefined', to: '&& false' },
    ],
  },
  {
    id: 'footer-raises-doubt',
    mistake: 'The intact footer of an unfinished seal raises a doubt.',
    edits: [
      {
        file: 'storage/log/recovery.ts',
        from: '(await readFooter(active.file, { ...active, last, dataEnd })) === undefined',
        to: 'true',
      },
    ],
  },
  {
    id: 'doubt-forgotten-at-restart',
    mistake: 'A second start forgets the doubt of the first.',
    edits: [
      {
        file: 'storage/log/recovery.ts',
        from: 'provenLoss(end, witnessed));',
        to: "provenLoss(end, witnessed));\nelse if (await disk.stat(joinPath(directory, 'doubt'))) await disk.remove(joinPath(directory, 'doubt'));",
      },
    ],
    alone: ['torn-blackout'],
  },
  {
    id: 'vote-hides-doubt',
    mistake: 'A voter does not tell the candidate of its doubt.',
    edits: [
      { file: 'src/raft/election.ts', from: 'return granted && isDoubtfulFor(state, last) ?', to: 'return false ?' },
    ],
    alone: ['torn-blackout'],
  },
  {
    id: 'own-doubt-ignored',
    mistake: 'A candidate counts its own doubtful vote in full.',
    edits: [
      {
        file: 'src/raft/election.ts',
        from: 'isDoubtfulFor(state, state.log.last) ? [state.options.id] : []',
        to: '[]',
      },
    ],
    alone: ['torn-blackout'],
  },
  {
    id: 'doubt-ends-in-same-term',
    mistake: 'An entry of the term in which the log lost its end removes the doubt.',
    edits: [{ file: 'src/raft/doubt.ts', from: 'log.lastTerm <= doubtTerm', to: 'log.lastTerm < doubtTerm' }],
    alone: ['torn-blackout'],
  },
  {
    id: 'doubt-ends-without-entry',
    mistake: 'A doubt ends before a leader has appended the requested entry.',
    edits: [
      {
        file: 'src/partition/repair/rejoining.ts',
        from: 'if (raft.isInDoubt && state.rejoinOf(nodeId) !== this.#doubt) return;',
        to: '',
      },
    ],
    alone: ['torn-blackout'],
  },
  {
    id: 'all-doubts-subtracted',
    mistake: 'No doubtful vote counts, even if more than a minority is in doubt.',
    edits: [{ file: 'src/raft/doubt.ts', from: 'Math.max(0, minority - knownLosses)', to: 'half.length' }],
    alone: ['torn-blackout'],
  },
  {
    id: 'known-loss-ignored',
    mistake: 'Replicas in doubt wait for one that reports the loss of its log.',
    edits: [{ file: 'src/raft/doubt.ts', from: 'minority - knownLosses', to: 'minority' }],
  },
  {
    id: 'witness-only-at-shutdown',
    mistake: 'The witness is not written while the node runs.',
    edits: [{ file: 'src/node/log-ends.ts', from: 'if (!this.#isSaving) void this.saveWitness();', to: '' }],
    alone: ['torn-blackout'],
  },
  {
    id: 'last-leader-waits',
    mistake: 'A leader that has kept running needs extra votes for its next term.',
    edits: [{ file: 'src/raft/election.ts', from: 'state.ledTerm = state.term;', to: '' }],
  },
  {
    id: 'growth-not-sealed',
    mistake: 'An entry that adds voters commits in the active segment, where recovery may cut it.',
    edits: [
      {
        file: 'src/partition/replication/flush-reports.ts',
        from: 'return isGrowing(raft.membership) &&',
        to: 'return false &&',
      },
    ],
    alone: ['more-replicas'],
  },
  {
    id: 'old-damage-report-counts',
    mistake: 'A refused pre-vote of any age cancels a doubt.',
    edits: [
      {
        file: 'src/raft/election.ts',
        from: 'const damaged = new Set<NodeId>();',
        to: 'const damaged = new Set(state.campaign?.damaged);',
      },
    ],
  },
  {
    id: 'unrepairable-log-blocks-election',
    mistake: 'A replica that can never lead refuses shorter logs without reporting its damage.',
    edits: [{ file: 'src/raft/election.ts', from: 'state.options.isBeyondRepair?.() === true', to: 'false' }],
  },
  {
    id: 'transfer-waits-in-doubt',
    mistake: 'The vote of the old leader does not outweigh the doubt of its successor.',
    edits: [{ file: 'src/raft/doubt.ts', from: 'if (isLogComplete) return true;', to: '' }],
  },
  {
    id: 'stopped-replica-fails-reads',
    mistake: 'A node does not forward the reads of its stopped replica.',
    edits: [
      {
        file: 'src/broker/reads/fetch.ts',
        from: 'host.breakage(partition.groupId) === undefined || !routes.replica(partition)',
        to: 'true',
      },
    ],
  },
  {
    id: 'witness-damage-ignored',
    mistake: 'A damaged slot of the witness raises no doubt.',
    edits: [{ file: 'storage/log/witness.ts', from: 'isDamaged: logs.size + free < count', to: 'isDamaged: false' }],
  },
];
