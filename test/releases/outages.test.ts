/** A client of 0.7.0, which gives up its connection before it has another, on a node without a majority. */
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { Topic } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { hasReleased, Released } from '../support/released.ts';

async function start() {
  const broker = await testBroker({ nodes: 3, listen: true });
  onTestFinished(() => broker.stop());
  const { connect, utf8 } = await (await Released.build('0.7.0')).client();
  const client = await connect(broker.url!.split(',')[0]!, { discover: false });
  onTestFinished(() => client.close());
  await client.admin.createTopic({ name: 'orders' });
  const orders = client.topic('orders', utf8);
  await orders.append({ value: 'book' });
  await orders.read({ level: 'linearizable' });
  const events: string[] = [];
  void (async () => {
    for await (const { kind } of client.events()) events.push(kind);
  })();
  const loseMajority = async (): Promise<void> => {
    for (const node of ['n2', 'n3']) await broker.kill(node);
    await sleep(5_000);
  };
  return { broker, orders, loseMajority, hasLeft: () => events.includes('goaway') };
}

type Uses = Record<string, (orders: Topic<string, string>) => Promise<unknown>>;

const UNSERVED: Uses = {
  'an empty page': (orders) => orders.read({ from: 'latest' }),
  'a failed append': (orders) => expect(orders.append({ value: 'pen' })).rejects.toThrow(),
  'a failed read': (orders) => expect(orders.read({ level: 'linearizable' })).rejects.toThrow(),
};
const WAITING: Uses = {
  'a long poll': (orders) => orders.read({ from: 'latest', waitMs: 30_000 }),
  'a subscription': (orders) => orders.subscribe({ from: 'latest' }).started(),
};

describe.runIf(hasReleased)('a client of 0.7.0', () => {
  test.for(Object.keys(UNSERVED))('reads over its connection until %s', async (use) => {
    const { orders, loseMajority, hasLeft } = await start();
    await loseMajority();
    expect((await orders.read()).records).toHaveLength(1);
    await sleep(100);
    expect(hasLeft()).toBe(false);
    await UNSERVED[use]!(orders);
    await sleep(100);
    expect(hasLeft()).toBe(true);
  });

  test.for(Object.keys(WAITING))('leaves at once with %s at the tail', async (use) => {
    const { orders, loseMajority, hasLeft } = await start();
    const waiting = WAITING[use]!(orders);
    await loseMajority();
    expect(hasLeft()).toBe(true);
    await waiting;
  });

  test('stays after the outage', async () => {
    const { broker, orders, loseMajority, hasLeft } = await start();
    await loseMajority();
    await broker.restart();
    await sleep(1_000);
    await orders.read({ from: 'latest' });
    await sleep(100);
    expect(hasLeft()).toBe(false);
  });
});
