// @module-tag slow
import { expect, test } from 'vitest';
import { sleep } from '../../../src/base/sleep.ts';
import type { Platform } from '../../../src/client/connection/platform.ts';
import { createClient, nodePlatform } from '../../../src/client/index.ts';
import { crc32cPortable, encodeRecordBatch, PRODUCER_WINDOW_BATCHES, patchBatch } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

test('resent batches of a copy resolve with their offsets after the leader has forgotten them', async () => {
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

test('batches of an ordinary topic resolve with their offsets after their acks were lost', async () => {
  await using broker = await testBroker({ listen: true });
  const sockets: ReturnType<Platform['openSocket']>[] = [];
  const openSocket: Platform['openSocket'] = (url) => {
    sockets.push(nodePlatform.openSocket(url));
    return sockets.at(-1)!;
  };
  await using client = createClient({ ...nodePlatform, openSocket }, broker.url!, {});
  await client.admin.createTopic({ name: 'orders' });
  const appender = await client.topic('orders').batchAppender(0);
  const append = (): Promise<number> =>
    appender.append(encodeRecordBatch([{ value: new Uint8Array(1) }], { nowMs: 0, crc32c: crc32cPortable }), 1);
  await append();
  for (const socket of sockets) socket.onMessage = () => undefined;
  const offsets = Array.from({ length: PRODUCER_WINDOW_BATCHES + 2 }, (_, at) => at + 1);
  const appended = Promise.all(offsets.map(append)).finally(() => appender.close());
  await sleep(nodePlatform.timers, 200);
  for (const socket of sockets.splice(0)) socket.close(1000, '');
  expect(await appended).toEqual(offsets);
});
