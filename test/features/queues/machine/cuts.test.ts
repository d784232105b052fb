/** The cuts of an ordered queue in its state. */

import { expect, test } from 'vitest';
import type { Chunked } from '../../../../src/base/chunks.ts';
import { Enqueues } from '../../../../src/features/queues/machine/enqueues.ts';
import { Queue } from '../../../../src/features/queues/machine/index.ts';
import { Queues } from '../../../../src/features/queues/machine/queues.ts';
import { decodeState, encodeState } from '../../../../src/features/queues/machine/state.ts';

function finish<T>(work: Chunked<T>): T {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

test('a snapshot keeps the cuts, and a repeated cut stays passed', () => {
  const queue = new Queue('ship', 1, 0);
  for (const isPassed of [false, true, false]) queue.setCut({ tails: [1, 2], isPassed });
  queue.setCut({ tails: [3, 2 ** 40, 0], isPassed: false });
  const [restored] = finish(
    decodeState(finish(encodeState([queue.copy()])), new Queues().admitted, new Enqueues()),
  ).queues;
  expect(restored!.cuts).toEqual([
    { tails: [1, 2], isPassed: true },
    { tails: [3, 2 ** 40, 0], isPassed: false },
  ]);
});
