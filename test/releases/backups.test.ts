/** Today's command line saves from, and restores into, a node of every release. */
// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { DAY_MS, listOf, Scene } from '../bin/backup/support/scene.ts';
import { hasReleased, Released, VERSIONS, type Version } from '../support/released.ts';

async function clientOfNode(version: Version): Promise<Client> {
  const { createBroker } = await (await Released.build(version)).module('logdrive');
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', log: { level: 'silent' } });
  await broker.ready();
  const client = await connect(new URL(broker.url!).host);
  onTestFinished(async () => {
    await client.close();
    await broker.stop();
  });
  return client;
}

/** Gives a topic what a version can hold. */
async function fill(client: Client, version: Version): Promise<void> {
  const orders = client.topic('orders', utf8);
  await client.admin.createTopic({ name: 'orders' });
  await orders.appendBatch([{ value: 'a' }, { value: 'b' }]);
  if (version === '0.1.0') return;
  await client.admin.ensureQueue({ topic: 'orders', name: 'mails', firstOffsets: [1] });
  await client.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 1 }]);
  if (version === '0.2.0') return;
  await orders.appendLater({ key: 'ann', value: 'pay' }, { afterMs: DAY_MS });
  await (await client.schedule('report', { everyMs: DAY_MS }, () => undefined)).stop();
}

async function expectFilled(client: Client, version: Version): Promise<void> {
  const { admin } = client;
  expect((await client.topic('orders', utf8).read()).records).toMatchObject([{ value: 'a' }, { value: 'b' }]);
  if (version === '0.1.0') return;
  expect((await admin.describeQueue('orders', 'mails')).partitions).toMatchObject([{ firstOpen: 1, lag: 1 }]);
  expect((await admin.describeGroup('billing')).partitions).toMatchObject([{ next: 1 }]);
  if (version === '0.2.0') return;
  expect(await listOf(admin.listLater('orders'))).toMatchObject([{ key: 'ann' }]);
  expect(await listOf(client.schedules())).toMatchObject([{ name: 'report' }]);
}

test.runIf(hasReleased).each(VERSIONS)('a backup of a node of %s restores', async (version) => {
  await using scene = await Scene.start();
  const client = await clientOfNode(version);
  await fill(client, version);
  await scene.save('backup', { client });
  await scene.restore();
  await expectFilled(scene.target, version);
});

test.runIf(hasReleased).each(VERSIONS)('a node of %s gets what it can hold of a backup', async (version) => {
  await using scene = await Scene.start();
  await fill(scene.source, '0.3.0');
  await scene.save();
  const client = await clientOfNode(version);
  await scene.restore('backup', { client });
  await expectFilled(client, version);
  const said = scene.lines.join('\n');
  expect(said).toContain(version === '0.3.0' ? 'delayed records got new ids' : 'delayed records were not restored');
  if (version !== '0.3.0') expect(said).toContain('Schedule report was not restored');
});
