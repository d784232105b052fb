/** The growths that a topic lists, and their tails. */
import { expect, test } from 'vitest';
import { Catalog, type CatalogCommand, commandProblem } from '../../src/machines/index.ts';
import { GROWTHS_MAX, LOSS_NUMBER_MIN } from '../../src/protocol/index.ts';
import { encodeMachine, restoreMachine } from './support/machine-bytes.ts';

const ID = 3;
const TAILS = { kind: 'set-growth-tails', topicId: ID, tails: [7, 9], timeline: 0 } as const;
const FORK = {
  kind: 'fork-partition',
  topicId: ID,
  partition: 1,
  firstOffset: 5,
  number: LOSS_NUMBER_MIN,
  after: ID,
} as const;

/** A catalog whose topic has grown from two partitions to four. */
function grown(level = 16) {
  const catalog = new Catalog();
  let index = 0;
  const apply = (command: CatalogCommand) => catalog.apply(command, { index: ++index, appendTimeMs: 5 });
  const grow = (partitions: number) => apply({ kind: 'set-partitions', name: 't', partitions, replicas: 1 });
  apply({ kind: 'birth', clusterId: 'us', nodes: [{ id: 'n1', diskUuid: 'd' }] });
  apply({ kind: 'raise-level', level });
  apply({ kind: 'create-topic', name: 't', partitions: 2, replicas: 1, retention: {} });
  grow(4);
  const topicId = catalog.topic('t')!.id;
  const store = (fields: object = {}) => apply({ ...TAILS, topicId, ...fields });
  const fork = () => apply({ ...FORK, topicId, after: topicId });
  return { catalog, grow, store, fork, growths: () => catalog.topic('t')!.growths };
}

test('the first tails of a growth count, and a snapshot keeps them', () => {
  const { catalog, grow, store, growths } = grown();
  grow(4);
  expect(growths()).toEqual([{ from: 2 }]);
  expect([store({ tails: [7] }), store(), store({ tails: [8, 10] })]).toEqual(['not-found', 'done', 'exists']);
  const restored = new Catalog();
  restoreMachine(restored, encodeMachine(catalog));
  expect(restored.topic('t')!.growths).toEqual([{ from: 2, tails: [7, 9] }]);
});

test('below level 16, the entries of a growth compute what they did', () => {
  expect(grown(15).growths()).toBeUndefined();
  expect([commandProblem(TAILS), commandProblem({ ...TAILS, tails: ['7'] })]).toEqual([undefined, 'malformed']);
});

test('a loss lowers the stored tails, and refuses those that were read before it', () => {
  const stored = grown();
  stored.store();
  expect([stored.fork(), stored.growths()]).toEqual(['done', [{ from: 2, tails: [7, 5] }]]);
  const late = grown();
  late.fork();
  expect([late.store(), late.store({ timeline: LOSS_NUMBER_MIN })]).toEqual(['changed', 'done']);
});

test('a loss without a timeline lowers only the tails that exceed the new ends', () => {
  const { store, growths } = grown();
  store();
  expect([store({ tails: [20, 4], lowers: true }), growths()]).toEqual(['done', [{ from: 2, tails: [7, 4] }]]);
});

test('a topic lists only its last growths', () => {
  const { grow, growths } = grown();
  for (let count = 5; count <= 20; count++) grow(count);
  expect(growths()!.map(({ from }) => from)).toEqual(Array.from({ length: GROWTHS_MAX }, (_, at) => 12 + at));
});
