/** Outboxes and schedules apply the codec of a topic handle, as append() does. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { z } from 'zod';
import { type Client, json, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

const ORDER = z.object({ total: z.number().refine(async (total) => total > 0) });
const DAILY = { everyMs: 86_400_000 };

let broker: TestBroker;
let client: Client;
const orders = () => client.topic('orders', json(ORDER));

beforeEach(async () => {
  broker = await testBroker();
  client = broker.client();
  for (const name of ['orders', 'mails']) await client.admin.createTopic({ name, partitions: 1 });
});
afterEach(() => broker.stop());

async function recordsOf(topic: string): Promise<unknown[]> {
  await eventually(async () => (await client.topic(topic).tail()).offset > 0, { what: `a record in ${topic}` });
  return (await client.topic(topic, utf8).read()).records.map(({ key, value }) => [key, value]);
}

test('prepare() encodes each record with the codec of its topic', async () => {
  const outbox = client.outbox('shop', { check: () => 'rollback' });
  const prepared = await outbox.prepare([
    { topic: orders(), key: 'a', value: { total: 5 } },
    { topic: 'mails', value: 'Thanks' },
  ]);
  await prepared.commit();
  expect([await recordsOf('orders'), await recordsOf('mails')]).toEqual([
    [['a', '{"total":5}']],
    [[undefined, 'Thanks']],
  ]);
});

test('prepare() prepares nothing if a schema refuses one value', async () => {
  const outbox = client.outbox('shop', { check: () => 'rollback' });
  const mail = { topic: 'mails', value: 'Thanks' };
  const refusal = { code: 'INVALID', message: expect.stringContaining('codec') };
  await expect(outbox.prepare([mail, { topic: orders(), value: { total: -1 } }])).rejects.toMatchObject(refusal);
  // @ts-expect-error The value has the wrong type.
  await expect(outbox.prepare([mail, { topic: orders(), value: 'text' }])).rejects.toMatchObject(refusal);
  // @ts-expect-error The key has the wrong type.
  await expect(outbox.prepare({ topic: orders(), key: 7, value: { total: 1 } })).rejects.toMatchObject(refusal);
  expect(await client.admin.listPrepared()).toEqual([]);
});

test('schedule() checks its record at once, and appends it with the codec', async () => {
  const refusal = { code: 'INVALID', message: expect.stringContaining('codec') };
  await expect(client.schedule('s', DAILY, { topic: orders(), value: { total: -1 } })).rejects.toMatchObject(refusal);
  // @ts-expect-error The value has the wrong type.
  await expect(client.schedule('s', DAILY, { topic: orders(), value: 'text' })).rejects.toMatchObject(refusal);
  await client.schedule('s', DAILY, { topic: orders(), key: 'a', value: { total: 5 } });
  await broker.advance(DAILY.everyMs);
  expect(await recordsOf('orders')).toEqual([['a', '{"total":5}']]);
});
