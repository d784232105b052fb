/** Mistakes in moving replicas between nodes that stay (docs/internals/raft.md, "Returning to a node"). */
import type { Mutant } from '../mutant.ts';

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
