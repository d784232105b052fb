// @module-tag slow
import { expect, test } from 'vitest';
import { BUCKET_MS, bucketAt } from '../../../src/features/later/machine/index.ts';
import { LaterLogs } from './support/later-logs.ts';

test('a demoted target keeps the buckets of its due records, and releases the earlier ones', async () => {
  const logs = new LaterLogs();
  const accepting = Promise.all([logs.acceptKeyed(['dropped'], BUCKET_MS), logs.acceptKeyed(['kept'], 3 * BUCKET_MS)]);
  await logs.time.advance(100);
  const [dropped, kept] = await accepting;
  const command = { kind: 'set-demotion', topicId: logs.catalog.topicOfGroup(1)!.id };
  const demotion = { reason: 'switch', clusterId: 'us' };
  logs.catalog.apply({ ...command, epoch: 1, demotion }, { index: 100, appendTimeMs: 1 });
  await logs.time.advance(2 * BUCKET_MS);
  const canceled = logs.leader.cancel(1, dropped.id, bucketAt(dropped.dueMs));
  await logs.time.advance(10 * BUCKET_MS);
  expect([await canceled, logs.machine.firstBucket, logs.valuesOf(1)]).toEqual([true, bucketAt(kept.dueMs), []]);
  expect([logs.leader.stalled, logs.leader.overdueMs]).toEqual([0, 0]);
  logs.catalog.apply({ ...command, epoch: 2 }, { index: 101, appendTimeMs: 1 });
  await logs.time.advance(2_000);
  expect(logs.valuesOf(1)).toEqual(['kept']);
});
