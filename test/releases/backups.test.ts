/** Backups and copies of what 0.2.0 and 0.3.0 have left: a queue that lists no dead jobs, and a partial file. */
// @module-tag slow

import { rename, truncate } from 'node:fs/promises';
import { describe, expect, test } from 'vitest';
import { type Client, utf8 } from '../../src/client/index.ts';
import type { TestBroker } from '../../src/testing/index.ts';
import { readBlocks } from '../../src/tools/backup/reader.ts';
import { hasReleased } from '../support/released.ts';
import { withoutJobs, withoutLeaders } from '../tools/backup/support/outages.ts';
import { createJobs, DAY_MS, jobsIn, listOf, Scene, work } from '../tools/backup/support/scene.ts';
import { copy, Region } from '../tools/mirror/support.ts';
import { newFolder, type StoredNode, startNode, withNode } from './support/stored-node.ts';
import { createUnscannedJobs } from './support/unscanned.ts';

/** Starts today's node on the data of 0.2.0, whose queue has the jobs `dead` and `done`. */
async function startUpgraded(beforeUpgrade?: (client: Client) => Promise<void>): Promise<StoredNode> {
  const dataDir = newFolder();
  await withNode('0.2.0', dataDir, async ({ client }) => {
    await createJobs(client, ['dead', 'done']);
    await beforeUpgrade?.(client);
  });
  return await startNode('today', dataDir);
}

async function settleJobs(client: Client): Promise<void> {
  await work(client, 2, (job) => (job.value === 'dead' ? job.reject('down') : undefined));
}

async function expectRedrive(client: Client): Promise<void> {
  await client.admin.redriveQueue('orders', 'mails');
  expect(await jobsIn(client)).toMatchObject([{ offset: 0 }]);
  expect(await work(client, 1)).toEqual(['dead']);
}

describe.runIf(hasReleased).each(['before', 'after'])('a job of a queue of 0.2.0 that died %s the upgrade', (when) => {
  async function startSettled(): Promise<StoredNode> {
    if (when === 'before') return await startUpgraded(settleJobs);
    const node = await startUpgraded();
    await settleJobs(node.client);
    return node;
  }

  test('can be redriven after a restore', async () => {
    await using scene = await Scene.start();
    await using upgraded = await startSettled();
    await scene.save('backup', { client: upgraded.client });
    await scene.restore();
    await expectRedrive(scene.target);
  });

  test('can be redriven after a promotion', async () => {
    await using upgraded = await startSettled();
    // A region needs only the URL of its broker, and stops it.
    await using eu = new Region(upgraded.broker as unknown as TestBroker);
    await using us = await Region.start();
    await copy(eu, us, ['orders', 'orders.dead']);
    await us.promote();
    await expectRedrive(us.client);
  });
});

test('--resume needs the new dead letters of a queue that has not scanned its earlier ones', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await createUnscannedJobs(source, ['dead', 'done']);
  await expect(scene.save('backup', { client: withoutJobs(source) })).rejects.toThrow('not complete');
  await settleJobs(source);
  const client = withoutLeaders(source, 'orders.dead');
  await expect(scene.save('backup', { client, resume: true })).rejects.toThrow('first orders.dead/0');
  await scene.save('backup', { resume: true });
  await scene.restore();
  await expectRedrive(scene.target);
});

/** Leaves what 0.3.0 has written if it is killed just before the end block. */
async function interruptSave(node: StoredNode, path: string, ...flags: string[]): Promise<void> {
  await node.command('snapshot', 'save', path, ...flags);
  await truncate(path, (await listOf(readBlocks(path))).at(-1)!.position);
  await rename(path, `${path}.partial`);
}

test.runIf(hasReleased).each([
  { settings: { streams: true }, hasLeader: true },
  { settings: { compaction: {} }, hasLeader: true },
  { settings: {}, hasLeader: true },
  { settings: { streams: true }, hasLeader: false },
  { settings: {}, hasLeader: false },
] as const)('a trim in a partial file of 0.3.0 leaves no hole, or is named: %j', async ({ settings, hasLeader }) => {
  await using scene = await Scene.start();
  const dataDir = newFolder();
  const isPlain = Object.keys(settings).length === 0;
  await withNode('0.3.0', dataDir, async (old) => {
    await old.client.admin.createTopic({ name: 'orders', ...settings });
    const orders = old.client.topic('orders', utf8);
    // With a delayed record, each attempt of 0.3.0 reads the tail again.
    if (isPlain) await orders.appendLater({ key: 'ann', value: 'later' }, { afterMs: DAY_MS });
    await orders.append({ key: 'saved', value: 'saved' });
    await interruptSave(old, scene.pathOf('backup'));
    for (const value of ['trimmed', 'kept']) await orders.append({ key: value, value });
    await old.client.admin.trim('orders', 2);
    await interruptSave(old, scene.pathOf('backup'), '--resume');
  });
  await using node = await startNode('today', dataDir);
  const { client } = node;
  if (isPlain) await client.admin.enableStreams('orders');
  const reader = hasLeader ? client : withoutLeaders(client, 'orders');
  await scene.save('backup', { client: reader, resume: true, withoutMajority: !hasLeader });
  await scene.restore();
  const { records } = await scene.target.topic('orders', utf8).read();
  expect(records.map(({ value }) => value)).toEqual(hasLeader ? ['kept'] : ['saved', 'kept']);
  expect(scene.lines.join('\n').includes('orders/0 may lack trimmed records before offset 2')).toBe(!hasLeader);
});
