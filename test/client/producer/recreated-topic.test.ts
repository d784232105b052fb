/** A producer whose topic is deleted, and created again with fewer partitions. */
import { expect, onTestFinished, test } from 'vitest';
import { type ProducerOptions, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { outcomeOf } from '../support/setup.ts';

async function setUp(options: ProducerOptions) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const { admin } = broker.client();
  await admin.createTopic({ name: 'clicks', partitions: 3 });
  const client = broker.client();
  const clicks = client.topic('clicks', utf8);
  const producer = clicks.producer(options);
  producer.enqueue({ value: 'old' });
  await producer.flush();
  await admin.deleteTopic('clicks');
  return {
    client,
    producer,
    recreate: () => admin.createTopic({ name: 'clicks' }),
    send: (value: string) => outcomeOf(producer.send({ key: value, value })),
    stored: async () => (await clicks.read()).records.map(({ value }) => value),
  };
}

test('it continues in the new topic after resume(), which its error names', async () => {
  const { producer, recreate, send, stored } = await setUp({});
  await recreate();
  expect(await send('a')).toBe('TOPIC_NOT_FOUND none');
  await expect(producer.send({ value: 'b' })).rejects.toThrow(/resume\(\).*autoResume/);
  producer.resume();
  expect(await Promise.all(['c', 'd', 'e'].map(send))).toEqual(['ok', 'ok', 'ok']);
  expect(await stored()).toEqual(['c', 'd', 'e']);
});

test('with autoResume, it fails only while the topic is missing', async () => {
  const { recreate, send, stored } = await setUp({ autoResume: true });
  for (const value of 'ab') expect(await send(value)).toBe('TOPIC_NOT_FOUND none');
  await recreate();
  expect(await Promise.all(['c', 'd'].map(send))).toEqual(['ok', 'ok']);
  expect(await stored()).toEqual(['c', 'd']);
});

test('records that linger for the old topic fail, and free their buffer', async () => {
  const { client, producer, recreate, send, stored } = await setUp({ autoResume: true, lingerMs: 60_000 });
  const lingering = send('a');
  await recreate();
  // This call refreshes the client's metadata.
  await client.topic('clicks', utf8).append({ value: 'b' });
  const next = send('c');
  await expect(producer.flush()).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  expect([await lingering, await next]).toEqual(['TOPIC_NOT_FOUND none', 'ok']);
  expect(await stored()).toEqual(['b', 'c']);
  expect(producer.bufferedBytes).toBe(0);
});

test('with an id, it stays with the deleted topic', async () => {
  const { producer, recreate, send } = await setUp({ id: 'loader', epoch: 1 });
  await recreate();
  expect(await send('a')).toBe('TOPIC_NOT_FOUND none');
  producer.resume();
  expect(await send('b')).toBe('TOPIC_NOT_FOUND none');
});
