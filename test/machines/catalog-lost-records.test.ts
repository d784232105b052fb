/** The mark of a topic whose streams have lost records. Nodes of different versions must store the same states. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { Catalog, type CatalogCommand } from '../../src/machines/index.ts';
import { encodeMachine, restoreMachine } from './support/machine-bytes.ts';

test('the command keeps its outcomes and its stored form, also after a snapshot', () => {
  const catalog = new Catalog();
  let index = 0;
  const apply = (command: CatalogCommand) => catalog.apply(command, { index: ++index, appendTimeMs: 5 });
  apply({ kind: 'birth', clusterId: 'c', nodes: [{ id: 'n1', diskUuid: 'd' }] });
  apply({ kind: 'create-topic', name: 't', partitions: 1, replicas: 1, retention: {}, streams: true });
  const topicId = catalog.topic('t')!.id;
  expect(apply({ kind: 'lose-records', topicId: topicId + 1 })).toBe('not-found');
  expect(apply({ kind: 'lose-records', topicId })).toBe('done');
  const golden = readFileSync(
    new URL('../golden/machines/catalog-lost-records.txt', import.meta.url),
    'utf8',
  ).trimEnd();
  const restored = new Catalog();
  restoreMachine(restored, Buffer.from(golden));
  expect(restored.topic('t')!.hasLostRecords).toBe(true);
  for (const each of [catalog, restored]) expect(Buffer.from(encodeMachine(each)).toString()).toBe(golden);
});
