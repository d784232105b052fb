/** Mistakes in Kafka's transactions, in the order of their rules (docs/internals/features.md#kafkas-transactions). */
import type { Edit, Mutant, TestedMutant } from '../mutant.ts';

const FEATURE = 'src/features/transactions';
const PRODUCERS = `${FEATURE}/machine/producers.ts`;
const COORDINATOR = 'src/features/groups/machine/coordinator.ts';
const TESTS = 'test/server/kafka/transactions';

const TRANSFERS = { alone: ['kafka-transfers'] };

function edit(file: string, from: string, to: string): Edit {
  return { file, from, to };
}

export const KAFKA_TRANSACTION_MUTANTS: readonly Mutant[] = [
  {
    id: 'abort-keeps-the-epoch',
    mistake: 'A further transaction can follow an abort in the same epoch.',
    edits: [edit(PRODUCERS, "this.#close(producer, 'aborted')", "this.#close(producer, 'committed')")],
    ...TRANSFERS,
  },
  {
    id: 'any-connection-commits',
    mistake: 'A delayed EndTxn commits a later transaction of its epoch.',
    edits: [edit(PRODUCERS, '!producer.isFirst && opened !== producer.opened', 'false')],
    ...TRANSFERS,
  },
  {
    id: 'empty-transaction-keeps-its-name',
    mistake: 'The delayed commit of an empty transaction commits a part of the next one.',
    edits: [edit(PRODUCERS, 'this.#use(producer, at);\n      return {};', 'return {};')],
    ...TRANSFERS,
  },
  {
    id: 'transaction-never-times-out',
    mistake: 'The open transaction of a dead producer stays forever.',
    edits: [edit(`${FEATURE}/open-transactions.ts`, '> producer.timeoutMs', '> Infinity')],
    ...TRANSFERS,
  },
  {
    id: 'kept-epoch-takes-any-target',
    mistake: 'After an abort, a delayed batch or offset enters a transaction that has not added its target.',
    edits: [edit(PRODUCERS, 'added === undefined || added.includes(target)', 'true')],
    ...TRANSFERS,
  },
  {
    id: 'any-connection-follows-an-abort',
    mistake: 'A delayed abort cuts a transaction in two, and the second part commits.',
    edits: [edit(PRODUCERS, "(request.heard === opened || phase === 'undone')", 'true')],
    ...TRANSFERS,
  },
];

export const TESTED_KAFKA_TRANSACTION_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'used-sequence-is-staged',
    mistake: 'A delayed batch of a committed transaction enters the next one.',
    edits: [
      edit(
        PRODUCERS,
        'const last = producer.lastParts.get(target);',
        `let last = producer.lastParts.get(target);
        if (last && last.index < producer.opened) last = { ...last, sequence: sequence - last.count };`,
      ),
    ],
    test: `${TESTS}/producers.test.ts`,
  },
  {
    id: 'claim-ignores-the-generation',
    mistake: "A Kafka member's commit is accepted after its group has rebalanced.",
    edits: [edit(COORDINATOR, "given === 'held' ? this.verdictOn(claim) : given", 'given')],
    test: `${TESTS}/groups.test.ts`,
  },
  {
    id: 'offsets-have-no-floor',
    mistake: 'Delayed offsets of a committed transaction move a position back.',
    edits: [edit(PRODUCERS, 'producer.floors.get(key) ?? -1', '-1')],
    test: `${TESTS}/late-requests.test.ts`,
  },
  {
    id: 'init-takes-the-next-epoch',
    mistake: 'InitProducerId takes the epoch that EndTxn has given to a zombie.',
    edits: [edit(PRODUCERS, 'successorOf(successorOf(present))', 'successorOf(present)')],
    test: `${TESTS}/late-requests.test.ts`,
  },
  {
    id: 'verdict-ends-with-its-epoch',
    mistake: 'A commit that is repeated after a raised epoch is fenced.',
    edits: [edit(PRODUCERS, "before.phase === 'committed' ? present : before.committed", 'NOBODY')],
    test: `${TESTS}/producers.test.ts`,
  },
  {
    id: 'stable-read-ignores-claims',
    mistake: 'A stable read of a flagged group does not ask the homes.',
    edits: [edit('src/features/groups/claims.ts', 'request.stable !== undefined &&', 'false &&')],
    test: `${TESTS}/late-requests.test.ts`,
  },
  {
    id: 'flagged-group-keeps-epoch-0',
    mistake: 'A claim without a member is valid again in a recreated group.',
    edits: [edit(COORDINATOR, 'group.epoch ||= index;', '')],
    test: `${TESTS}/late-requests.test.ts`,
  },
  {
    id: 'recreated-topic-takes-old-batches',
    mistake: 'A delayed batch of a committed transaction enters a recreated topic.',
    edits: [edit(`${FEATURE}/deleted-topics.ts`, '!producer.lastParts.has(request.target) &&', 'false &&')],
    test: `${TESTS}/faults.test.ts`,
  },
  {
    id: 'staged-repeat-is-not-compared',
    mistake: 'After an abort, a delayed batch takes the place of a later batch with the same number.',
    edits: [edit(`${FEATURE}/producer-leader.ts`, 'isRepeat === true && this.#hasSurvivedAbort(request)', 'false')],
    test: `${TESTS}/after-abort.test.ts`,
  },
];
