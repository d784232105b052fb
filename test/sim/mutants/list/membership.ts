/** Mistakes in membership changes. */
import type { Mutant } from '../mutant.ts';

const QUORUM = 'src/raft/quorum.ts';
const RECONFIGURATION = 'src/raft/reconfiguration.ts';

export const MEMBERSHIP_MUTANTS: readonly Mutant[] = [
  {
    id: 'joint-old-majority-skipped',
    mistake: 'During a membership change, an entry is committed by a majority of the new voters alone.',
    edits: [
      {
        file: QUORUM,
        from: 'const index = Math.min(majorityIndex(membership.voters, matchOf), majorityIndex(membership.votersOutgoing, matchOf));',
        to: 'const index = majorityIndex(membership.voters, matchOf);',
      },
    ],
  },
  {
    id: 'two-changes-in-flight',
    mistake: 'A membership change begins before the previous one is committed.',
    edits: [
      {
        file: RECONFIGURATION,
        from: "  if (isJoint(effective) || effectiveIndex > commit) return refused('change-in-flight');\n",
        to: '',
      },
    ],
  },
  {
    id: 'change-before-own-term',
    mistake: 'A new leader changes the membership before an entry of its term is committed.',
    edits: [
      { file: RECONFIGURATION, from: "  if (commit < leading.firstIndex) return refused('not-ready');\n", to: '' },
    ],
  },
  {
    id: 'joint-change-never-left',
    mistake: 'No leader appends the second entry of a membership change.',
    edits: [
      {
        file: RECONFIGURATION,
        from: 'if (leading === undefined || effectiveIndex > commit || !isJoint(effective)) return;',
        to: 'if (leading === undefined || effectiveIndex >= 0) return;',
      },
    ],
  },
  {
    id: 'uncommitted-membership-in-snapshot',
    mistake: 'A snapshot contains the current membership although it is not committed.',
    edits: [
      {
        file: 'src/raft/replication.ts',
        from: '    snapshot,\n    membership,\n    commit: state.commit,',
        to: '    snapshot,\n    membership: state.memberships.effective ?? membership,\n    commit: state.commit,',
      },
    ],
  },
  {
    id: 'removed-log-created-again',
    mistake: 'A node that starts creates every log that its catalog names, although the catalog may be old.',
    edits: [
      {
        file: 'src/node/replica-creation.ts',
        from: 'return this.#isCurrent || this.#found.has(groupId);',
        to: 'return this.#isCurrent || groupId >= 0;',
      },
    ],
  },
];
