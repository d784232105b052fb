import { expect, test } from 'vitest';
import { IDLE_TICKS, StallDetector } from '../../../bin/commands/consume/stall-detector.ts';
import type { LogError } from '../../../src/client/index.ts';

function setUp(limitMs?: number) {
  let tick = (): void => undefined;
  const world = {
    /** Result of the requests. */
    problem: undefined as string | undefined,
    requests: 0,
    lines: [] as string[],
    failures: [] as LogError[],
    isStopped: false,
    async ticks(count: number): Promise<void> {
      for (let at = 0; at < count && !world.isStopped; at++) {
        tick();
        // Lets the request finish.
        await new Promise(setImmediate);
      }
    },
  };
  const detector = new StallDetector(
    {
      findProblem: async () => {
        world.requests++;
        return world.problem === undefined ? undefined : { message: world.problem };
      },
      log: (line) => world.lines.push(line),
      every: (_, fn) => {
        tick = fn;
        return { cancel: () => (world.isStopped = true) };
      },
    },
    { limitMs, onFailure: (error) => world.failures.push(error) },
  );
  return { world, detector };
}

test('requests the state of an idle topic from time to time, and prints nothing', async () => {
  const { world } = setUp();
  await world.ticks(1);
  expect(world.requests).toBe(0);
  await world.ticks(IDLE_TICKS);
  expect(world.requests).toBe(1);
  await world.ticks(IDLE_TICKS);
  expect([world.requests, world.lines, world.failures]).toEqual([2, [], []]);
});

test('prints a problem once, and also when it is solved', async () => {
  const { world, detector } = setUp();
  world.problem = 'No node answers.';
  await world.ticks(20);
  expect(world.lines).toEqual([expect.stringContaining('No node answers.')]);
  detector.onRecords();
  expect(world.lines).toHaveLength(2);
  // Time for writing records does not count.
  await world.ticks(20);
  expect(world.lines).toHaveLength(2);
  expect(world.failures).toEqual([]);
});

test('with a limit, reports a connection failure with its reason', async () => {
  const { world, detector } = setUp(3_000);
  await world.ticks(3);
  detector.onRecords();
  detector.onWaiting();
  world.problem = 'This node was removed.';
  await world.ticks(3);
  expect(world.failures).toEqual([]);
  await world.ticks(10);
  expect(world.failures).toEqual([
    expect.objectContaining({ code: 'CONNECTION', outcome: 'none', message: expect.stringMatching(/3 s.*removed/) }),
  ]);
  expect(world.isStopped).toBe(true);
});
