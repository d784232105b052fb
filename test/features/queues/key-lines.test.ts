import { expect, onTestFinished, test, vi } from 'vitest';
import { KeyLines } from '../../../src/features/queues/leader/keys/key-lines.ts';

test('a line yields its jobs oldest first, and is not sorted again for each job that joins it', () => {
  const JOBS = 1_009;
  const sort = vi.spyOn(Array.prototype, 'sort');
  onTestFinished(() => sort.mockRestore());
  const lines = new KeyLines(
    (offset) => offset % 3 === 2,
    () => undefined,
  );
  for (let at = 0; at < JOBS; at += 1) {
    lines.add((at * 389) % JOBS, 7);
    lines.oldest(7);
  }
  expect(sort.mock.calls.length).toBe(0);
  const order: number[] = [];
  for (let oldest = lines.oldest(7); oldest !== undefined; oldest = lines.oldest(7)) {
    order.push(oldest);
    lines.shift(7);
  }
  expect(order).toEqual(Array.from({ length: JOBS }, (_, at) => at).filter((offset) => offset % 3 !== 2));
});
