import { expect, test } from 'vitest';
import { DueOrder } from '../../../src/features/queues/leader/dispatch/due-order.ts';

/** Each job is its delay. The job at offset `n` is appended at the time `10 * (n + 1)`. */
async function drain(delays: readonly number[], isDated: (offset: number) => boolean = () => false) {
  const dueAt = (offset: number) => 10 * (offset + 1) + delays[offset]!;
  const jobs = new DueOrder();
  for (const [offset, delayMs] of delays.entries()) {
    if (delayMs > 0) jobs.addDelayed(offset, dueAt(offset));
    else jobs.add(offset, isDated(offset) ? dueAt(offset) : 0);
  }
  const [times, nowMs] = [[] as number[], 1e9];
  let lookups = 0;
  while (jobs.hasDue(nowMs)) {
    await jobs.locate(nowMs, async (timeMs) => {
      lookups += 1;
      return Math.min(Math.ceil(timeMs / 10) - 1, delays.length);
    });
    const offset = jobs.shift(nowMs);
    if (offset !== undefined) times.push(dueAt(offset));
  }
  expect(times).toEqual(delays.map((_, offset) => dueAt(offset)).sort((a, b) => a - b));
  return lookups;
}

test('every mix of five jobs leaves in the order of the due times', async () => {
  const DATED = 3;
  for (let mix = 0; mix < 4 ** 5; mix += 1) {
    const kinds = [...mix.toString(4).padStart(5, '0')].map(Number);
    await drain(
      kinds.map((kind) => [0, 9, 21, 0][kind]!),
      (offset) => kinds[offset] === DATED,
    );
  }
});

test('long runs of overdue or undated jobs take few lookups', async () => {
  expect(await drain([...Array(10_000).fill(1), 0])).toBeLessThan(200);
  expect(await drain([50_000, ...Array(10_000).fill(0)])).toBe(1);
});
