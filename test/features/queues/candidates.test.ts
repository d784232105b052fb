// @module-tag slow

import { expect, test } from 'vitest';
import { Candidates } from '../../../src/features/queues/leader/dispatch/candidates.ts';
import { Queue } from '../../../src/features/queues/machine/queue.ts';
import { eventually } from '../../support/eventually.ts';

const JOBS = 100_000;

function postpone(queue: Queue, first: number, last: number, dueMs: number): void {
  const grant = first + 1;
  queue.take('worker', [{ first, last, keyHash: 0, after: -1 }], 0, grant);
  queue.settle([{ first, last }], grant, { kind: 'postpone', dueMs });
}

test('finds many jobs that are due at once, in small pieces, and each once', async () => {
  const queue = new Queue('q', 1, 0);
  // Workers have every thousandth so far.
  for (let first = 0; first < JOBS; first += 1_000) postpone(queue, first + 1, first + 999, 5_000);
  let turns = 0;
  const nextTick = async (): Promise<void> => {
    turns += 1;
    // Before the place of the search, or behind it.
    const offset = 1_000 * (turns % 2 === 0 ? turns : 100 - turns);
    postpone(queue, offset, offset, 6_000);
    candidates.add(offset, 6_000);
  };
  const candidates = new Candidates({
    nextTick,
    queue: () => queue,
    found: () => undefined,
    cachedAppendTimeOf: () => undefined,
    offsetOfTime: async () => 0,
  });
  candidates.tick(false, 0);
  expect(candidates.nextDueMs).toBe(5_000);
  await eventually(() => turns > 40, { what: '40 ticks' });
  const taken: number[] = [];
  while (candidates.has(0, 6_000, false)) {
    candidates.count(0, 6_000);
    for (;;) {
      const offset = candidates.takeRetry(6_000, () => true);
      if (offset === undefined) break;
      taken.push(offset);
    }
  }
  expect(taken.sort((a, b) => a - b)).toEqual(Array.from(queue.postponed.from(), ({ offset }) => offset));
});
