import { expect, test } from 'vitest';
import { Queue } from '../../../src/features/queues/machine/queue.ts';
import { Suspects } from '../../../src/features/queues/suspects.ts';

const [A, B, C] = ['a', 'b', 'c'];
const HOLD_MS = 1_000;

/** A queue that lost its first records with two workers each. */
function lostTwice(records: number): Queue {
  const queue = new Queue('q', 1, 0);
  const range = { first: 0, last: records - 1, keyHash: 0, after: -1 };
  for (const [at, worker] of [A, B].entries()) {
    queue.take(worker, [range], 0, at + 1);
    queue.lose(worker);
  }
  return queue;
}

function suspectsOf(queue: Queue, clock: { ms: number } = { ms: 0 }): Suspects {
  return new Suspects({ deliveriesMax: () => 8, queue: () => queue, nowMs: () => clock.ms });
}

test('a record that was due is given out, however late its time is by a clock that went back', () => {
  const queue = lostTwice(1);
  queue.set(0, { ...queue.open.get(0)!, dueMs: Number.MAX_SAFE_INTEGER });
  const suspects = suspectsOf(queue);
  expect(suspects.add(0, queue.open.get(0)!)).toBe(true);
  expect(suspects.take(C, HOLD_MS)).toBe(0);
});

test('a record that its lost worker has settled after all is no longer here', () => {
  const queue = lostTwice(2);
  const suspects = suspectsOf(queue);
  for (const [offset, record] of queue.open) suspects.add(offset, record);
  queue.settle([{ first: 0, last: 0 }], 2, { kind: 'retry', dueMs: 5 });
  expect(suspects.take(C, HOLD_MS)).toBe(1);
  expect(suspects.isEmpty).toBe(true);
});

test('a new leader gives a worker no second one while the first may end it', () => {
  const queue = lostTwice(2);
  queue.take(C, [{ first: 0, last: 0, keyHash: 0, after: -1 }], 0, 3);
  const clock = { ms: 0 };
  const suspects = suspectsOf(queue, clock);
  suspects.add(1, queue.open.get(1)!);
  expect(suspects.take(C, HOLD_MS)).toBeUndefined();
  clock.ms = HOLD_MS;
  expect(suspects.take(C, HOLD_MS)).toBe(1);
});
