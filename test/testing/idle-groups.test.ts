/** idle({ groups: true }) waits for the running consumer groups. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { connect, type GroupSubscribeOptions, utf8 } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';

async function setUp(nodes: 1 | 3 = 1, listen = false) {
  const broker = await testBroker({ nodes, listen });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  for (const name of ['orders', 'invoices']) await client.admin.createTopic({ name, partitions: 2 });
  const append = async (count: number): Promise<void> => {
    for (let at = 0; at < count; at++)
      await broker
        .client()
        .topic('orders', utf8)
        .append({ partition: at % 2, value: 'a' });
  };
  return { broker, client, append };
}

test.each<Partial<GroupSubscribeOptions>>([{}, { saveMs: false }, { saveMs: 3_600_000 }])(
  'it waits for a chain of groups with %o, and for the records of other clients',
  async (options) => {
    const { broker, client, append } = await setUp(3);
    const mailed: string[] = [];
    for (let members = 0; members < 2; members++) {
      void client
        .topic('orders', utf8)
        .subscribe({ group: 'billing', ...options })
        .run(async ({ records }) => {
          await sleep(200);
          await client.topic('invoices', utf8).appendBatch(records.map(({ value }) => ({ value })));
        });
    }
    void (async () => {
      for await (const { value } of client.topic('invoices', utf8).subscribe({ group: 'mail', ...options })) {
        mailed.push(await sleep(50, value));
      }
    })();
    await append(6);
    await broker.idle();
    expect(mailed).toEqual([]);
    await broker.idle({ groups: true });
    expect(mailed).toHaveLength(6);
  },
);

test('it waits until a new consumer at the tail has started', async () => {
  const { broker, client, append } = await setUp();
  let count = 0;
  void client
    .topic('orders')
    .subscribe({ group: 'live', from: 'latest' })
    .run(({ records }) => (count += records.length));
  await broker.idle({ groups: true });
  await append(2);
  await broker.idle({ groups: true });
  expect(count).toBe(2);
});

test('a consumer whose start time is in the future has nothing to handle until then', async () => {
  const { broker, client, append } = await setUp();
  let count = 0;
  void client
    .topic('orders')
    .subscribe({ group: 'later', from: { timestamp: Date.now() + 3_600_000 } })
    .run(async ({ records }) => (count += await sleep(300, records.length)));
  await broker.idle({ groups: true, timeoutMs: 2_000 });
  await append(2);
  await broker.idle({ groups: true, timeoutMs: 2_000 });
  await broker.advance(3_600_000);
  await append(3);
  await broker.idle({ groups: true });
  expect(count).toBe(3);
});

test('a timeout names the group that is behind, and a group without consumers is ignored', async () => {
  const { broker, client, append } = await setUp();
  const stuck = broker.client();
  void stuck
    .topic('orders')
    .subscribe({ group: 'billing' })
    .run(() => Promise.reject(new Error('a bug')));
  void client
    .topic('orders')
    .subscribe({ group: 'audit' })
    .run(() => undefined);
  await append(1);
  await expect(broker.idle({ groups: true, timeoutMs: 2_000 })).rejects.toThrow(
    'not idle after 2000 ms: group "billing" of topic "orders" is at offset 0 of 1 in partition 0.',
  );
  await stuck.close();
  await broker.idle({ groups: true, timeoutMs: 2_000 });
  await expect(broker.idle({ groups: 'yes' as never })).rejects.toMatchObject({ code: 'INVALID' });
});

test('a consumer that has connected by itself counts by its saved positions', async () => {
  const { broker, append } = await setUp(1, true);
  await using client = await connect(broker.url!);
  const subscription = client.topic('orders').subscribe({ group: 'billing' });
  let count = 0;
  void subscription.run(async ({ records }) => (count += await sleep(300, records.length)));
  await subscription.started();
  await append(4);
  await broker.idle({ groups: true });
  expect(count).toBe(4);
});
