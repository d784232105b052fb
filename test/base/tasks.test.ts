/** The helpers for retries and background work. */
import { getEventListeners } from 'node:events';
import { expect, test, vi } from 'vitest';
import { Background, onLogError } from '../../src/base/background.ts';
import { Backoff, backoffMs } from '../../src/base/backoff.ts';
import { SerialQueue } from '../../src/base/serial-queue.ts';
import { sleep } from '../../src/base/sleep.ts';
import { LogError } from '../../src/protocol/index.ts';
import { SimTime, simEnv } from '../broker/support/sim-env.ts';

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Returns a promise that stays pending until the test rejects it. */
function failing(): { readonly promise: Promise<never>; reject(error: unknown): void } {
  let reject!: (error: unknown) => void;
  const promise = new Promise<never>((_, fail) => {
    reject = fail;
  });
  return { promise, reject };
}

test('Backoff doubles up to its maximum, and starts again after reset()', () => {
  const backoff = new Backoff(100, 500);
  expect(Array.from({ length: 5 }, () => backoff.next())).toEqual([100, 200, 400, 500, 500]);
  backoff.reset();
  expect([backoff.next(), backoff.next()]).toEqual([100, 200]);
});

test('backoffMs() stays within its bounds after any number of retries', () => {
  expect([0, 1, 3, 5_000].map((retry) => backoffMs(100, 500, retry))).toEqual([100, 200, 500, 500]);
  expect(backoffMs(0, 500, 5_000)).toBe(0);
});

test('Background skips tasks while one runs, and logs a LogError', async () => {
  const debug = vi.fn();
  const background = new Background({ debug }, 'it failed');
  const first = failing();
  const second = vi.fn(async () => undefined);
  background.run(() => first.promise, { topic: 't' });
  background.run(second);
  expect([background.isBusy, second.mock.calls.length]).toEqual([true, 0]);
  const err = new LogError('NOT_LEADER');
  first.reject(err);
  await settled();
  expect(debug.mock.calls).toEqual([[{ err, topic: 't' }, 'it failed']]);
  background.run(second);
  await settled();
  expect([background.isBusy, second.mock.calls.length, debug.mock.calls.length]).toEqual([false, 1, 1]);
});

test('onLogError() rethrows any other error', () => {
  const handle = onLogError(({ code }) => code);
  expect(handle(new LogError('TIMEOUT'))).toBe('TIMEOUT');
  expect(() => handle(new TypeError('a bug'))).toThrow(TypeError);
});

test('SerialQueue starts a task when the previous one has settled, even with a failure', async () => {
  const queue = new SerialQueue();
  const first = failing();
  const second = vi.fn(async () => 2);
  const results = Promise.allSettled([queue.run(() => first.promise), queue.run(second)]);
  await settled();
  expect(second).not.toHaveBeenCalled();
  first.reject('failure');
  expect(await results).toMatchObject([{ reason: 'failure' }, { value: 2 }]);
});

test('sleep() ends after its delay or on abort, and leaves no listener', async () => {
  const time = new SimTime();
  const { timers } = simEnv(time, 1, []);
  const controller = new AbortController();
  const woken: number[] = [];
  for (const delayMs of [10, 1_000]) void sleep(timers, delayMs, controller.signal).then(() => woken.push(delayMs));
  await time.advance(20);
  expect([woken, getEventListeners(controller.signal, 'abort').length]).toEqual([[10], 1]);
  controller.abort();
  await sleep(timers, 1_000, controller.signal);
  expect([woken, getEventListeners(controller.signal, 'abort').length]).toEqual([[10, 1_000], 0]);
});
