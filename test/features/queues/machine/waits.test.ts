import { expect, test } from 'vitest';
import { Queue } from '../../../../src/features/queues/machine/queue.ts';

const at = (offset: number) => [{ first: offset, last: offset, keyHash: 0, after: -1 }];

test('a job waits for its names until it is trimmed, woken, dropped or taken; a snapshot keeps what it had', () => {
  const queue = new Queue('q', 1, 0);
  const all = [{ first: 0, last: 4, keyHash: 0, after: -1 }];
  queue.take('a', all, 0, 2);
  queue.settle(all, 2, { kind: 'await', dueMs: 9, error: '', worker: '', names: ['approval'] });
  const snapshot = queue.copy();
  queue.trimmed(1);
  queue.reopen(at(1), queue, 3, 0);
  queue.skip(at(2));
  queue.take('b', at(3), 0, 4);
  expect([...queue.waits.offsets()]).toEqual([4]);
  expect([...snapshot.waits.offsets()]).toEqual([0, 1, 2, 3, 4]);
});
