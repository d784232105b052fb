/** The state that a partition derives from its log stays right across the offsets that a restore has given up. */
// @module-tag slow
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { type Client, utf8 } from '../../src/client/index.ts';
import { TailCache } from '../../src/partition/state/tail-cache.ts';
import { IndexFiles } from '../../src/partition/streams/index-files.ts';
import { StreamPages } from '../../src/partition/streams/stream-pages.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { listOf } from '../support/copies.ts';
import { skipOffsets } from '../support/wide-gap.ts';

let broker: TestBroker;
let client: Client;

beforeAll(async () => {
  broker = await testBroker();
  client = broker.client();
});
afterAll(() => broker.stop());

async function append(name: string, value: string): Promise<void> {
  await client.topic(name, utf8).append({ key: 'ann', value });
}

async function valuesOfAnn(name: string): Promise<readonly string[]> {
  const records = await listOf(client.topic(name, utf8).stream('ann').read({ follow: false }));
  return records.map(({ value }) => value);
}

test('a stream that continues after a gap does not get its deleted records back', async () => {
  await client.admin.createTopic({ name: 'chats', streams: true });
  await append('chats', 'deleted');
  await client.topic('chats').stream('ann').delete();
  await append('chats', 'before');
  await skipOffsets(client, 'chats');
  await append('chats', 'after');
  expect(await valuesOfAnn('chats')).toEqual(['before', 'after']);
});

test('a stream is gathered from disk and cached across a gap', async () => {
  await client.admin.createTopic({ name: 'carts', streams: true, partitions: 1 });
  const values: string[] = [];
  const store = vi.spyOn(StreamPages.prototype, 'set');
  const inTailCache = vi.spyOn(TailCache.prototype, 'indexOfOffset').mockReturnValue(undefined);
  onTestFinished(() => store.mockRestore());
  onTestFinished(() => inTailCache.mockRestore());
  for (const when of ['before', 'between', 'after']) {
    for (const value of [`${when} 1`, `${when} 2`]) {
      await append('carts', value);
      values.push(value);
    }
    await skipOffsets(client, 'carts');
    expect([await valuesOfAnn('carts'), await valuesOfAnn('carts')]).toEqual([values, values]);
  }
  expect(store.mock.calls.map(([, , page]) => page.appendTimes.length)).toEqual([2, 4, 6]);
});

test('a topic gets its streams although it skips a gap while its index is built', async () => {
  await client.admin.createTopic({ name: 'switched' });
  await append('switched', 'before');
  await skipOffsets(client, 'switched');
  const { open } = IndexFiles;
  const spy = vi.spyOn(IndexFiles, 'open').mockImplementationOnce(async (...args) => {
    await append('switched', 'after');
    return await open(...args);
  });
  onTestFinished(() => spy.mockRestore());
  await client.admin.enableStreams('switched');
  expect(await valuesOfAnn('switched')).toEqual(['before', 'after']);
});

test('a reader that passes a gap in a compacted topic has missed no deletion', async () => {
  await client.admin.createTopic({ name: 'prices', compaction: {} });
  await append('prices', 'read');
  await append('prices', 'before');
  await skipOffsets(client, 'prices');
  await append('prices', 'after');
  const options = { from: { offset: 1 }, to: 'tail', onMissedDeletions: 'error' } as const;
  const records = await listOf(client.topic('prices', utf8).subscribe(options));
  expect(records.map(({ value }) => value)).toEqual(['before', 'after']);
});
