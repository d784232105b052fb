import { expect, test } from 'vitest';
import { RoundTrips } from '../../bench/round-trips.ts';
import { COLD_OPERATIONS, WARM_UP_OPERATIONS, warmUp } from '../../bench/warm-up.ts';

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

test('a warm-up runs a fixed number of operations, and reports only the first as cold', { tags: 'slow' }, async () => {
  const lanes: number[] = [];
  const cold = await warmUp(100, (lane) => sleep(lanes.push(lane) <= COLD_OPERATIONS ? 1_000 : 1));
  expect(lanes).toHaveLength(WARM_UP_OPERATIONS);
  expect(new Set(lanes).size).toBe(100);
  expect(cold.p50Ms).toBeCloseTo(1_000, -1);
  expect(cold.perSecond).toBeCloseTo(100, -1);
});

test('a round trip ends with the first delivery, even if the acknowledgment comes later', async () => {
  const trips: RoundTrips = new RoundTrips([8], async (value) => {
    for (const _ of ['delivery', 'redelivery']) {
      await sleep(100);
      trips.received(value);
    }
  });
  expect([...(await trips.atRate(2, 1))]).toEqual([expect.closeTo(100, -1), expect.closeTo(100, -1)]);
});
