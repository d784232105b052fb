// @module-tag slow
/** Archived topics that are copied, promoted, demoted or moved. */
import { expect, onTestFinished, test } from 'vitest';
import { type TopicSpec, utf8 } from '../../src/client/index.ts';
import { crc32cPortable, encodeRecordBatch, patchBatch } from '../../src/protocol/index.ts';
import { thinBatch } from '../../src/protocol/thin-batch.ts';
import { testBroker } from '../../src/testing/index.ts';
import { EPOCH, listOf, openWriter } from '../support/copies.ts';
import { eventually } from '../support/eventually.ts';

const BILLION = 1_000_000_000;

/** The archived topic `t`, with one replica. */
async function started(nodes: 1 | 3, spec: Partial<TopicSpec> = {}) {
  const broker = await testBroker({ nodes });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  const { id } = await admin.createTopic({ name: 't', replicas: 1, archive: { localMs: 1 }, ...spec });
  const partition = async () => (await admin.describeTopic('t')).partitions[0]!;
  const evictAll = async (): Promise<void> => {
    await admin.snapshot('t', 0);
    const { tail } = await partition();
    await eventually(async () => (await partition()).archived?.firstLocalOffset === tail, { what: 'the eviction' });
  };
  const contents = async (): Promise<readonly string[]> => {
    const records = await listOf(client.topic('t', utf8).subscribe({ from: 'earliest', to: 'tail' }));
    return records.map(({ offset, value }) => `${offset}${value}`);
  };
  const append = (value: string) => client.topic('t', utf8).append({ value });
  return { client, admin, id, partition, evictAll, contents, append };
}

/** A stored batch with one record for each letter. A dot is a removed record. */
function stored(baseOffset: number, letters: string): Uint8Array {
  const records = [...letters].map((letter) => ({ value: Buffer.from(letter) }));
  const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
  patchBatch(batch, baseOffset, 1);
  return thinBatch(batch, ({ offset }) => letters[offset - baseOffset] !== '.', crc32cPortable);
}

test('a copy with a late start, gaps and bundles is archived, and continues after its promotion', async () => {
  const { client, admin, evictAll, contents, append } = await started(1, {
    firstOffsets: [11],
    mirror: { source: 'eu:4437', clusterId: 'eu', topicId: 900, epoch: EPOCH },
    timelines: [{ clusterId: 'eu', number: 900, firstOffsets: [] }],
  });
  const writer = await openWriter(client, 't');
  for (const batch of [stored(11, 'a.b.'), stored(15, 'c'), stored(16, 'd'), stored(BILLION, '.e')]) {
    await writer.write(batch);
  }
  await writer.settled();
  await evictAll();
  // This object has nothing but gaps.
  await writer.skipTo(6 * BILLION);
  await writer.settled();
  writer.close();
  await evictAll();
  await admin.promoteTopic('t');
  await append('f');
  await evictAll();
  expect(await contents()).toEqual(['11a', '13b', '15c', '16d', `${BILLION + 1}e`, `${6 * BILLION}f`]);
});

test('a demoted topic is still archived, and keeps its tail', async () => {
  const { admin, id, partition, evictAll, contents, append } = await started(1);
  await append('a');
  await admin.run('setDemotion', { topic: 't', topicId: id, epoch: 1, reason: 'switch', clusterId: 'us' });
  await evictAll();
  expect([await contents(), (await partition()).tail]).toEqual([['0a'], 1]);
});

test('the only replica moves to another node with its list, and continues it', async () => {
  const { admin, partition, evictAll, contents, append } = await started(3);
  await append('a');
  await evictAll();
  await append('b');
  const [from] = (await partition()).replicas as [string];
  const to = from === 'n1' ? 'n2' : 'n1';
  await admin.moveReplica('t', 0, { from, to });
  await eventually(async () => (await partition()).replicas.join() === to, { what: 'the move' });
  await append('c');
  await evictAll();
  expect(await contents()).toEqual(['0a', '1b', '2c']);
});
