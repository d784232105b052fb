/** A node of a release, and the data that the backup tests give it. */
import { expect, onTestFinished } from 'vitest';
import { type Client, connect, utf8 } from '../../../src/client/index.ts';
import { Released, type Version } from '../../support/released.ts';
import { DAY_MS, listOf } from '../../tools/backup/support/scene.ts';

export async function startNode(version: Version): Promise<{ readonly client: Client; readonly address: string }> {
  const { createBroker } = await (await Released.build(version)).module('logdrive');
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', log: { level: 'silent' } });
  await broker.ready();
  const address = new URL(broker.url!).host;
  const client = await connect(address);
  onTestFinished(async () => {
    await client.close();
    await broker.stop();
  });
  return { client, address };
}

/** Gives a topic what a version can hold. */
export async function fill(client: Client, version: Version): Promise<void> {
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

export async function expectFilled(client: Client, version: Version): Promise<void> {
  const { admin } = client;
  expect((await client.topic('orders', utf8).read()).records).toMatchObject([{ value: 'a' }, { value: 'b' }]);
  if (version === '0.1.0') return;
  expect((await admin.describeQueue('orders', 'mails')).partitions).toMatchObject([{ firstOpen: 1, lag: 1 }]);
  expect((await admin.describeGroup('billing')).partitions).toMatchObject([{ next: 1 }]);
  if (version === '0.2.0') return;
  expect(await listOf(admin.listLater('orders'))).toMatchObject([{ key: 'ann' }]);
  expect(await listOf(client.schedules())).toMatchObject([{ name: 'report' }]);
}
