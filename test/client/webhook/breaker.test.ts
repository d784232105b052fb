/** The breaker of a URL, in simulated time. */
import { beforeEach, describe, expect, test } from 'vitest';
import { Breaker, Breakers, type Leave } from '../../../src/client/webhook/breaker.ts';
import { SimTime } from '../../../src/testing/sim-time.ts';

let time: SimTime;
let breaker: Breaker;
let world: ConstructorParameters<typeof Breaker>[0];
const never = new AbortController().signal;

beforeEach(() => {
  time = new SimTime();
  const timers = {
    after: (delayMs: number, fn: () => void) => time.add(delayMs, undefined, fn),
    every: (periodMs: number, fn: () => void) => time.add(periodMs, periodMs, fn),
    soon: (fn: () => void) => void time.add(0, undefined, fn),
  };
  const random = { next: () => 1, bytes: (count: number) => new Uint8Array(count) };
  world = { clock: { nowMs: () => time.nowMs, monotonicMs: () => time.nowMs }, timers, random };
  breaker = new Breaker(world);
});

async function end(times: number, isSuccess = false): Promise<void> {
  for (let at = 0; at < times; at += 1) (await breaker.enter(never))!(isSuccess);
}

type Entered = Leave | 'refused' | 'waiting';

/** Requests that want to be sent, and what they got. */
function enter(count: number, signal = never): Entered[] {
  const entered: Entered[] = Array(count).fill('waiting');
  for (let at = 0; at < count; at += 1) {
    void breaker.enter(signal).then((leave) => {
      entered[at] = leave ?? 'refused';
    });
  }
  return entered;
}

/** How many requests are sent, refused, and waiting. */
function counts(entered: readonly Entered[]): readonly number[] {
  const [refused, waiting] = ['refused', 'waiting'].map((what) => entered.filter((each) => each === what).length);
  return [entered.length - refused! - waiting!, refused!, waiting!];
}

describe('a breaker', () => {
  test('lets requests through until five in a row have failed', async () => {
    await end(4);
    await end(1, true);
    await end(5);
    expect(await breaker.enter(never)).toBeUndefined();
  });

  test('then admits one at a time, after a pause that grows to half a minute, and lets nobody wait', async () => {
    await end(5);
    const pauses: number[] = [];
    for (let probe = 0; probe < 7; probe += 1) {
      const sinceMs = time.nowMs;
      let leave: Leave | undefined;
      while (leave === undefined) {
        await time.advance(100);
        leave = await breaker.enter(never);
      }
      pauses.push(time.nowMs - sinceMs);
      await time.advance(5_000);
      expect(await breaker.enter(never)).toBeUndefined();
      leave(false);
    }
    expect(pauses).toEqual([1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
    await time.advance(30_000);
    await end(1, true);
    const entered = enter(50);
    await time.advance(0);
    expect(counts(entered)).toEqual([50, 0, 0]);
  });

  test('has five requests at a URL that does not answer, and holds others for a second at most', async () => {
    const entered = enter(12);
    await time.advance(900);
    expect(counts(entered)).toEqual([5, 0, 7]);
    await time.advance(100);
    expect(counts(entered)).toEqual([5, 7, 0]);
    const later = enter(3);
    await time.advance(0);
    expect(counts(later)).toEqual([0, 3, 0]);
  });

  test('lets those that wait for a first answer through when it comes', async () => {
    const entered = enter(12);
    await time.advance(500);
    (entered[0] as Leave)(true);
    await time.advance(0);
    expect(counts(entered)).toEqual([12, 0, 0]);
  });

  test('keeps jobs away for as long as the URL has failed, up to five minutes', async () => {
    await end(5);
    expect(breaker.awayMs()).toBe(2_000);
    await time.advance(60_000);
    expect(breaker.awayMs()).toBe(60_000);
    await time.advance(3_600_000);
    expect(breaker.awayMs()).toBe(300_000);
  });

  test('rests for as long as the receiver wants', async () => {
    (await breaker.enter(never))!(false, 60_000);
    await time.advance(59_000);
    expect(await breaker.enter(never)).toBeUndefined();
    expect(breaker.awayMs()).toBeGreaterThanOrEqual(1_000);
    await time.advance(1_000);
    expect(await breaker.enter(never)).toBeTypeOf('function');
  });

  test('does not count requests that the worker has ended, and refuses aborted ones', async () => {
    for (let at = 0; at < 9; at += 1) (await breaker.enter(never))!(undefined);
    const client = new AbortController();
    const entered = enter(6, client.signal);
    await time.advance(0);
    client.abort();
    await time.advance(0);
    expect(counts(entered)).toEqual([5, 1, 0]);
  });
});

test('breakers are shared by URL, and the ones that are not used are forgotten', async () => {
  const breakers = new Breakers(world);
  const first = breakers.of(new URL('https://a.example/1'));
  expect(breakers.of(new URL('https://a.example/1'))).toBe(first);
  for (let at = 2; at <= 10_001; at += 1) breakers.of(new URL(`https://a.example/${at}`));
  expect(breakers.of(new URL('https://a.example/1'))).not.toBe(first);
});
