/** Mistakes in Kafka's transactions, in the order of their rules (docs/internals/features.md#kafkas-transactions). */
import type { Edit, Mutant } from '../mutant.ts';

const FEATURE = 'src/features/transactions';
const PRODUCERS = `${FEATURE}/machine/producers.ts`;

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
