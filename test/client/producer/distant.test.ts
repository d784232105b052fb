/** Producers and first calls over a network with a delay. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { type Client, json, type ProducerOptions } from '../../../src/client/index.ts';
import {
  type DistantOptions,
  distantClient,
  listeningBroker,
  OPENING_ROUND_TRIPS,
  type Sent,
} from '../support/distant.ts';

const ROUND_TRIP_MS = 46;

const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);
const appendsIn = (sent: readonly Sent[]): Sent[] => sent.filter(({ message }) => message.kind === 'append');
const ordersOf = (client: Client) => client.topic('orders', json<number>());

async function roundTripsOf(call: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await call();
  return (performance.now() - beganMs) / ROUND_TRIP_MS;
}

async function stored(client: Client): Promise<number[]> {
  const values: number[] = [];
  for await (const { value } of ordersOf(client).subscribe({ from: 'earliest', to: 'tail' })) values.push(value);
  return values;
}

describe('a steady producer', () => {
  /** Sends 200 records, with pauses that `pauseMs` returns. */
  async function produce(roundTripMs: number, pauseMs: () => number, options: ProducerOptions = {}) {
    const broker = await listeningBroker();
    await broker.client().admin.createTopic({ name: 'orders' });
    const { client, sent } = distantClient(broker, roundTripMs);
    const producer = ordersOf(client).producer(options);
    await producer.send({ value: 0 });
    const sends: Promise<number>[] = [];
    let mostInFlight = 0;
    for (const value of numbers(201).slice(1)) {
      sends.push(roundTripsOf(() => producer.send({ value })));
      await sleep(pauseMs());
      mostInFlight = Math.max(mostInFlight, producer.inFlight);
    }
    const roundTrips = (await Promise.all(sends)).sort((a, b) => a - b);
    expect(await stored(client)).toEqual(numbers(201));
    return { median: roundTrips[100]!, longest: roundTrips.at(-1)!, mostInFlight, batches: appendsIn(sent).length - 1 };
  }

  test('does not wait for the previous ack if records arrive at random', async () => {
    const { median } = await produce(ROUND_TRIP_MS, () => -10 * Math.log(1 - Math.random()));
    expect(median).toBeLessThan(1.1);
  });

  test('spreads its batches over the round trip if records arrive all the time', async () => {
    const { median, longest, mostInFlight } = await produce(ROUND_TRIP_MS, () => 2);
    expect(median).toBeLessThan(1.15);
    expect(longest).toBeLessThan(1.5);
    expect(mostInFlight).toBe(5);
  });

  test.each([1, 2])('keeps to maxInFlight: %i', async (maxInFlight) => {
    const { mostInFlight, batches } = await produce(ROUND_TRIP_MS, () => 2, { maxInFlight });
    expect(mostInFlight).toBe(maxInFlight);
    expect(batches).toBeLessThanOrEqual(maxInFlight * (400 / ROUND_TRIP_MS + 2));
  });

  test('still waits for lingerMs', async () => {
    expect((await produce(ROUND_TRIP_MS, () => 2, { lingerMs: 99 })).batches).toBe(4);
  });

  test('has one small batch in flight on a fast network', async () => {
    expect((await produce(4, () => 1)).mostInFlight).toBe(1);
  });
});

describe('a client that is connected to a follower', () => {
  /** The opening, and HELLO. */
  const CONNECT = OPENING_ROUND_TRIPS + 1;

  async function scene(options: DistantOptions = {}, roundTripMs = ROUND_TRIP_MS) {
    const broker = await listeningBroker(3);
    const near = broker.client();
    await near.admin.createTopic({ name: 'orders' });
    const { node } = await ordersOf(near).tail();
    const urls = broker.url!.split(',');
    const leader = urls[Number(node.slice(1)) - 1]!;
    const follower = urls.find((url) => url !== leader)!;
    const followerId = `n${urls.indexOf(follower) + 1}`;
    const { client, sent } = distantClient(broker, roundTripMs, { servers: [follower, leader], ...options });
    const ways = (): string[] => appendsIn(sent).map(({ url }) => (url === leader ? 'direct' : 'forwarded'));
    return { broker, near, client, orders: ordersOf(client), sent, ways, followerId };
  }

  test('forwards its first append, and sends later ones directly', async () => {
    const { orders, ways } = await scene();
    // One round trip describes the topic.
    expect(Math.round(await roundTripsOf(() => orders.append({ value: 0 })))).toBe(CONNECT + 2);
    await sleep(CONNECT * ROUND_TRIP_MS);
    expect(Math.round(await roundTripsOf(() => orders.append({ value: 1 })))).toBe(1);
    expect(ways()).toEqual(['forwarded', 'direct']);
  });

  test('forwards its first tail(), unless the follower would answer it from its own replica', async () => {
    expect(Math.round(await roundTripsOf(tailOf(await scene(), 'linearizable')))).toBe(CONNECT + 2);
    expect(Math.round(await roundTripsOf(tailOf(await scene(), 'any')))).toBe(2 * CONNECT + 2);
  });

  const tailOf =
    ({ orders }: Awaited<ReturnType<typeof scene>>, level: 'any' | 'linearizable') =>
    () =>
      orders.tail(0, { level });

  test('changes to the leader between two batches, and sends none twice', async () => {
    const { near, orders, sent, ways } = await scene();
    const producer = orders.producer({ maxBatchRecords: 4 });
    for (const value of numbers(300)) {
      producer.enqueue({ value });
      await sleep(3);
    }
    await producer.close();
    expect(await stored(near)).toEqual(numbers(300));
    const change = ways().indexOf('direct');
    expect(ways().lastIndexOf('forwarded')).toBe(change - 1);
    const appends = appendsIn(sent);
    expect(appends[change]!.timeMs - appends[change - 1]!.timeMs).toBeGreaterThanOrEqual(ROUND_TRIP_MS);
    const tuples = appends.map(({ message }) => JSON.stringify(message.kind === 'append' && message.producer));
    expect(new Set(tuples).size).toBe(appends.length);
  });

  test('stores each record once if the follower dies before it has acknowledged them', async () => {
    const { broker, near, orders, ways, followerId } = await scene();
    const producer = orders.producer({ maxBatchRecords: 2 });
    const acks = Promise.all(numbers(40).map((value) => producer.send({ value })));
    while (ways().length === 0) await sleep(1);
    // The batches reach the follower in this millisecond.
    await sleep(ROUND_TRIP_MS / 2);
    await broker.kill(followerId);
    expect((await acks).map(({ offset }) => offset)).toEqual(numbers(40));
    expect(await stored(near)).toEqual(numbers(40));
    expect(ways().at(-1)).toBe('direct');
  });

  test.each([
    ['without retries', { reconnect: false }, ROUND_TRIP_MS],
    ['on a fast network', {}, 2],
  ] as const)('waits for the leader %s', async (_, options, roundTripMs) => {
    const { orders, ways } = await scene(options, roundTripMs);
    await orders.append({ value: 0 });
    expect(ways()).toEqual(['direct']);
  });
});
