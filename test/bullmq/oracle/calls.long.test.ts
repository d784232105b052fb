/** Compares a healthy logdrive with Redis. TEST_SEED repeats a seed. */
import { expect, test } from 'vitest';
import { amount, firstSeed } from '../../support/amount.ts';
import { closeInOrder, closingOrders } from './closing.ts';
import { runFleet } from './fleet.ts';
import { compareSeed, GATE_SEEDS } from './sequences.ts';
import { startSides } from './sides.ts';

const seeds = (count: number): number[] =>
  Array.from({ length: amount(1, count) }, (_, at) => firstSeed(1, GATE_SEEDS.length) + at);

test.for(seeds(50))('seed %i: calls have the same effects', async (seed, context) => {
  await compareSeed(await startSides(context), seed);
});

test.for(seeds(10))('seed %i: 50 queues in one process have the same results and events', async (seed, context) => {
  const { redis, logdrive } = await startSides(context);
  expect(await runFleet(logdrive, seed, 50)).toEqual(await runFleet(redis, seed, 50));
});

test('objects close the same in every order, with a shared client and with their own connections', async (context) => {
  const { redis, logdrive } = await startSides(context);
  for (const order of closingOrders()) {
    const shared = await closeInOrder(redis, order, true);
    expect(await closeInOrder(logdrive, order, true), `shared client: ${order}`).toEqual(shared);
    // Until the last object has closed, a call may work as it does with a shared client.
    const allowed = Object.entries(await closeInOrder(redis, order, false)).map(([call, result]) => [
      call,
      call.startsWith(`after ${order.at(-1)}`) ? result : expect.toBeOneOf([result, shared[call]]),
    ]);
    expect(await closeInOrder(logdrive, order, false), `${order}`).toEqual(Object.fromEntries(allowed));
  }
});
