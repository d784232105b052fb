/** A program resets a group, as the command does. */
// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

/** The group `billing` has read both partitions, of three records each. */
async function setUp() {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'orders', partitions: 2 });
  const orders = client.topic('orders', utf8);
  for (let at = 0; at < 6; at++) await orders.append({ partition: at % 2, value: 'book' });
  const subscription = orders.subscribe({ group: 'billing' });
  void subscription.run(() => undefined);
  await subscription.caughtUp();
  const positions = async () => (await admin.describeGroup('billing')).partitions.map(({ next }) => next);
  return { admin, subscription, positions };
}

test('it moves the positions in the only topic, once the consumers have stopped', async () => {
  const { admin, subscription, positions } = await setUp();
  await expect(admin.resetGroup('billing', { to: 'earliest' })).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
  await subscription.drain();
  const move = { from: 3, to: 0, repeated: 3, skipped: 0 };
  expect(await admin.resetGroup('billing', { to: 'earliest', dryRun: true })).toEqual({
    group: 'billing',
    topic: 'orders',
    dryRun: true,
    partitions: [0, 1].map((partition) => ({ partition, ...move })),
  });
  expect(await positions()).toEqual([3, 3]);
  await admin.resetGroup('billing', { to: 'earliest' });
  await admin.resetGroup('billing', { to: { offset: 2 }, partition: 1 });
  expect(await positions()).toEqual([0, 2]);
});

test('it guesses no topic, and names what is wrong', async () => {
  const { admin, subscription, positions } = await setUp();
  await subscription.drain();
  await admin.createTopic({ name: 'refunds' });
  await admin.resetGroup('billing', { topic: 'refunds', to: 'latest' });
  const refusalOf = (group: string, options: object) =>
    admin.resetGroup(group, options as never).catch(({ code, message }) => `${code}: ${message}`);
  expect(await refusalOf('billing', { to: 'earliest' })).toMatch(/^INVALID.*topics orders, refunds/);
  expect(await refusalOf('billing', { topic: 'orders' })).toMatch(/^INVALID.*needs to/);
  expect(await refusalOf('billing', { topic: 'orders', to: 'earliest', dryRun: 'yes' })).toMatch(/^INVALID: dryRun/);
  expect(await refusalOf('billing', { topic: 'orders', partition: 0, to: { offset: 9 } })).toMatch(/^OUT_OF_RANGE/);
  expect(await refusalOf('billing', { topic: 'orders', to: { offset: 1 } })).toMatch(/^INVALID.*Name the partition/);
  expect(await refusalOf('new', { topic: 'orders', to: 'latest' })).toMatch(/^GROUP_NOT_FOUND/);
  expect(await refusalOf('new', { to: 'latest', create: true })).toMatch(/^INVALID.*no positions/);
  expect(await positions()).toEqual([3, 3, 0]);
});
