/** A record that is refused does not take the other records of its producer's batch along. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Producer, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

/** Sends one record for each key at once, and returns `ok` or the error code of each. */
function outcomesOf(producer: Producer<string, string>, keys: readonly (string | undefined)[]): Promise<string[]> {
  const sent = keys.map((key) => producer.send({ key, value: 'v' }));
  return Promise.all(sent.map((ack) => ack.then(() => 'ok').catch(({ code }) => code)));
}

test('a record without a key fails alone on a compacted topic, and flush() reports it', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'prices', compaction: {} });
  const prices = client.topic('prices', utf8);
  const producer = prices.producer();
  expect(await outcomesOf(producer, ['a', undefined, 'b'])).toEqual(['ok', 'INVALID', 'ok']);
  await expect(producer.flush()).rejects.toMatchObject({ code: 'INVALID', outcome: 'none' });
  for (const key of ['c', undefined, 'd']) producer.enqueue({ key, value: 'v' });
  await expect(producer.flush()).rejects.toMatchObject({ code: 'INVALID', outcome: 'none' });
  expect((await prices.read()).records.map(({ key }) => key)).toEqual(['a', 'b', 'c', 'd']);

  // An atomic batch is checked by the node.
  const batch = prices.appendBatch(['e', undefined, 'f', undefined].map((key) => ({ key, value: 'v' })));
  await expect(batch).rejects.toMatchObject({ code: 'INVALID', details: { records: '1,3' } });
});

test('more records for a closed stream than one error can name fail alone', async () => {
  await using broker = await testBroker();
  const client = broker.client({ requestTimeoutMs: 1_000, reconnect: { minDelayMs: 400, maxDelayMs: 400 } });
  await client.admin.createTopic({ name: 'chats', streams: true });
  const chats = client.topic('chats', utf8);
  await chats.stream('closed').append('v');
  await chats.stream('closed').close();
  const keys = Array.from({ length: 3_000 }, (_, at) => (at % 1_000 === 999 ? 'open' : 'closed'));
  const outcomes = await outcomesOf(chats.producer(), keys);
  expect(outcomes).toEqual(keys.map((key) => (key === 'open' ? 'ok' : 'CLOSED_STREAM')));
});

test('a record for a forbidden stream fails alone, unless that could repeat the records of an earlier run', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'chats', streams: true });
  await admin.setUser({ name: 'root', admin: true });
  await admin.createToken('root');
  await admin.setUser({ name: 'ann', append: ['chats/ann-*'] });
  const { token } = await admin.createToken('ann');
  const chats = broker.client({ auth: { token } }).topic('chats', utf8);
  const keys = ['ann-1', 'bob-1', undefined, 'ann-2'];
  expect(await outcomesOf(chats.producer(), keys)).toEqual(['ok', 'FORBIDDEN', 'FORBIDDEN', 'ok']);
  expect(await outcomesOf(chats.producer({ id: 'import', epoch: 0 }), keys)).toEqual(keys.map(() => 'FORBIDDEN'));
});
