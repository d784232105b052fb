/** Producer ids of delayed batches, which are scoped to their target. */
import { expect, test, vi } from 'vitest';
import { scopedProducer } from '../../../src/broker/appends/cluster-producers.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { encodeRecordBatch } from '../../../src/protocol/index.ts';
import { LaterLogs } from './support/later-logs.ts';

test('a batch is refused, not retried forever, if its scoped id was used for another target', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  const producer = { id: 'ab'.repeat(16), epoch: 0, sequence: 0 };
  // Below level 10, a client's id entered the log as it is. So does that of a fenced producer.
  vi.spyOn(logs.log, 'checkProducer')
    .mockReturnValueOnce({ kind: 'new' })
    .mockReturnValueOnce({ kind: 'fenced', epoch: 1 });
  await Promise.all([logs.accept(2, 'other', 1_000, scopedProducer(producer, 'later 1')), logs.time.advance(50)]);
  const batch = encodeRecordBatch([{ value: Buffer.from('mine') }], { nowMs: 1, crc32c });
  const onError = vi.fn();
  logs.leader.accept(1, { delayMs: 1_000 }, batch, producer).catch(onError);
  await logs.time.advance(2_000);
  expect(onError.mock.calls).toMatchObject([[{ code: 'INVALID', outcome: 'none' }]]);
  expect([logs.valuesOf(1), logs.valuesOf(2)]).toEqual([[], ['other']]);
});
