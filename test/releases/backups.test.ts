/** Today's command line saves from, and restores into, a node of every release. */
// @module-tag slow
import { rename, truncate } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { type Broker, createBroker } from '../../src/index.ts';
import type { TestBroker } from '../../src/testing/index.ts';
import { readBlocks } from '../../src/tools/backup/reader.ts';
import { logdriveOk } from '../support/command.ts';
import { hasReleased, Released, VERSIONS } from '../support/released.ts';
import { withoutJobs, withoutLeaders } from '../tools/backup/support/outages.ts';
import {
  AS_RESTORE,
  createJobs,
  DAY_MS,
  delayInEachPartition,
  jobsIn,
  listOf,
  Scene,
  work,
} from '../tools/backup/support/scene.ts';
import { copy, Region } from '../tools/mirror/support.ts';
import { expectFilled, fill, startNode } from './support/backup-node.ts';

test.runIf(hasReleased).each(VERSIONS)('a backup of a node of %s restores', async (version) => {
  await using scene = await Scene.start();
  const { client } = await startNode(version);
  await fill(client, version);
  await scene.save('backup', { client });
  await scene.restore();
  await expectFilled(scene.target, version);
});

test.runIf(hasReleased).each(VERSIONS)('a node of %s gets what it can hold of a backup', async (version) => {
  await using scene = await Scene.start();
  await fill(scene.source, '0.3.0');
  await scene.save();
  const { client, address } = await startNode(version);
  await using restorer = await connect(address, AS_RESTORE);
  await scene.restore('backup', { client: restorer });
  await expectFilled(client, version);
  const said = scene.lines.join('\n');
  const hasDelayedRecords = version !== '0.1.0' && version !== '0.2.0';
  expect(said.includes('delayed records got new ids')).toBe(version === '0.3.0');
  expect(said.includes('delayed records were not restored')).toBe(!hasDelayedRecords);
  expect(said.includes('Schedule report was not restored')).toBe(!hasDelayedRecords);
});

test.runIf(hasReleased).each(['0.4.0', '0.5.0', '0.6.0', '0.7.0', '0.8.0', '0.9.0', '0.10.0'] as const)(
  "the command line of %s restores today's backup",
  async (version) => {
    await using scene = await Scene.start();
    await fill(scene.source, version);
    await scene.save();
    const { client, address } = await startNode(version);
    const run = await (await Released.build(version)).commandLine();
    await logdriveOk(['snapshot', 'restore', scene.pathOf('backup'), '-s', address], { run });
    await expectFilled(client, version);
  },
);

test.runIf(hasReleased)(
  'a node of 0.3.0 is saved although its pages of delayed records exceed a response',
  async () => {
    await using scene = await Scene.start();
    const { client } = await startNode('0.3.0');
    const ids = await delayInEachPartition(client);
    await expect(listOf(client.admin.listLater('reminders', { batches: true }))).rejects.toMatchObject({
      code: 'TOO_LARGE',
    });
    await scene.save('backup', { client });
    await scene.restore();
    expect((await listOf(scene.target.admin.listLater('reminders'))).map(({ id }) => id)).toEqual(ids);
  },
);

test.runIf(hasReleased)('a node of 0.3.0 gets a delayed batch whose keys belong to two partitions by now', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await source.admin.createTopic({ name: 'orders' });
  const records = [...'abcdefgh'].map((key) => ({ key, value: 'pay' }));
  await source.topic('orders', utf8).appendLater(records, { afterMs: DAY_MS });
  await source.admin.setPartitions('orders', 2);
  await scene.save();
  const { client } = await startNode('0.3.0');
  await scene.restore('backup', { client });
  const rows = await listOf(client.admin.listLater('orders'));
  expect(rows.map(({ partition }) => partition).sort()).toEqual([0, 1]);
  expect(rows[0]!.records + rows[1]!.records).toBe(records.length);
});

/** Starts today's node on the data of 0.2.0. Its queue has the jobs `dead` and `done`, and does not count dead jobs. */
async function startUpgraded(scene: Scene): Promise<Broker> {
  const config = { dataDir: scene.pathOf('data'), listen: '127.0.0.1:0', log: { level: 'silent' } } as const;
  const released = await (await (await Released.build('0.2.0')).module('logdrive')).createBroker(config);
  try {
    await released.ready();
    const { admin } = released.client();
    await admin.createTopic({ name: 'orders' });
    await admin.ensureQueue({ topic: 'orders', name: 'mails' });
  } finally {
    await released.stop();
  }
  const upgraded = await createBroker(config);
  await upgraded.ready();
  const orders = upgraded.client().topic('orders', utf8);
  await orders.appendBatch([{ value: 'dead' }, { value: 'done' }]);
  return upgraded;
}

