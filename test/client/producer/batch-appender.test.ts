import { expect, test } from 'vitest';
import { crc32cPortable, encodeRecordBatch, PRODUCER_WINDOW_BATCHES, patchBatch } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

test('resent batches of a copy resolve with their offsets after the leader has forgotten them', {
  tags: 'slow',
}, async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'copy' });
  await client.admin.setMirror('copy', { source: 'eu', clusterId: 'a'.repeat(32), topicId: 1, epoch: 1 });
  const offsets = Array.from({ length: PRODUCER_WINDOW_BATCHES + 2 }, (_, offset) => offset);
  const sendAll = async (): Promise<readonly number[]> => {
    const appender = await client
      .topic('copy')
      .batchAppender(0, { mirrorEpoch: 1, producer: { id: 'mirror', epoch: 1 } });
    const appends = offsets.map((offset) => {
      const batch = encodeRecordBatch([{ value: new Uint8Array(1) }], { nowMs: 0, crc32c: crc32cPortable });
      patchBatch(batch, offset, 0);
      return appender.append(batch, 1);
    });
    return await Promise.all(appends).finally(() => appender.close());
  };
  expect(await sendAll()).toEqual(offsets);
  expect(await sendAll()).toEqual(offsets);
});
