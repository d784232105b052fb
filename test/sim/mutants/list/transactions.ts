/** Mistakes in transactions, in the order of the crash argument (docs/internals/features.md#transactions). */
import type { Edit, Mutant, TestedMutant } from '../mutant.ts';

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

export const TESTED_TRANSACTION_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'running-commit-loses-its-parcels',
    mistake: 'A home does not keep the parcels of its running commits.',
    edits: [edit(MACHINE, 'if (parts.length > 0) first =', 'if (false) first =')],
    test: 'test/features/transactions/commit-batch.test.ts',
  },
  {
    id: 'transaction-takes-job-names',
    mistake: 'A transaction accepts the name of a job in copied headers.',
    edits: [edit(`${FEATURE}/targets.ts`, 'if (name === undefined) continue;', 'continue;')],
    test: 'test/features/transactions/targets.test.ts',
  },
  {
    id: 'streams-ignore-transactions',
    mistake: 'A target is switched to streams before the homes have drained.',
    edits: [edit(`${FEATURE}/drains.ts`, "await drainTopic(context, homes, topic, 'streams');", '')],
    test: 'test/features/transactions/targets.test.ts',
  },
  {
    id: 'demoted-target-refuses-its-part',
    mistake: 'A demoted target refuses the records of a running commit.',
    edits: [edit('src/broker/copies/mirrored-topic.ts', '&& isSlotProducer(producer)', '&& false')],
    test: 'test/features/transactions/targets.test.ts',
  },
  {
    id: 'demotion-ignores-commits',
    mistake: 'A demotion succeeds although a commit of its topic is stalled.',
    edits: [edit(`${FEATURE}/drains.ts`, 'head.isDrained', "head.isDrained || drainFor === 'demotion'")],
    test: 'test/features/transactions/targets.test.ts',
  },
  {
    id: 'commit-begins-on-demoted-topic',
    mistake: 'A commit begins although its input or target is demoted.',
    edits: [edit(`${FEATURE}/leader.ts`, 'awaitsTopic(this.#context, content)', 'false')],
    test: 'test/features/transactions/targets.test.ts',
  },
  {
    id: 'slot-producer-expires',
    mistake: 'A target forgets the producer of a slot like any other.',
    edits: [edit('src/partition/state/producer-rows.ts', 'slot === undefined ||', 'true ||')],
    test: 'test/partition/producer-table.test.ts',
  },
  {
    id: 'full-home-begins-transactions',
    mistake: 'A home above its byte limit begins further transactions.',
    edits: [edit(`${FEATURE}/limits.ts`, 'home.keptBytes > HOME_BYTES_MAX', 'false')],
    test: 'test/features/transactions/home.test.ts',
  },
  {
    id: 'sync-ignores-holds',
    mistake: 'Only OffsetFetch waits for a running commit, and SyncGroup does not.',
    edits: [
      edit('src/features/groups/kafka-classic/classic-groups.ts', '!(await this.#isSettled(request.group))', 'false'),
    ],
    test: 'test/server/kafka/held-positions.test.ts',
  },
  {
    id: 'hold-outlives-its-input',
    mistake: 'The search for deleted inputs omits the held positions.',
    edits: [edit('src/features/groups/coordinator-leader.ts', 'this.machine.holds.topicIds()', '[]')],
    test: 'test/features/groups/holds.test.ts',
  },
  {
    id: 'resolve-saves-lost-positions',
    mistake: 'Resolving a lost commit saves its positions, although its records are lost.',
    edits: [edit(COORDINATOR, "if (kind === 'settle') this.#set(", 'this.#set(')],
    test: 'test/features/transactions/operations.test.ts',
  },
];
