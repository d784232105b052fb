/** Subscriptions that end at a time, with different clocks and lost connections. */
import { expect, test } from 'vitest';
import { batches, cut, subscribe, take, values } from './support/reading.ts';
import { fill, type Scene, scene } from './support/setup.ts';

const HOUR_MS = 3_600_000;

/** Three batches, appended one hour apart by the leader's clock; the last one just now. */
async function hourly(): Promise<Scene & { readonly nowMs: number }> {
  const it = await scene();
  const nowMs = it.world.platform.clock.nowMs();
  for (const at of [0, 1, 2]) {
    it.partition.appendTimeMs = nowMs + (at - 2) * HOUR_MS;
    fill(it.partition, batches(1, at));
  }
  return { ...it, nowMs };
}

test('a time in the past ends the subscription before the first record of that time', async () => {
  const it = await hourly();
  const to = { timestamp: it.nowMs - HOUR_MS };
  expect(await it.world.run(take(subscribe(it, { to }), 100))).toEqual(values(1));
  expect(await it.world.run(take(subscribe(it, { to: { timestamp: it.nowMs + 1 } }), 100))).toEqual(values(3));
});

test('without new records the subscription ends at that time, not before', { tags: 'slow' }, async () => {
  const it = await hourly();
  const timestamp = it.nowMs + 2.5 * HOUR_MS;
  const reading = take(subscribe(it, { to: { timestamp } }), 100);
  expect(await it.world.run(reading, 3 * HOUR_MS)).toEqual(values(3));
  expect(it.world.platform.clock.nowMs()).toBeGreaterThanOrEqual(timestamp);
  expect(it.world.platform.clock.nowMs()).toBeLessThan(timestamp + 60_000);
});

test('the append times decide, not the clock of the client', async () => {
  const it = await hourly();
  const subscription = subscribe(it, { to: { timestamp: it.nowMs + HOUR_MS } });
  const reading = take(subscription, 100);
  await it.world.settle();
  // The clock of this leader is two hours ahead.
  it.partition.appendTimeMs = it.nowMs + 2 * HOUR_MS;
  fill(it.partition, batches(1, 3));
  it.cluster.pumpAll();
  expect(await it.world.run(reading, 1_000)).toEqual(values(3));
  expect(subscription.position.get(0)).toBe(9);
});

test('a lost connection during the search for the end is retried', async () => {
  const it = await hourly();
  let cuts = 3;
  it.cluster.incoming = (_, { message }) => {
    if (message.kind !== 'subscribe' || message.start.kind !== 'timestamp' || cuts-- <= 0) return false;
    cut(it);
    return true;
  };
  const to = { timestamp: it.nowMs };
  expect(await it.world.run(take(subscribe(it, { to }), 100))).toEqual(values(2));
});

test('a closed subscription has no timer', async () => {
  const it = await hourly();
  await it.world.run(it.client.topic('orders').tail());
  const timers = it.world.timerCount;
  const subscription = subscribe(it, { to: { timestamp: it.nowMs + HOUR_MS } });
  await it.world.run(subscription.started());
  await subscription.close();
  await it.world.settle();
  expect(it.world.timerCount).toBe(timers);
});
