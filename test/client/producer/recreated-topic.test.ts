/** A producer whose topic is deleted, and created again, by default with fewer partitions. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { type ProducerOptions, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { outcomeOf, scene } from '../support/setup.ts';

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
    recreate: (partitions = 1) => admin.createTopic({ name: 'clicks', partitions }),
    send: (value: string) => outcomeOf(producer.send({ key: value, value })),
    stored: async (partition = 0) => (await clicks.read({ partition })).records.map(({ value }) => value),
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

test('with autoResume, its first burst reaches a topic with as many partitions, once and in order', async () => {
  const { producer, recreate, stored } = await setUp({ autoResume: true, maxBatchRecords: 2 });
  await recreate(3);
  const values = Array.from({ length: 60 }, (_, at) => `${at}`);
  for (const [at, value] of values.entries()) {
    producer.enqueue({ value, partition: at % 3 });
    if (at > 40) await sleep(5);
  }
  await producer.flush();
  for (const partition of [0, 1, 2])
    expect(await stored(partition)).toEqual(values.filter((_, at) => at % 3 === partition));
});

test('a batch that may be in the old topic is not sent to the new one', async () => {
  const { world, cluster, client } = await scene();
  const producer = client.topic('orders', utf8).producer({ autoResume: true });
  cluster.incoming = (session, { message }) => {
    if (message.kind !== 'append') return false;
    cluster.incoming = () => false;
    cluster.topics.delete('orders');
    cluster.createTopic('orders');
    session.nack(message.requestId, 'TIMEOUT', 'unknown');
    return true;
  };
  expect(await world.run(outcomeOf(producer.send({ value: 'a' })))).toBe('TOPIC_NOT_FOUND unknown');
  await world.run(producer.send({ value: 'b' }));
  expect(cluster.topics.get('orders')!.partitions[0]!.values()).toEqual(['b']);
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
