/** The flag of a topic that transactions append to. Nodes of different versions must store the same states. */
import { expect, test } from 'vitest';
import { Catalog, type CatalogCommand } from '../../src/machines/index.ts';
import { encodeMachine, restoreMachine } from './support/machine-bytes.ts';

test('the commands keep their outcomes and their stored form, also after a snapshot', () => {
  const catalog = new Catalog();
  let index = 0;
  const apply = (command: CatalogCommand) => catalog.apply(command, { index: ++index, appendTimeMs: 5 });
  const stored = () => /"transactionTarget":([^}]*})/.exec(Buffer.from(encodeMachine(catalog)).toString())?.[1];
  apply({ kind: 'birth', clusterId: 'c', nodes: [{ id: 'n1', diskUuid: 'd' }] });
  apply({ kind: 'create-topic', name: 't', partitions: 1, replicas: 1, retention: {} });
  const topicId = catalog.topic('t')!.id;
  const steps: readonly (readonly [CatalogCommand, string, string | undefined])[] = [
    [{ kind: 'drain-target', topicId }, 'exists', undefined],
    [{ kind: 'flag-target', topicId }, 'done', '{}'],
    [{ kind: 'drain-target', topicId }, 'done', '{"drainIndex":5}'],
    [{ kind: 'flag-target', topicId }, 'done', '{}'],
    [{ kind: 'drain-target', topicId }, 'done', '{"drainIndex":7}'],
    [{ kind: 'clear-target', topicId, drainIndex: 5 }, 'changed', '{"drainIndex":7}'],
    [{ kind: 'clear-target', topicId, drainIndex: 7 }, 'done', undefined],
  ];
  for (const [command, outcome, flag] of steps) {
    expect([apply(command), stored()]).toEqual([outcome, flag]);
    restoreMachine(catalog, encodeMachine(catalog));
  }
});
