/** Small batches share their requests, and keep their boundaries. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { type Client, connect } from '../../../src/client/index.ts';
import { gapBatch } from '../../../src/protocol/copied-batch.ts';
import { crc32cPortable, encodeRecordBatch, patchBatch } from '../../../src/protocol/index.ts';
import { CopyWriter } from '../../../src/tools/copy/copy-writer.ts';
import { closeAll, closeLater } from '../../server/support/closing.ts';
import { openCluster, openNode } from '../../server/support/real-node.ts';
import { welcomed } from '../../server/support/session-client.ts';
import { EPOCH } from '../../support/copies.ts';

const BATCHES = Array.from({ length: 200 }, (_, offset) => {
  const batch = encodeRecordBatch([{ value: Buffer.alloc(500, offset) }], { nowMs: 1, crc32c: crc32cPortable });
  patchBatch(batch, offset, 0);
  return batch;
});
afterEach(closeAll);

async function withCopy(url: string): Promise<Client> {
  const client = await connect(url);
  closeLater(() => client.close());
  await client.admin.createTopic({
    name: 'copy',
    mirror: { source: 'eu:4437', clusterId: 'eu', topicId: 900, epoch: EPOCH },
    timelines: [{ clusterId: 'eu', number: 900, firstOffsets: [] }],
  });
  return client;
}

async function expectStored(client: Client, expected: readonly Uint8Array[]): Promise<void> {
  const { batches } = await client.topic('copy').readBatches({ level: 'linearizable' });
  const withoutEpoch = (batch: Uint8Array): string => Buffer.from(batch).fill(0, 12, 16).toString('hex');
  expect(batches.map(({ bytes }) => withoutEpoch(bytes))).toEqual(expected.map(withoutEpoch));
}

test('200 batches take 2 requests, also with the lowest size limit', async () => {
  const node = await openNode({ limits: { batchBytesMax: 4_096, recordBytesMax: 1_024 } });
  const client = await withCopy(node.clientUrl!);
  const appender = await client.topic('copy').batchAppender(0, { mirrorEpoch: EPOCH });
  let requests = 0;
  const append = (bytes: Uint8Array, offsets: number): Promise<number> => {
    requests += 1;
    return appender.append(bytes, offsets);
  };
  const writer = new CopyWriter({ append, close: () => appender.close() }, 0);
  for (const batch of BATCHES) await writer.write(batch);
  await writer.settled();
  expect(requests).toBe(2);
  await expectStored(client, BATCHES);
});

test('a resent bundle that begins with a gap resolves with its offset, which the leader has forgotten', async () => {
  const client = await withCopy((await openNode()).clientUrl!);
  const records = BATCHES.slice(5, 100);
  const bundle = Buffer.concat([gapBatch(0, 5, crc32cPortable), ...records]);
  for (const _ of ['sent', 'resent']) {
    const appender = await client
      .topic('copy')
      .batchAppender(0, { mirrorEpoch: EPOCH, producer: { id: 'm', epoch: 1 } });
    expect(await appender.append(bundle, 100)).toBe(0);
  }
  await expectStored(client, records);
});

test('every node takes a bundle, but only for a copy and without a condition', async () => {
  const nodes = await openCluster(3);
  const client = await withCopy(nodes[0]!.clientUrl!);
  await client.admin.createTopic({ name: 'plain' });
  for (const [at, node] of nodes.entries()) {
    const bundle = Buffer.concat(BATCHES.slice(3 * at, 3 * at + 3));
    const append = async (name: string, more: object, answer: 'ack' | 'nack' = 'nack'): Promise<unknown> => {
      const session = await welcomed({ port: Number(new URL(node.httpUrl!).port) });
      session.send({ kind: 'append', requestId: 1, topic: { name }, partition: 0, redirect: false, ...more }, 0, [
        bundle,
      ]);
      return await session.got(answer);
    };
    expect(await append('plain', {})).toMatchObject({ failure: { code: 'INVALID' } });
    expect(await append('copy', { mirrorEpoch: EPOCH, ifVersion: 'new' })).toMatchObject({
      failure: { message: 'A bundle cannot use ifVersion.' },
    });
    expect(await append('copy', { mirrorEpoch: EPOCH }, 'ack')).toMatchObject({ baseOffset: 3 * at, recordCount: 3 });
  }
  await expectStored(client, BATCHES.slice(0, 9));
});
