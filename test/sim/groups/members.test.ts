import { expect, test, vi } from 'vitest';
import type { SimClient } from '../clients/client-world.ts';
import { Members } from './members.ts';

test.each([
  ['waits until a silenced member can announce its departure', 2_000, 5_000],
  ['does not wait once the silence has ended', 6_000, 6_000],
])('drain() %s', async (_, calledMs, expectedMs) => {
  const scheduler = { nowMs: 1_000 };
  const stall = vi.fn();
  const it = {
    world: { cluster: { nodes: new Map([['n1', {}]]), network: { stall } } },
    process: { scheduler, in: (_ms: number, _kind: string, act: () => void) => act() },
    sdk: { close: async () => undefined },
    sleep: async (ms: number) => {
      scheduler.nowMs += ms;
    },
  } as unknown as SimClient;
  const drainedMs: number[] = [];
  const work = { run: async () => undefined, drain: () => drainedMs.push(scheduler.nowMs) };
  const members = new Members({ it, slots: ['worker'], newClient: () => it, workOf: () => work });
  members.startAll();

  members.silence('worker', 4_000);
  scheduler.nowMs = calledMs;
  await members.drain();

  expect(stall.mock.calls).toEqual([['worker', 'n1', 4_000]]);
  expect(drainedMs).toEqual([expectedMs]);
});
