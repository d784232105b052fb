/** The outboxes of one partition of `.later` share its limit on open transactions. */
import { expect, test } from 'vitest';
import { PREPARED_MAX } from '../../../src/protocol/index.ts';
import { batchOf } from '../../broker/support/sim-cluster.ts';
import { LaterLogs, TARGETS } from './support/later-logs.ts';

test('an outbox at PREPARED_MAX is refused, and leaves room for another one', async () => {
  const { outbox: leader, time } = new LaterLogs();
  const settled = async (call: Promise<unknown>): Promise<unknown> =>
    (await Promise.all([call, time.advance(1_000)]))[0];
  const parts = [{ target: TARGETS[0]!, batch: batchOf(['a']) }];
  const prepare = (outbox: string, id: string) =>
    leader.prepare({ outbox, id, ref: id, records: 1, checkAfterMs: 3_600_000 }, parts);
  for (let from = 0; from < PREPARED_MAX; from += 2_000) {
    await settled(Promise.all(Array.from({ length: 2_000 }, (_, at) => prepare('stuck', `t${from + at}`))));
  }
  expect(leader.usedFraction).toBe(1);
  const refusal = { code: 'OVERLOADED', message: expect.stringMatching(/"stuck".*PREPARED_MAX/) };
  await expect(prepare('stuck', 'next')).rejects.toMatchObject(refusal);
  await settled(prepare('shop', 'order'));
  await settled(leader.decide({ outbox: 'shop', id: 'order' }, 'commit'));
  await settled(leader.decide({ outbox: 'stuck', id: 't0' }, 'rollback'));
  await settled(prepare('stuck', 'next'));
});
