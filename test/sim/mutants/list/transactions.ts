/** Mistakes in transactions, in the order of the crash argument (docs/internals/features.md#transactions). */
import type { Edit, Mutant } from '../mutant.ts';

const FEATURE = 'src/features/transactions';
const COMMITS = `${FEATURE}/commits.ts`;
const MACHINE = `${FEATURE}/machine/transactions.ts`;
const COORDINATOR = 'src/features/groups/machine/coordinator.ts';

const TRANSFERS = { alone: ['transfers'] };

function edit(file: string, from: string, to: string): Edit {
  return { file, from, to };
}

export const TRANSACTION_MUTANTS: readonly Mutant[] = [
  {
    id: 'commit-is-not-resumed',
    mistake: 'A new leader of a home does not repeat the running commits.',
    edits: [edit(COMMITS, 'void this.complete(commit);', ';')],
    ...TRANSFERS,
  },
  {
    id: 'hold-is-decided-again',
    mistake: 'The coordinator decides a repeated hold again, instead of repeating its verdict.',
    edits: [edit(COORDINATOR, 'serial <= (this.holds', 'serial < (this.holds')],
    ...TRANSFERS,
  },
  {
    id: 'slot-keeps-its-serial',
    mistake: 'The next commit of a slot has the same serial, and passes for a repeat.',
    edits: [
      edit(MACHINE, 'Math.max((this.#serials[slot] ?? 0) + 1, appendTimeMs)', 'this.#serials[slot] ?? appendTimeMs'),
    ],
    ...TRANSFERS,
  },
  {
    id: 'refused-commit-is-published',
    mistake: 'A commit is published whatever the verdict of the coordinator is.',
    edits: [edit(COMMITS, "held?.verdict === 'held'", 'held !== undefined')],
    ...TRANSFERS,
  },
  {
    id: 'commit-is-published-twice',
    mistake: "A commit is published without its slot's producer, so a repeat is stored again.",
    edits: [edit(`${FEATURE}/publisher.ts`, 'producer: { sequence', 'unused: { sequence')],
    ...TRANSFERS,
  },
  {
    id: 'hold-ignores-the-grant',
    mistake: 'A consumer can commit a batch of a partition that it has lost.',
    edits: [edit(COORDINATOR, 'owner !== claim.consumer || grant !== row.grant', 'group === undefined')],
    ...TRANSFERS,
  },
  {
    id: 'hold-ignores-the-position',
    mistake: 'A repeated request commits its batch again.',
    edits: [edit(COORDINATOR, '(position?.next ?? 0) > row.from', 'false')],
    ...TRANSFERS,
  },
  {
    id: 'positions-precede-records',
    mistake: 'A commit saves its positions without waiting for its records.',
    edits: [edit(COMMITS, 'await Promise.all(', 'void Promise.all(')],
    ...TRANSFERS,
  },
  {
    id: 'held-partition-is-handed-over',
    mistake: 'A new owner gets its partition while the commit of its predecessor is being published.',
    edits: [
      edit(
        'src/features/groups/logdrive-protocol/group-leader.ts',
        'row.owner === id && (this.#parts',
        'false && (this.#parts',
      ),
    ],
    ...TRANSFERS,
  },
];
