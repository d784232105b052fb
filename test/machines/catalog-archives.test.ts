/** The deleted topics whose objects are still to be swept. Nodes of different versions must store the same states. */
import { expect, test } from 'vitest';
import { Catalog, type CatalogCommand } from '../../src/machines/index.ts';
import { encodeMachine, restoreMachine } from './support/machine-bytes.ts';

test('the catalog remembers a deleted topic that had an archive until it is swept, also after a snapshot', () => {
  const catalog = new Catalog();
  let index = 0;
  const apply = (command: CatalogCommand) => catalog.apply(command, { index: ++index, appendTimeMs: 5 });
  const stored = () => /"deletedArchives":(\[.*?\])/.exec(Buffer.from(encodeMachine(catalog)).toString())?.[1];
  const topic = { kind: 'create-topic', partitions: 1, replicas: 1, retention: {} } as const;
  apply({ kind: 'birth', clusterId: 'c', nodes: [{ id: 'n1', diskUuid: 'd' }] });
  apply({ ...topic, name: 'plain' });
  for (const name of ['a', 'b']) apply({ ...topic, name, archive: { localMs: 1 } });
  const steps: readonly (readonly [CatalogCommand, string, string | undefined])[] = [
    [{ kind: 'delete-topic', name: 'plain' }, 'done', undefined],
    [{ kind: 'archive-swept', topicId: 3 }, 'not-found', undefined],
    [{ kind: 'delete-topic', name: 'a' }, 'done', '[3]'],
    [{ kind: 'delete-topic', name: 'b' }, 'done', '[3,4]'],
    [{ kind: 'archive-swept', topicId: 3 }, 'done', '[4]'],
    [{ kind: 'archive-swept', topicId: 4 }, 'done', undefined],
  ];
  for (const [command, outcome, ids] of steps) {
    expect([apply(command), stored()]).toEqual([outcome, ids]);
    restoreMachine(catalog, encodeMachine(catalog));
  }
});
