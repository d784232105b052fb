/** The data that the tests of backups give a node. */
import { expect } from 'vitest';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { DAY_MS, listOf } from '../../tools/backup/support/scene.ts';

/** Stores records, a queue and a position, which every release from 0.2.0 on can hold. */
export async function fillBasics(client: Client): Promise<void> {
  const orders = client.topic('orders', utf8);
  await client.admin.createTopic({ name: 'orders' });
  await orders.appendBatch([{ value: 'a' }, { value: 'b' }]);
  await client.admin.ensureQueue({ topic: 'orders', name: 'mails', firstOffsets: [1] });
  await client.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 1 }]);
}

/** Also stores a delayed record and a schedule. */
export async function fill(client: Client): Promise<void> {
  await fillBasics(client);
  await client.topic('orders', utf8).appendLater({ key: 'ann', value: 'pay' }, { afterMs: DAY_MS });
  await (await client.schedule('report', { everyMs: DAY_MS }, () => undefined)).stop();
}

export async function expectBasics(client: Client): Promise<void> {
  const { admin } = client;
  expect((await client.topic('orders', utf8).read()).records).toMatchObject([{ value: 'a' }, { value: 'b' }]);
  expect((await admin.describeQueue('orders', 'mails')).partitions).toMatchObject([{ firstOpen: 1, lag: 1 }]);
  expect((await admin.describeGroup('billing')).partitions).toMatchObject([{ next: 1 }]);
}

export async function expectFilled(client: Client): Promise<void> {
  await expectBasics(client);
  expect(await listOf(client.admin.listLater('orders'))).toMatchObject([{ key: 'ann' }]);
  expect(await listOf(client.schedules())).toMatchObject([{ name: 'report' }]);
}
