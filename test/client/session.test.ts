/** Until when something is surely this client's. */
import { expect, test, vi } from 'vitest';
import { Session } from '../../src/client/leases/session.ts';
import { World } from './support/world.ts';

test('it counts from the last request that was answered in time, in whatever order the answers come', async () => {
  const world = new World();
  let ends = 0;
  const session = new Session(world.platform, () => {
    ends += 1;
  });
  const startMs = world.nowMs;
  expect(session.confirm(startMs, 1_000)).toBe(true);
  await world.advance(600);
  expect(session.confirm(startMs + 500, 1_000)).toBe(true);
  expect(session.confirm(startMs + 100, 1_000)).toBe(true);
  await world.advance(790);
  expect(ends).toBe(0);
  await world.advance(10);
  expect(ends).toBe(1);
  // An answer that took longer than the session confirms nothing.
  expect(session.confirm(startMs + 400, 1_000)).toBe(false);
  expect(session.confirm(world.nowMs, 1_000)).toBe(true);
  session.end();
  await world.advance(2_000);
  expect(ends).toBe(1);
});

test('a response that comes before the overdue timer does not extend a lapsed lease', () => {
  const { platform, nowMs } = new World();
  const onOver = vi.fn();
  const session = new Session(platform, onOver);
  session.confirm(nowMs, 1_000);
  vi.spyOn(platform.clock, 'monotonicMs').mockReturnValue(nowMs + 1_200);
  expect(session.confirm(nowMs + 800, 1_000)).toBe(false);
  expect(session.untilMs).toBe(0);
  expect(session.confirm(nowMs + 1_200, 1_000)).toBe(true);
  expect(onOver).toHaveBeenCalledOnce();
});
