// @module-tag slow
import { expect, test } from 'vitest';
import { nameOf } from '../../storage/archive/index.ts';
import { DELETE_AFTER_MS } from './support/cluster.ts';
import { WatchedCluster } from './support/replicas.ts';

test('a replaced object stays until a stored snapshot lists its successor', async () => {
  const scene = await new WatchedCluster().start({ localMs: 1e9 });
  const { cluster, store } = scene;
  for (let sealed = 0; sealed < 2; sealed++) {
    await scene.fill(0.25);
    await scene.run('takeSnapshot', { partition: 0 });
    await scene.uploaded();
  }
  // With only two sealed segments, and a record in the active one, no replica seals early.
  await scene.fill(0.25);
  const { archive } = scene.replica(scene.leader);
  const first = () => [...archive.objects][0]!;
  const replaced = nameOf(archive.owner, first());
  store.objects.get(replaced)!.fill(0, 10, 20);
  await scene.run('configureTopic', { archive: { localBytes: 1 } });
  await cluster.until(() => first().generation === 1, 'the object is replaced');

  await cluster.time.advance(2 * DELETE_AFTER_MS);
  expect(store.objects.has(replaced)).toBe(true);

  await scene.run('takeSnapshot', { partition: 0 });
  await cluster.until(() => !store.objects.has(replaced), 'the replaced object is deleted', 2 * DELETE_AFTER_MS);
  expect(await scene.read('n1')).toEqual(scene.values);
});
