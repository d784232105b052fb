import { expect, test } from 'vitest';
import { RateLimit, SlotAllocator } from '../../../src/features/queues/rates/rate.ts';
import { SlowSlots } from '../../../src/features/queues/rates/slow-slots.ts';
import { SimTime, simEnv } from '../../broker/support/sim-env.ts';

interface Jobs {
  readonly bySecond: number[];
  readonly byLeader: number[];
}

/**
 * Leaders of partitions with a backlog share the rate of their queue: the first one also gives out the slots.
 * @param rateIn Of a second.
 */
async function jobsOf(rateIn: (second: number) => number, seconds: number, leaders = 3): Promise<Jobs> {
  const time = new SimTime();
  const { clock, timers } = simEnv(time, 1, []);
  const allocator = new SlotAllocator(clock.monotonicMs());
  const bySecond = Array.from({ length: seconds }, () => 0);
  const byLeader = Array.from({ length: leaders }, () => 0);
  const beganMs = clock.monotonicMs();
  const second = (): number => Math.floor((clock.monotonicMs() - beganMs) / 1_000);
  const rate = (): number => rateIn(second());
  for (let leader = 0; leader < leaders; leader += 1) {
    const dispatch = (): void => {
      const count = limit.allowed;
      if (count === 0 || second() >= seconds) return;
      bySecond[second()]! += count;
      byLeader[leader]! += count;
      limit.use(count);
      timers.after(1, dispatch);
    };
    const limit = new RateLimit({
      clock,
      timers,
      rate,
      onSlots: dispatch,
      returnSlot: () => expect.unreachable(),
      ask: async () => {
        if (leader > 0) await new Promise<void>((resolve) => timers.after(1, resolve));
        return allocator.allocate(rate(), clock.monotonicMs());
      },
    });
    dispatch();
  }
  await time.advance(seconds * 1_000);
  return { bySecond, byLeader };
}

test.each([1, 7, 40, 1_000])('%i jobs a second are the rate of all partitions together, evenly', async (rate) => {
  const { bySecond, byLeader } = await jobsOf(() => rate, 10);
  const sum = bySecond.reduce((total, count) => total + count, 0);
  expect(sum).toBeGreaterThanOrEqual(rate * 9);
  expect(sum).toBeLessThanOrEqual(rate * 10 + 1);
  // A block may begin in one second, and end in the next.
  expect(Math.max(...bySecond)).toBeLessThanOrEqual(Math.ceil(rate * 1.1) + 1);
  for (const count of byLeader) expect(count).toBeGreaterThanOrEqual(Math.floor(sum / 3) - rate / 10);
});

test('a rate that is raised counts soon, also where slots were given out far ahead', async () => {
  const { bySecond } = await jobsOf((second) => (second < 3 ? 1 : 1_000), 6, 64);
  expect(Math.max(...bySecond.slice(0, 3))).toBeLessThanOrEqual(2);
  expect(bySecond[3]).toBeGreaterThan(500);
  expect(bySecond[4]).toBeGreaterThan(900);
  expect(Math.max(...bySecond)).toBeLessThanOrEqual(1_101);
});

test('a late refund returns the slow slot of its own job, and never a later one', async () => {
  const time = new SimTime();
  const { clock, timers } = simEnv(time, 1, []);
  const returned: number[] = [];
  let slot = 0;
  const limit = new RateLimit({
    clock,
    timers,
    rate: () => 1 / 60,
    onSlots: () => limit.use(1),
    returnSlot: (unused) => returned.push(unused),
    ask: async () => ({ count: 1, waitMs: 0, slot: ++slot }),
  });
  while (slot < 2) {
    expect(limit.allowed).toBe(0);
    await time.advance(60_000);
  }
  limit.refund(1);
  expect(returned).toEqual([]);
  limit.refund(2);
  limit.refund(2);
  expect([returned, limit.allowed]).toEqual([[2], 0]);
});

test('a slow slot is free again once it is returned, unless a later one was granted', async () => {
  const time = new SimTime();
  let index = 0;
  const slots = new SlowSlots(simEnv(time, 1, []).clock, 0, async () => ++index);
  const next = async (): Promise<number | undefined> => (await slots.allocate(1 / 60, 0)).slot;
  expect([await next(), await next()]).toEqual([1, undefined]);
  slots.release(1);
  expect(await next()).toBe(2);
  slots.release(1);
  expect(await next()).toBeUndefined();
});
