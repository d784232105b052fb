import { describe, expect, it } from 'vitest';
import { codersAtOnce, flushesAtOnce } from '../../src/server/node-env.ts';
import { realWorld } from './support/world.ts';

describe('the real source of randomness', () => {
  it('draws distinct numbers in [0, 1), even across buffer refills', () => {
    const { random } = realWorld().env;
    // More than are drawn ahead at once, three times over.
    const drawn = Array.from({ length: 1_000 }, () => random.next());
    expect(drawn.every((number) => number >= 0 && number < 1)).toBe(true);
    expect(new Set(drawn).size).toBe(drawn.length);
    const mean = drawn.reduce((sum, number) => sum + number, 0) / drawn.length;
    // Ten standard deviations: only a draw that leaves bytes out or reads them twice is that far off.
    expect(Math.abs(mean - 0.5)).toBeLessThan(10 / Math.sqrt(12 * drawn.length));
  });

  it('gives two nodes different numbers', () => {
    expect(realWorld().env.random.next()).not.toBe(realWorld().env.random.next());
  });
});

describe('the end of a tick', () => {
  const { timers } = realWorld().env;

  it('runs all queued callbacks in order, and then immediately those that they queue', async () => {
    const calls: string[] = [];
    timers.soon(() => {
      calls.push('append 1');
      setImmediate(() => calls.push('the next turn'));
      timers.soon(() => calls.push('send both'));
    });
    timers.soon(() => calls.push('append 2'));
    await new Promise(setImmediate);
    expect(calls.slice(0, 3)).toEqual(['append 1', 'append 2', 'send both']);
  });

  it('yields to other work when it is requested repeatedly', async () => {
    let isOver = false;
    let calls = 0;
    const again = (): void => {
      calls++;
      if (!isOver) timers.soon(again);
    };
    timers.soon(again);
    // A timer alone may fire before the first round.
    await new Promise(setImmediate);
    await new Promise<void>((resolve) => setTimeout(resolve, 1));
    isOver = true;
    expect(calls).toBeGreaterThan(0);
  });

  it('still runs the other callbacks if one throws', async () => {
    const errors: unknown[] = [];
    const listeners = process.listeners('uncaughtException');
    process.removeAllListeners('uncaughtException');
    process.once('uncaughtException', (error) => errors.push(error));
    const calls: string[] = [];
    timers.soon(() => calls.push('first'));
    timers.soon(() => {
      throw new Error('broken');
    });
    timers.soon(() => calls.push('last'));
    await new Promise(setImmediate);
    await new Promise(setImmediate);
    for (const listener of listeners) process.on('uncaughtException', listener);
    expect(calls).toEqual(['first', 'last']);
    expect(errors).toMatchObject([{ message: 'broken' }]);
  });
});

describe('flushes at once', () => {
  it('leave threads of the pool free for reads, whatever its size (N3)', () => {
    expect(['1', '2', '4', '8', '12', '128'].map(flushesAtOnce)).toEqual([1, 1, 3, 6, 8, 8]);
    expect(flushesAtOnce('many')).toBe(flushesAtOnce('4'));
  });

  it('lets the archive compress only on threads that flushes leave', () => {
    for (const threads of [2, 4, 8, 12, 128]) {
      expect(codersAtOnce(String(threads))).toBeGreaterThanOrEqual(1);
      expect(codersAtOnce(String(threads)) + flushesAtOnce(String(threads))).toBeLessThanOrEqual(threads);
    }
  });
});
