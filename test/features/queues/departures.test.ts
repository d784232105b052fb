import { expect, test } from 'vitest';
import { poll } from './enqueued-jobs.ts';
import { withQueue } from './workers.ts';

test.each([
  { sequence: 6, afterMs: 0, values: [] },
  { sequence: 7, afterMs: 5_000, values: [] },
  { sequence: 8, afterMs: 0, values: ['m0'] },
  { sequence: 7, afterMs: 121_000, values: ['m0'] },
])(
  '$afterMs ms after a worker has left with request 7, its request $sequence gets $values',
  { tags: 'slow' },
  async (each) => {
    const cluster = await withQueue(1);
    await poll(cluster, { sequence: 7, max: 0, isLeaving: true });
    await cluster.time.advance(each.afterMs);
    expect((await poll(cluster, { sequence: each.sequence })).values).toEqual(each.values);
  },
);
