/** A backup never joins lost records with their replacements, and exports no position from beyond a fork. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { type Client, LogError, nodePlatform } from '../../../src/client/index.ts';
import { NODE_FILES } from '../../../src/tools/backup/files.ts';
import { saveBackup } from '../../../src/tools/backup/save.ts';
import { savedGroups } from '../../../src/tools/state/groups.ts';
import { exportState, type StateItem } from '../../../src/tools/state/index.ts';
import { ReplaceableNode } from '../../e2e/support/replaceable-node.ts';
import { intercepted } from '../mirror/support.ts';

const FORKED = { code: 'STALE_TOKEN', message: expect.stringContaining('orders/0 has lost its records from offset 1') };

/** Returns a function that saves to one file. */
function saver(lines: string[] = []): (client: Client, resume?: boolean) => Promise<unknown> {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-loss-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const log = (line: string): void => void lines.push(line);
  const report = { warn: log, info: log, progress: () => undefined };
  const options = { env: nodePlatform, files: NODE_FILES, path: join(folder, 'backup'), topics: [], report };
  return (client, resume = false) => saveBackup({ ...options, client, resume, withoutMajority: false });
}

/** Runs `change` before the first call of a method or operation that follows a read of records. */
function afterRead(client: Client, name: string, change: () => Promise<unknown>): Client {
  let hasRead = false;
  let changed: Promise<unknown> | undefined;
  return intercepted(client, async (method, [operation], call) => {
    if (hasRead && (method === name || operation === name)) changed ??= change();
    await changed;
    hasRead ||= method === 'readBatches';
    return await call();
  });
}

async function startWithImage(): Promise<ReplaceableNode> {
  const node = await ReplaceableNode.start();
  await node.append('kept');
  node.saveImage();
  await node.append('doomed');
  return node;
}

test('a backup whose reads outlast a rollback fails', async () => {
  await using node = await startWithImage();
  let rolledBack: Promise<void> | undefined;
  const client = intercepted(node.client, async (method, _, call) => {
    if (method === 'readBatches') rolledBack ??= node.restart('image', 'new', 'newer');
    await rolledBack;
    return await call();
  });
  await expect(saver()(client)).rejects.toMatchObject(FORKED);
});

test('a partition that is saved needs no leader anymore', async () => {
  await using node = await startWithImage();
  let hasRead = false;
  const client = intercepted(node.client, async (method, _, call) => {
    if (hasRead && (method === 'tail' || method === 'readBatches')) throw new LogError('NO_LEADER');
    hasRead ||= method === 'readBatches';
    return await call();
  });
  await saver()(client);
  expect(hasRead).toBe(true);
});

test('a backup does not adopt the timeline of a loss of saved records', async () => {
  await using node = await startWithImage();
  const client = afterRead(node.client, 'listTopics', () => node.loseFrom('doomed', 'new', 'newer'));
  await expect(saver()(client)).rejects.toMatchObject(FORKED);
});

test('a backup is resumed after a restart, but not after a rollback', async () => {
  await using node = await startWithImage();
  const lines: string[] = [];
  const [first, second] = [saver(), saver(lines)];
  for (const save of [first, second]) {
    const client = afterRead(node.client, 'listTopics', () => Promise.reject(new Error('interrupted')));
    await expect(save(client)).rejects.toThrow('interrupted');
  }
  await node.restart('kept');
  await first(node.client, true);
  await node.restart('image', 'new');
  await expect(second(node.client, true)).rejects.toMatchObject(FORKED);
  expect(lines.at(-1)).toContain('move or delete it');
});

test('a stale position is exported as the fork, and a position is checked once per term', async () => {
  await using node = await ReplaceableNode.start();
  await node.append('kept', 'doomed');
  const { term } = await node.client.topic('orders').tail();
  const positions = [{ topic: 'orders', partition: 0, next: 2, term }];
  await node.client.admin.run('savePositions', { group: 'billing', positions });
  let checks = 0;
  const client = intercepted(node.client, (method, _, call) => {
    if (method === 'readBatches') checks++;
    return call();
  });
  const exported = async (): Promise<{ readonly next: number | undefined; readonly checks: number }> => {
    const items: StateItem[] = [];
    await node.client.topic('orders').tail();
    expect(await exportState({ client, topics: ['orders'] }, async (some) => void items.push(...some))).toEqual([]);
    return { next: savedGroups(items)[0]?.positions[0]?.next, checks };
  };
  expect(await exported()).toEqual({ next: 2, checks: 0 });
  await node.restart('kept');
  expect(await exported()).toEqual({ next: 2, checks: 1 });
  expect(await exported()).toEqual({ next: 2, checks: 1 });
  await node.loseFrom('doomed', 'new', 'newer');
  expect(await exported()).toEqual({ next: 1, checks: 2 });
});
