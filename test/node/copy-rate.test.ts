import { expect, test } from 'vitest';
import { foundingMember } from '../../src/machines/catalog/members.ts';
import { CopyRate } from '../../src/node/copy-rate.ts';

const LIMIT = 64_000;
const RUN = { balance: {}, nodes: [] };

/** A rate whose timers fire only in `probe()`, as late as the test says. */
function setUp() {
  let nowMs = 0;
  const pending: { delayMs: number; run: () => void }[] = [];
  const clock = { nowMs: () => nowMs, monotonicMs: () => nowMs };
  const timers = { after: (delayMs: number, run: () => void) => pending.push({ delayMs, run }) };
  const rate = new CopyRate({ clock, timers } as never, () => LIMIT);
  const probe = (lateMs: number) => {
    const { delayMs, run } = pending.shift()!;
    nowMs += delayMs + lateMs;
    run();
  };
  const copy = (probes: number, lateMs: number) => {
    for (let left = probes; left > 0; left--) {
      rate.bytesPerSecond(RUN);
      probe(lateMs);
    }
    return rate.bytesPerSecond(RUN);
  };
  return { rate, pending, probe, copy };
}

test('a run starts slowly, reaches the limit on an idle node, and yields on a busy one without stopping', () => {
  const { copy } = setUp();
  expect(copy(0, 0)).toBe(LIMIT / 32);
  expect(copy(300, 1)).toBe(LIMIT);
  expect(copy(1, 20)).toBe(LIMIT / 2);
  expect(copy(100, 20)).toBe(LIMIT / 32);
  expect(copy(300, 1)).toBe(LIMIT);
});

test('a run with its own rate, and copying outside a run, never yield', () => {
  const { rate, copy } = setUp();
  copy(10, 20);
  expect(rate.bytesPerSecond({ ...RUN, balance: { bytesPerSecond: 5 * LIMIT } })).toBe(5 * LIMIT);
  expect(rate.bytesPerSecond({ ...RUN, balance: undefined })).toBe(LIMIT);
});

test('a removal does not yield either, although a run is waiting for it', () => {
  const { rate, copy } = setUp();
  copy(10, 20);
  const member = foundingMember({ id: 'n1', diskUuid: 'disk' });
  expect(rate.bytesPerSecond({ ...RUN, nodes: [member] })).toBe(LIMIT / 32);
  expect(rate.bytesPerSecond({ ...RUN, nodes: [{ ...member, state: 'leaving' }] })).toBe(LIMIT);
});

test('probing ends when nothing is copied, and resumes with the next chunk', () => {
  const { pending, probe, copy } = setUp();
  copy(0, 0);
  for (let left = 100; left > 0; left--) probe(0);
  expect(pending).toHaveLength(0);
  copy(0, 0);
  expect(pending).toHaveLength(1);
});
