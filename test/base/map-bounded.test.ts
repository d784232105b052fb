import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { mapBounded } from '../../src/base/map-bounded.ts';

async function* oneByOne(items: readonly number[]): AsyncGenerator<number> {
  yield* items;
}

describe.each([
  ['a list', (items: readonly number[]) => items],
  ['asynchronous items', oneByOne],
] as const)('mapBounded() of %s', (_, sourceOf) => {
  test('keeps its limit, and returns the defined results in the order of the items', async () => {
    let running = 0;
    let mostRunning = 0;
    const task = async (delayMs: number): Promise<number | undefined> => {
      mostRunning = Math.max(mostRunning, ++running);
      await sleep(delayMs);
      running -= 1;
      return delayMs === 20 ? undefined : delayMs;
    };
    expect(await mapBounded(sourceOf([50, 10, 20, 40, 30]), task, 2)).toEqual([50, 10, 40, 30]);
    expect(mostRunning).toBe(2);
  });

  test('starts no task after a failure, and throws when the running tasks have ended', async () => {
    const ended: number[] = [];
    const task = async (delayMs: number): Promise<void> => {
      await sleep(delayMs);
      ended.push(delayMs);
      throw new Error(`after ${delayMs} ms`);
    };
    await expect(mapBounded(sourceOf([50, 10, 20]), task, 2)).rejects.toThrow('after 10 ms');
    expect(ended).toEqual([10, 50]);
  });
});
