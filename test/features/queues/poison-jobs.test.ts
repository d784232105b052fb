import { expect, test } from 'vitest';
import { PoisonJobs } from '../../../src/features/queues/leader/dispatch/poison-jobs.ts';
import { Queue } from '../../../src/features/queues/machine/queue.ts';

const [A, B, C] = ['a', 'b', 'c'];
const LEASE_MS = 1_000;
/** A worker that is getting a suspected job, so that the others must wait. */
const BUSY = 'busy';
const always = (): boolean => true;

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

function poisonJobsOf(queue: Queue, clock: { ms: number } = { ms: 0 }): PoisonJobs {
  const poisonJobs = new PoisonJobs({ isLastChance: () => false, queue: () => queue, nowMs: () => clock.ms });
  expect(poisonJobs.admit(BUSY, LEASE_MS, 100, lostTwice(1).open.get(0)!)).toBe(true);
  return poisonJobs;
}

test('a record that was due is given out, however late its time is by a clock that went back', () => {
  const queue = lostTwice(1);
  queue.set(0, { ...queue.open.get(0)!, dueMs: Number.MAX_SAFE_INTEGER });
  const poisonJobs = poisonJobsOf(queue);
  expect(poisonJobs.admit(BUSY, LEASE_MS, 0, queue.open.get(0)!)).toBe(false);
  expect(poisonJobs.take(C, LEASE_MS, always)).toBe(0);
});

test('a record that its lost worker has settled after all is no longer here', () => {
  const queue = lostTwice(2);
  const poisonJobs = poisonJobsOf(queue);
  for (const [offset, record] of queue.open) poisonJobs.admit(BUSY, LEASE_MS, offset, record);
  queue.settle([{ first: 0, last: 0 }], 2, { kind: 'retry', dueMs: 5 });
  expect(poisonJobs.take(C, LEASE_MS, always)).toBe(1);
  expect(poisonJobs.isEmpty).toBe(true);
});

test('a new leader gives a worker no second one while the first may end it', () => {
  const queue = lostTwice(2);
  queue.take(C, [{ first: 0, last: 0, keyHash: 0, after: -1 }], 0, 3);
  const clock = { ms: 0 };
  const poisonJobs = poisonJobsOf(queue, clock);
  poisonJobs.admit(BUSY, LEASE_MS, 1, queue.open.get(1)!);
  expect(poisonJobs.take(C, LEASE_MS, always)).toBeUndefined();
  expect(poisonJobs.holds(1, queue.open.get(1)!, LEASE_MS)).toBe(true);
  clock.ms = LEASE_MS;
  expect(poisonJobs.holds(1, queue.open.get(1)!, LEASE_MS)).toBe(false);
  expect(poisonJobs.take(C, LEASE_MS, always)).toBe(1);
});
