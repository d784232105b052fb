import { expect, test } from 'vitest';
import type { Frame } from '../../src/protocol/index.ts';
import { Inbox } from '../../src/server/websocket/inbox.ts';

/** @returns the number of frames that each tick handles. */
function ticksOf(kinds: readonly string[], { bytes = 100, isAnswered = false } = {}) {
  const [handled, soon] = [[] as number[], [] as (() => void)[]];
  const inbox = new Inbox({
    timers: { soon: (run) => void soon.push(run) },
    handle: ({ channel }) => void handled.push(channel),
    requests: () => (isAnswered ? 1 : handled.length),
  });
  for (const [channel, kind] of kinds.entries()) inbox.receive({ channel, message: { kind } } as Frame, bytes);
  const ticks = [handled.length];
  for (const run of soon) {
    const before = handled.length;
    run();
    ticks.push(handled.length - before);
  }
  expect(handled).toEqual([...kinds.keys()]);
  return ticks;
}

const REQUESTS = Array(120).fill('request');

test('a burst of requests takes several ticks, and later frames stay behind it', () => {
  expect(ticksOf([...REQUESTS, 'append'])).toEqual([50, 50, 21]);
});

test('appends, and requests that follow their answers, never wait', () => {
  expect(ticksOf(Array(120).fill('append'))).toEqual([120]);
  expect(ticksOf(REQUESTS, { isAnswered: true })).toEqual([120]);
});

test('at most 256 KiB wait', () => {
  expect(ticksOf(REQUESTS, { bytes: 100_000 })).toEqual([119, 1]);
});