async function settleJobs(client: Client): Promise<void> {
  await work(client, 2, (job) => (job.value === 'dead' ? job.reject('down') : undefined));
}

async function expectRedrive(client: Client): Promise<void> {
  await client.admin.redriveQueue('orders', 'mails');
  expect(await jobsIn(client)).toMatchObject([{ offset: 0 }]);
  expect(await work(client, 1)).toEqual(['dead']);
}

test.runIf(hasReleased).each(['today', '0.3.0', '0.4.0'] as const)(
  'the dead letters of an upgraded queue of 0.2.0 can be redriven after a restore into a node of %s',
  async (version) => {
    await using scene = await Scene.start();
    await using upgraded = await startUpgraded(scene);
    const client = upgraded.client();
    await settleJobs(client);
    await scene.save('backup', { client });
    expect((await client.admin.cluster()).featureLevel).toBeLessThan(7);
    const target = version === 'today' ? scene.target : (await startNode(version)).client;
    await scene.restore('backup', { client: target });
    await expectRedrive(target);
  },
);

test.runIf(hasReleased)(
  'the dead letters of an upgraded queue of 0.2.0 can be redriven after a promotion',
  async () => {
    await using scene = await Scene.start();
    // A region needs only the URL of its broker, and stops it.
    await using eu = new Region((await startUpgraded(scene)) as unknown as TestBroker);
    await using us = await Region.start();
    await settleJobs(eu.client);
    await copy(eu, us, ['orders', 'orders.dead']);
    expect((await eu.admin.cluster()).featureLevel).toBeLessThan(7);
    await us.promote();
    await expectRedrive(us.client);
  },
);

test.runIf(hasReleased)('--resume needs the new dead letters of an upgraded queue of 0.2.0', async () => {
  await using scene = await Scene.start();
  await using upgraded = await startUpgraded(scene);
  await expect(scene.save('backup', { client: withoutJobs(upgraded.client()) })).rejects.toThrow('not complete');
  await settleJobs(upgraded.client());
  const client = withoutLeaders(upgraded.client(), 'orders.dead');
  await expect(scene.save('backup', { client, resume: true })).rejects.toThrow('first orders.dead/0');
  await scene.save('backup', { client: upgraded.client(), resume: true });
  await scene.restore();
  await expectRedrive(scene.target);
});

test.runIf(hasReleased)('a restore into a node of 0.3.0 counts the dead jobs that it cannot keep', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await createJobs(source, ['in an earlier topic']);
  await work(source, 1, (job) => job.reject('down'));
  await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', deadLetters: 'failed' });
  await source.topic('orders', utf8).append({ value: 'kept' });
  await work(source, 1, (job) => job.reject('down'));
  await scene.save();
  const { client } = await startNode('0.3.0');
  await scene.restore('backup', { client });
  expect(await listOf(client.admin.listJobs('orders', 'mails', { state: 'dead' }))).toMatchObject([{ offset: 1 }]);
  expect(scene.lines).toContain('orders: queue mails lacks 1 dead job for which no dead letter was found.');
});

/** Leaves what 0.3.0 has written if it is killed just before the end block. */
async function interruptReleased(address: string, path: string, ...flags: string[]): Promise<void> {
  const run = await (await Released.build('0.3.0')).commandLine();
  await logdriveOk(['snapshot', 'save', path, '-s', address, ...flags], { run });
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
  const { client, address } = await startNode('0.3.0');
  await client.admin.createTopic({ name: 'orders', ...settings });
  const orders = client.topic('orders', utf8);
  // With a delayed record, each attempt of 0.3.0 reads the tail again.
  const isPlain = Object.keys(settings).length === 0;
  if (isPlain) await orders.appendLater({ key: 'ann', value: 'later' }, { afterMs: DAY_MS });
  await orders.append({ key: 'saved', value: 'saved' });
  await interruptReleased(address, scene.pathOf('backup'));
  for (const value of ['trimmed', 'kept']) await orders.append({ key: value, value });
  await client.admin.trim('orders', 2);
  await interruptReleased(address, scene.pathOf('backup'), '--resume');
  if (isPlain) await client.admin.enableStreams('orders');
  const reader = hasLeader ? client : withoutLeaders(client, 'orders');
  await scene.save('backup', { client: reader, resume: true, withoutMajority: !hasLeader });
  await scene.restore();
  const { records } = await scene.target.topic('orders', utf8).read();
  expect(records.map(({ value }) => value)).toEqual(hasLeader ? ['kept'] : ['saved', 'kept']);
  expect(scene.lines.join('\n').includes('orders/0 may lack trimmed records before offset 2')).toBe(!hasLeader);
});
