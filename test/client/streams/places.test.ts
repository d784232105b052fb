/** A keyed record must be in its stream's partition, or readers would not find it. */
import { afterEach, expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { crc32cPortable, encodeRecordBatch, partitionOfKey } from '../../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';

let broker: TestBroker;
afterEach(() => broker.stop());

const PARTITIONS = 4;
const partitionOf = (key: string): number => partitionOfKey(Buffer.from(key), PARTITIONS);

async function valuesOf(stream: string): Promise<string[]> {
  const values: string[] = [];
  const records = broker.client().topic('chats', utf8).stream(stream).read({ follow: false });
  for await (const { value } of records) values.push(value);
  return values;
}

test('a record in the wrong partition is refused, and those beside it are not', async () => {
  broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'chats', partitions: PARTITIONS, streams: true });
  const producer = client.topic('chats', utf8).producer({ lingerMs: 20 });
  const names = Array.from({ length: 32 }, (_, at) => `chat-${at}`);
  const sent = await Promise.allSettled(names.map((key) => producer.send({ key, value: 'hello', partition: 1 })));
  for (const [at, name] of names.entries()) {
    const isRight = partitionOf(name) === 1;
    expect(sent[at]!.status).toBe(isRight ? 'fulfilled' : 'rejected');
    if (!isRight) expect(sent[at]).toMatchObject({ reason: { code: 'INVALID', outcome: 'none' } });
  }
  const wrong = names.find((name) => partitionOf(name) === 3)!;
  await expect(client.topic('chats', utf8).append({ key: wrong, value: 'a', partition: 0 })).rejects.toMatchObject({
    message: expect.stringContaining('partition 3'),
    details: { partition: 3 },
  });
  // Without a key, or with one that names no stream, a record may lie anywhere.
  await client.topic('chats', utf8).append({ value: 'a', partition: 0 });
  await client.topic('chats', utf8).append({ key: 'x'.repeat(600), value: 'a', partition: 0 });
});

test('a topic gets streams only when they will have all of its records', { tags: 'slow' }, async () => {
  broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'chats' });
  const topic = client.topic('chats', utf8);
  const names = Array.from({ length: 20 }, (_, at) => `chat-${at}`);
  for (const key of names) await topic.append({ key, value: 'old' });
  await client.admin.setPartitions('chats', PARTITIONS);
  const refusal = await client.admin.enableStreams('chats').catch((error) => error);
  expect(refusal).toMatchObject({ code: 'INVALID', details: { topic: 'chats', partition: 0 } });
  // Still an ordinary topic, which takes everything once the check is forgotten.
  await client.admin.trim('chats', refusal.details.offset, 0);
  for (const key of names) await topic.append({ key, value: 'new' });
  await client.admin.enableStreams('chats');
  for (const name of names) expect((await valuesOf(name)).at(-1)).toBe('new');
});

test('batches of a backup keep their partition, and what is in no stream is not listed', async () => {
  broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'chats', partitions: PARTITIONS, streams: true });
  const wrong = (partitionOf('chat') + 1) % PARTITIONS;
  const appender = await client.topic('chats').batchAppender(wrong);
  const record = { key: Buffer.from('chat'), value: Buffer.from('old') };
  const batch = encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable });
  expect(await appender.append(batch, 1)).toBe(0);
  expect((await client.topic('chats', utf8).read({ partition: wrong })).records).toHaveLength(1);
  for await (const { stream } of client.admin.listStreams('chats')) expect(stream).toBe('none');
});
