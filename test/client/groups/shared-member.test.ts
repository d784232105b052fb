/** A client's subscriptions to several topics as one member of their group. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { Requests } from '../../../src/client/connection/requests.ts';
import { type Admin, type Client, type GroupSubscribeOptions, json, utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

let broker: TestBroker;
let admin: Admin;

beforeEach(async () => {
  broker = await testBroker();
  admin = broker.client().admin;
  for (const name of ['orders', 'refunds']) await admin.createTopic({ name, partitions: 2 });
});
afterEach(async () => {
  vi.restoreAllMocks();
  await broker.stop();
});

function consume(client: Client, topic: string, options: Partial<GroupSubscribeOptions> = {}) {
  const events: string[] = [];
  const subscription = client.topic(topic, utf8).subscribe({
    group: 'shop',
    sessionMs: 4_000,
    onGained: (partitions) => void events.push(`+${partitions}`),
    onLost: (partitions) => void events.push(`-${partitions}`),
    ...options,
  });
  const ended = subscription
    .run(({ records }) => events.push(...records.map(({ value }) => value)))
    .catch(({ code }) => code as string);
  return { subscription, events, ended };
}

const members = async () => (await admin.describeGroup('shop')).consumers.map(({ topics }) => `${topics}`);

async function expectUndisturbed({ events }: ReturnType<typeof consume>): Promise<void> {
  await sleep(15_000);
  await broker.client().topic('orders', utf8).append({ value: 'book' });
  await eventually(() => events.includes('book'), { what: 'the order' });
  expect([events, await members()]).toEqual([['+0,1', 'book'], ['orders']]);
}

describe.each([false, true])('with an instance: %s', (isStatic) => {
  const named = (instance: string) => (isStatic ? { instance } : {});

  test('twelve topics of one partition spread evenly over three processes', async () => {
    const names = Array.from({ length: 12 }, (_, at) => `event-${at}`);
    for (const name of names) await admin.createTopic({ name });
    const processes: ReturnType<typeof consume>[][] = [];
    for (const instance of ['a', 'b', 'c']) {
      const [client, own] = [broker.client(), [] as ReturnType<typeof consume>[]];
      processes.push(own);
      for (const name of names) await own[own.push(consume(client, name, named(instance))) - 1]!.subscription.started();
    }
    await sleep(2_000);
    expect(processes.map((own) => own.flatMap(({ subscription }) => subscription.partitions).length)).toEqual([
      4, 4, 4,
    ]);
  });

  test('a topic that joins, drains, is missing or is deleted affects only its subscription', async () => {
    const client = broker.client();
    const [orders, missing] = [consume(client, 'orders', named('a')), consume(client, 'missing', named('a'))];
    expect(await missing.ended).toBe('TOPIC_NOT_FOUND');
    const drained = consume(client, 'refunds', named('a'));
    expect([...(await drained.subscription.started()).keys()]).toEqual([0, 1]);
    expect(await members()).toEqual(['orders,refunds']);
    await drained.subscription.drain();
    const deleted = consume(client, 'refunds', named('a'));
    await deleted.subscription.started();
    await admin.deleteTopic('refunds');
    expect(await deleted.ended).toBe('TOPIC_NOT_FOUND');
    await expectUndisturbed(orders);
  });

  async function userOf(read: readonly string[]): Promise<Client> {
    await admin.setUser({ name: 'root', admin: true });
    await admin.createToken('root');
    await admin.setUser({ name: 'shop', read: [...read], append: ['refunds'], names: ['shop'] });
    return broker.client({ auth: { token: (await admin.createToken('shop')).token } });
  }

  test('a forbidden topic affects only its subscription', async () => {
    const client = await userOf(['orders']);
    const orders = consume(client, 'orders', named('a'));
    expect(await consume(client, 'refunds', named('a')).ended).toBe('FORBIDDEN');
    await orders.subscription.started();
    expect(await consume(client, 'refunds', named('a')).ended).toBe('FORBIDDEN');
    await expectUndisturbed(orders);
  });

  test('the other topics continue after the permission for one is revoked', async () => {
    const client = await userOf(['orders', 'refunds']);
    const [orders, refunds] = [consume(client, 'orders', named('a')), consume(client, 'refunds', named('a'))];
    await refunds.subscription.started();
    await admin.setUser({ name: 'shop', read: ['orders'], append: ['refunds'], names: ['shop'] });
    expect(await refunds.ended).toBe('FORBIDDEN');
    await sleep(15_000);
    await broker.client().topic('orders', utf8).append({ value: 'book' });
    await eventually(() => orders.events.includes('book'), { what: 'the order' });
    expect(await members()).toEqual(['orders']);
  });
});

test('an instance that subscribes again at once after an error keeps its other topics', async () => {
  const client = broker.client();
  const orders = consume(client, 'orders', { instance: 'a' });
  await client.topic('refunds', utf8).appendBatch([{ value: '1' }, { value: '{broken' }, { value: '2' }]);
  const values = new Set<unknown>();
  for (const onUndecodable of ['error', 'skip'] as const) {
    const options = { group: 'shop', instance: 'a', sessionMs: 4_000, onUndecodable };
    try {
      for await (const { value } of client.topic('refunds', json()).subscribe(options))
        if (values.add(value).has(2)) break;
    } catch (error) {
      expect(error).toMatchObject({ code: 'INVALID' });
    }
  }
  expect([...values]).toEqual([1, 2]);
  await expectUndisturbed(orders);
});

test('an instance that replaces its only subscription, and adds another at once, keeps both', async () => {
  const client = broker.client();
  const first = consume(client, 'orders', { instance: 'a' });
  await first.subscription.started();
  const both = ['orders', 'refunds'].map((topic) => consume(client, topic, { instance: 'a' }).subscription.started());
  await Promise.all(both);
  expect([await first.ended, await members()]).toEqual(['CONSUMER_FENCED', ['orders,refunds']]);
});

test('missing topics that are subscribed to again and again do not stop the others', async () => {
  const client = broker.client();
  const orders = consume(client, 'orders');
  await orders.subscription.started();
  const { run } = Requests.prototype;
  // Each request takes a round trip.
  vi.spyOn(Requests.prototype, 'run').mockImplementation(async function (this: Requests, ...call) {
    await sleep(50);
    return await run.apply(this, call);
  });
  const untilMs = performance.now() + 10_000;
  const retry = async (topic: string): Promise<void> => {
    while (performance.now() < untilMs) await consume(client, topic).ended;
  };
  await Promise.all([retry('missing'), retry('absent')]);
  await expectUndisturbed(orders);
});

test('the last topic leaves only after the request that drops an earlier one', async () => {
  const client = broker.client();
  const [orders, refunds] = [consume(client, 'orders'), consume(client, 'refunds')];
  await refunds.subscription.started();
  await sleep(2_000);
  const { run } = Requests.prototype;
  const calls: string[] = [];
  vi.spyOn(Requests.prototype, 'run').mockImplementation(async function (this: Requests, ...call) {
    if (call[0] === 'syncConsumer') await sleep(100);
    return await run.apply(this, call).finally(() => calls.push(call[0]));
  });
  await Promise.all([refunds.subscription.drain(), sleep(10).then(() => orders.subscription.drain())]);
  await sleep(200);
  expect(calls.slice(-2)).toEqual(['syncConsumer', 'removeConsumer']);
  expect(await members()).toEqual([]);
});

describe('while a slow batch of one topic drains', () => {
  async function start() {
    const [leaving, staying] = [broker.client(), broker.client()];
    const orders = consume(leaving, 'orders').subscription;
    const slow = leaving.topic('refunds', utf8).subscribe({ group: 'shop', sessionMs: 4_000 });
    const ran = slow.run(() => sleep(20_000));
    const others = ['orders', 'refunds'].map((topic) => consume(staying, topic));
    await sleep(2_000);
    await staying.topic('refunds', utf8).append({ partition: slow.partitions[0], value: 'slow' });
    await sleep(100);
    return { leaving, orders, slow, ran, others };
  }

  test.each<[string, (started: Awaited<ReturnType<typeof start>>) => Promise<unknown>]>([
    ['together with it', ({ leaving }) => leaving.drain()],
    ['after it', ({ orders, slow }) => Promise.all([slow.drain(), sleep(1_000).then(() => orders.drain())])],
  ])('a topic that drains %s moves at once, and nothing else moves', async (_, drain) => {
    const started = await start();
    const counts = () => started.others.map(({ subscription }) => subscription.partitions.length);
    const drained = drain(started);
    await sleep(3_000);
    expect(counts()).toEqual([2, 1]);
    await sleep(12_000);
    expect(started.others.map(({ events }) => events.length)).toEqual([2, 1]);
    await drained;
    await sleep(1_000);
    expect(counts()).toEqual([2, 2]);
  });

  test('the partitions of a consumer that leaves go to one that reads them', async () => {
    await admin.setPartitions('refunds', 6);
    const third = consume(broker.client(), 'refunds');
    const { slow, ran, others } = await start();
    const kept = slow.partitions.length;
    void slow.drain();
    await sleep(1_000);
    await third.subscription.drain();
    await sleep(2_000);
    expect(others[1]!.subscription.partitions).toHaveLength(6 - kept);
    await ran;
  });

  test('a new consumer gets its share after revokeMs', async () => {
    const slow = broker.client().topic('refunds', utf8).subscribe({ group: 'shop', revokeMs: 2_000 });
    const ran = slow.run(() => sleep(20_000));
    await broker.client().topic('refunds', utf8).append({ partition: 0, value: 'slow' });
    await sleep(2_000);
    void slow.drain();
    const { subscription } = consume(broker.client(), 'refunds');
    await sleep(5_000);
    expect(subscription.partitions).toHaveLength(1);
    await ran;
  });
});

test('a drained topic is free even if the last other one is refused meanwhile', async () => {
  const client = broker.client();
  const orders = consume(client, 'orders');
  await orders.subscription.started();
  const missing = consume(client, 'missing');
  await orders.subscription.drain();
  expect([await missing.ended, await members()]).toEqual(['TOPIC_NOT_FOUND', []]);
});

test('topics with the same expiresAfterMs store it once', async () => {
  const run = vi.spyOn(Requests.prototype, 'run');
  const client = broker.client();
  for (const topic of ['orders', 'refunds']) consume(client, topic, { expiresAfterMs: 60_000 });
  await sleep(3_000);
  expect(run.mock.calls.filter(([name]) => name === 'setGroup')).toHaveLength(1);
});

test('an instance that was closed during an outage does not replace its successor', async () => {
  const client = broker.client();
  await broker.kill('n1');
  const successors = Array.from({ length: 8 }, async (_, at) => {
    const options = { group: `shop-${at}`, instance: 'a', sessionMs: 30_000 };
    const first = consume(client, 'orders', options);
    await sleep(500);
    await first.subscription.close();
    return consume(client, 'orders', options);
  });
  await sleep(1_000);
  await broker.restart();
  await sleep(20_000);
  for (const { events } of await Promise.all(successors)) expect(events).toEqual(['+0,1']);
});

test('a drained topic is free when drain() resolves', async () => {
  const client = broker.client();
  const [orders, refunds] = [consume(client, 'orders'), consume(client, 'refunds')];
  await refunds.subscription.started();
  await refunds.subscription.drain();
  await admin.savePositions('shop', [{ topic: 'refunds', partition: 0, next: 0 }]);
  await expectUndisturbed(orders);
  await client.drain();
  expect(await members()).toEqual([]);
});

test('subscriptions to one topic, or with other times, are members of their own', async () => {
  const client = broker.client();
  const all = [
    consume(client, 'orders'),
    consume(client, 'orders'),
    consume(client, 'refunds', { sessionMs: 5_000 }),
    consume(client, 'refunds', { revokeMs: 5_000 }),
    consume(client, 'refunds', { instance: 'a' }),
  ];
  await Promise.all(all.map(({ subscription }) => subscription.started()));
  expect((await members()).sort()).toEqual(['orders', 'orders', 'refunds', 'refunds', 'refunds']);
});

describe('an instance that restarts with one topic', () => {
  async function restart() {
    const start = (instance: string, client = broker.client()) =>
      ({ client, all: ['orders', 'refunds'].map((topic) => consume(client, topic, { instance })) }) as const;
    const [first, other] = [start('a'), start('b')];
    await sleep(2_000);
    const refunds = other.all[1]!;
    const before = { partitions: first.all[1]!.subscription.partitions, events: [...refunds.events] };
    await first.client.drain();
    const client = broker.client();
    await consume(client, 'orders', { instance: 'a' }).subscription.started();
    await sleep(2_000);
    return { client, refunds, before };
  }

  test('keeps its partitions of the others', async () => {
    const { client, refunds, before } = await restart();
    const again = consume(client, 'refunds', { instance: 'a' });
    await sleep(10_000);
    expect({ partitions: again.subscription.partitions, events: refunds.events }).toEqual(before);
    expect(before.partitions).toHaveLength(1);
  });

  test('releases them after a session', async () => {
    const { refunds } = await restart();
    expect(refunds.subscription.partitions).toHaveLength(1);
    await sleep(5_000);
    expect(refunds.subscription.partitions).toEqual([0, 1]);
  });
});
