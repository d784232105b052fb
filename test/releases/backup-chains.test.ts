/**
 * A repository that an earlier release has begun can be continued and restored. This needs virtual time: a node gives a
 * partition five seconds to list its delayed records, so a stall would fail each save and the final check.
 */
// @module-tag slow

import { expect, test } from 'vitest';
import { nodePlatform, utf8 } from '../../src/client/index.ts';
import { FolderStore } from '../../src/stores/folder-store.ts';
import { RepositoryWriter } from '../../src/tools/backup/repository/repository-writer.ts';
import { restorePoint } from '../../src/tools/backup/repository/restore-point.ts';
import { hasReleased } from '../support/released.ts';
import { Scene } from '../tools/backup/support/scene.ts';
import { expectFilled, fill } from './support/backup-data.ts';
import { newFolder, startNode, withNode } from './support/stored-node.ts';

test.runIf(hasReleased)('a chain of 0.6.0 is continued, gets a new base, and restores', async () => {
  await using scene = await Scene.start();
  const store = new FolderStore(scene.pathOf('repository'));
  const dataDir = newFolder();
  await withNode('0.6.0', dataDir, async ({ client, command }) => {
    await fill(client);
    await client.admin.createTopic({ name: 'log' });
    await client.topic('log', utf8).append({ value: 'old' });
    await command('snapshot', 'save', store.location);
  });
  await using node = await startNode('today', dataDir);
  const { client } = node;
  await client.topic('log', utf8).append({ value: 'new' });
  const { report, target } = scene;
  const writer = new RepositoryWriter({ env: nodePlatform, store, topics: [], report });
  await writer.save(client);
  const { manifest } = await writer.save(client);
  expect(manifest).toMatchObject({ number: 3, point: { chain: { number: 1 } } });
  await writer.saveBase(client, manifest);
  for (const topics of [['log'], ['orders', '.schedules']]) {
    await restorePoint({ client: target, store, report, topics, atMs: Number.POSITIVE_INFINITY, withoutUsers: false });
  }
  await expectFilled(target);
  expect((await target.topic('log', utf8).read()).records).toMatchObject([{ value: 'old' }, { value: 'new' }]);
});
