/** A start time in the future delivers no record from before that time. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, type Topic, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { events, take } from './support/resuming.ts';

let broker: TestBroker;
let client: Client;
let orders: Topic<string, string>;
let from: { readonly timestamp: number };

beforeEach(async () => {
  broker = await testBroker({ listen: true });
  client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  orders = client.topic('orders', utf8);
  from = { timestamp: Date.now() + 5_000 };
});
afterEach(() => broker.stop());

/** The early records exceed the smallest buffer, so skipping them must return credit. */
async function appendAround(partition = 0): Promise<void> {
  await sleep(500);
  for (let count = 0; count < 4; count++) await orders.append({ partition, value: 'early'.padEnd(40_000) });
  await sleep(5_000);
  await orders.append({ partition, value: 'due' });
}

test.each(
  Object.entries({
    'a subscription': () => take(orders.subscribe({ from, maxBufferedBytes: 65_536 }), 1),
    'a group': () => take(orders.subscribe({ from, group: 'billing' }), 1),
    'a long poll': async () => ({
      values: (await orders.read({ from, waitMs: 9_000 })).records.map(({ value }) => value),
    }),
    'an event stream': () => events(new URL(broker.url!).host, `records?timestamp=${from.timestamp}`, undefined, 1),
  }),
)('%s skips earlier records', async (_, read) => {
  const [{ values }] = await Promise.all([read(), appendAround()]);
  expect(values).toEqual(['due']);
});

test('a subscription skips them in an added partition, and has no cursor before its time', async () => {
  const subscription = orders.subscribe({ from });
  await subscription.started();
  expect(subscription.cursor).toBeUndefined();
  await client.admin.setPartitions('orders', 2);
  await appendAround(1);
  expect(await take(subscription, 1)).toEqual({ values: ['due'], cursor: expect.any(String) });
});

test('a group skips them after a restart of its consumer', async () => {
  const first = orders.subscribe({ from, group: 'billing' });
  await first.started();
  await first.drain();
  await appendAround();
  expect((await take(orders.subscribe({ from, group: 'billing' }), 1)).values).toEqual(['due']);
});
