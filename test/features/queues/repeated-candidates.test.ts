/** A job can be a candidate twice, for example after a repeated settlement. It is still chosen only once. */
// @module-tag slow
import { expect, test } from 'vitest';
import { allMoved, PLACE, rejectAll } from './dead-letters/support/queue-cluster.ts';
import { A, B, take, withQueue } from './workers.ts';

test('a redriven job is delivered once after its worker has returned it twice', async () => {
  const cluster = await withQueue(1);
  await rejectAll(cluster);
  await allMoved(cluster);
  await cluster.wait(cluster.broker('n1').run('redriveQueue', PLACE));
  const { taken } = await cluster.wait(take(cluster, A, { waitMs: 500 }));
  const settle = taken.map((job) => ({ ...job, how: 'return' as const, delayMs: 500 }));
  for (let repeat = 0; repeat < 2; repeat += 1) await cluster.wait(take(cluster, A, { settle, max: 0 }));
  await cluster.time.advance(1_000);
  expect((await cluster.wait(take(cluster, B))).values).toEqual(['m0']);
  expect((await cluster.wait(take(cluster, A))).values).toEqual([]);
});
