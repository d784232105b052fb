import { expect, test } from 'vitest';
import { appendTo } from './dead-letters/support/queue-cluster.ts';
import { A, acked, take, withQueue } from './workers.ts';

const DAY_MS = 86_400_000;

test('the keys of postponed jobs leave the read-ahead, so that the jobs of further keys run', async () => {
  const keys = Array.from({ length: 40 }, (_, at) => `k${at}`);
  const cluster = await withQueue(0, { order: 'key' }, { queueLimits: new Map([['mails', { indexed: 400 }]]) });

  const started: string[] = [];
  for (const key of keys) {
    await appendTo(cluster, 'mails', [{ key: Buffer.from(key), value: Buffer.from(key) }]);
    const { taken, values } = await cluster.wait(take(cluster, A, { max: 1, waitMs: 1_500 }));
    started.push(...values);
    const settle = acked(taken).map((job) => ({ ...job, how: 'return' as const, delayMs: DAY_MS }));
    await cluster.wait(take(cluster, A, { max: 0, settle }));
  }

  expect(started).toEqual(keys);
});
