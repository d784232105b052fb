import { expect, test } from 'vitest';
import { ArchivedCluster, NODES } from './support/cluster.ts';

test('every node serves the whole history, and takes its old part from the store', async () => {
  const scene = await new ArchivedCluster().start();
  await scene.fill(10);
  await scene.cluster.time.advance(5_000);
  const readers = new Set<string>();
  scene.linkOf = (id) => async (request, effect) => {
    if (request.kind === 'read') readers.add(id);
    return effect();
  };
  for (const id of NODES) expect(await scene.read(id)).toEqual(scene.values);
  expect([...readers]).toEqual(NODES);
});
