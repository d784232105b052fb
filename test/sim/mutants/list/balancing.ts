/** Mistakes in moving replicas between nodes that stay (docs/internals/raft.md, "Returning to a node"). */
import type { Mutant, TestedMutant } from '../mutant.ts';

const HOST = 'src/node/host.ts';
const BALANCER = 'src/broker/balancing/balancer.ts';
const PRECONDITIONS = 'src/broker/balancing/preconditions.ts';

export const BALANCING_MUTANTS: readonly Mutant[] = [
  {
    id: 'returning-log-unmarked',
    mistake: 'A log that a move creates votes at once, although its node may have had an earlier one.',
    edits: [{ file: HOST, from: 'if (mayBeReturning) await', to: 'if (mayBeReturning && groupId < 0) await' }],
  },
  {
    id: 'balancing-unasked',
    mistake: 'The balancer evens out replicas whenever it works, although no run is on.',
    edits: [
      { file: BALANCER, from: 'survey(catalog, inventories, isRun)', to: 'survey(catalog, inventories, true)' },
      { file: PRECONDITIONS, from: "reason: isRequired ? 'required' : 'run'", to: 'reason: undefined' },
    ],
  },
];

/** Each needs a coincidence that seeds rarely bring. */
export const TESTED_BALANCING_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'log-removed-by-old-catalog',
    mistake: 'A node that replays its catalog removes a log that had left, and has come back since.',
    test: 'test/node/host.test.ts',
    edits: [{ file: HOST, from: 'creation.isCurrent || this.catalog.isDeleted(groupId)', to: 'groupId >= 0' }],
  },
  {
    id: 'move-onto-old-log',
    mistake: 'A partition moves to a node that still has an old log of it.',
    test: 'test/broker/balancing.test.ts',
    edits: [
      {
        file: HOST,
        from: 'const idle = groups.filter(isIdle);',
        to: 'const idle = [...groups]; if (idle) return idle;',
      },
    ],
  },
  {
    id: 'last-replica-unverified',
    mistake: 'A partition is reduced to one replica without a check that this one is intact.',
    test: 'test/broker/last-replica.test.ts',
    edits: [
      { file: PRECONDITIONS, from: 'if (survivor === undefined) return move;', to: 'if (groupId > 0) return move;' },
    ],
  },
  {
    id: 'move-before-target-knows',
    mistake: 'A partition returns to a node whose catalog has not seen it leave.',
    test: 'test/machines/moves.test.ts',
    edits: [{ file: 'src/machines/catalog/moves.ts', from: 'vacantAt < movedAt &&', to: 'vacantAt < 0 &&' }],
  },
  {
    id: 'move-without-id',
    mistake: 'The late report of a move ends a later one between the same nodes.',
    test: 'test/machines/moves.test.ts',
    edits: [{ file: 'src/machines/catalog/members.ts', from: 'if (move.id !== id) return undefined;', to: '' }],
  },
];
