/** A compacted topic refuses an empty value that does not say whether it deletes its key. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import {
  type Client,
  type Codec,
  connect,
  type NewRecord,
  type Topic,
  tombstone,
  utf8,
} from '../../src/client/index.ts';
import { type Broker, createBroker } from '../../src/index.ts';
import { hasReleased, Released } from '../support/released.ts';

/** As in Protocol Buffers, the default value has no bytes. */
const counts: Codec<number, string> = {
  contentType: 'application/x-protobuf',
  encodeKey: utf8.encodeValue,
  encodeValue: (count) => Uint8Array.from(count === 0 ? [] : [count]),
  decodeValue: (bytes) => bytes[0] ?? 0,
};

type Way = (topic: Topic<number, string>, record: NewRecord<number, string>, client: Client) => Promise<unknown>;

const WAYS: Readonly<Record<string, Way>> = {
  append: (topic, record) => topic.append(record),
  appendBatch: (topic, record) => topic.appendBatch([record]),
  appendLater: (topic, record) => topic.appendLater(record, { afterMs: 1_000 }),
  enqueue: (topic, record) => topic.enqueue(record),
  producer: (topic, record) => topic.producer().send(record),
  outbox: async (topic, { key, value }, client) => {
    await using outbox = client.outbox('shop', { check: () => 'rollback' });
    await outbox.prepare({ topic, key, value });
  },
  exactlyOnce: async (topic, { key, value }, client) => {
    const { offset: tail } = await client.topic('plain').tail();
    const subscription = client.topic('input').subscribe({ group: topic.name });
    const events = client.events();
    const running = subscription.run(
      ({ attempt, append }) => {
        if (attempt === 1) append({ topic, key, value });
      },
      { exactlyOnce: true },
    );
    await Promise.all([running, subscription.caughtUp().then(() => subscription.drain())]);
    if ((await client.topic('plain').tail()).offset > tail) return;
    for await (const event of events) if (event.kind === 'batch-failed') throw event.error;
  },
  schedule: async (topic, { key, value }, client) => {
    await (await client.schedule('count', { everyMs: 60_000 }, { topic, key, value })).stop();
  },
  storeSchedule: (topic, { key, value }, { admin }) =>
    admin.storeSchedule('stored', { everyMs: 60_000 }, { topic, key, value }),
};

const SOLD_OUT = { key: 'book', value: 0 };
const UNMARKED = 'an empty value without isNull';

describe('over a socket', () => {
  let broker: Broker;
  let client: Client;

  beforeAll(async () => {
    const log = { level: 'silent' } as const;
    broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', log });
    await broker.ready();
    client = await connect(broker.url!);
    for (const name of ['stock', 'posted', 'marked']) await client.admin.createTopic({ name, compaction: {} });
    for (const name of ['plain', 'input']) await client.admin.createTopic({ name });
    await client.topic('input', utf8).append({ value: 'order' });
  });
  afterAll(async () => {
    await client.close();
    await broker.stop();
  });

  async function post(path: string, body: object): Promise<string> {
    const url = `http://${new URL(broker.url!).host}/v1/${path}`;
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) });
    const text = await response.text();
    return response.ok ? 'ok' : text;
  }

  test.each(Object.entries(WAYS))('%s refuses a message without bytes only for a compacted topic', async (_, way) => {
    await expect(way(client.topic('stock', counts), SOLD_OUT, client)).rejects.toThrow(UNMARKED);
    await way(client.topic('plain', counts), SOLD_OUT, client);
    expect((await client.topic('stock').tail()).offset).toBe(0);
  });

  test('a new compacted topic keeps a marked empty value, and a tombstone suits any codec', async () => {
    const marked = client.topic('marked', counts);
    await marked.appendBatch([{ ...SOLD_OUT, isNull: false }, tombstone('book')]);
    expect((await marked.read()).records.map(({ isNull }) => isNull)).toEqual([false, true]);
  });

  test('a stored schedule deletes a key with null, and refuses a mark that it cannot keep', async () => {
    const { admin } = client;
    await admin.createTopic({ name: 'offers', compaction: {} });
    const offers = client.topic('offers', counts);
    const hourly = { everyMs: 3_600_000 };
    const kept = admin.storeSchedule('expire', hourly, { topic: offers, ...SOLD_OUT, isNull: false });
    await expect(kept).rejects.toThrow('only as true');
    const uncompacted = admin.storeSchedule('expire', hourly, { topic: 'plain', ...tombstone('book') });
    await expect(uncompacted).rejects.toThrow('only as true');
    await admin.storeSchedule('expire', hourly, { topic: offers, ...tombstone('book') });
    await client.runSchedule('expire');
    await using subscription = offers.subscribe();
    expect((await subscription[Symbol.asyncIterator]().next()).value).toMatchObject({ isNull: true });
  });

  test('the node refuses an unmarked value, and null with bytes', async () => {
    const record = { key: 'book', value: '' };
    const { admin } = client;
    const outcomeOf = (call: Promise<unknown>): Promise<string> => call.then(() => 'ok', String);
    const outcomes = [
      await post('topics/posted/records', { records: [record] }),
      await post('topics/posted/records?deliverAfterMs=1', { records: [record] }),
      await post('topics/posted/jobs', { records: [record] }),
      await outcomeOf(admin.run('prepare', { outbox: 'other', records: [{ topic: 'posted', ...record }] })),
      await outcomeOf(admin.run('storeSchedule', { schedule: 'other', topic: 'posted', everyMs: 60_000, record })),
    ];
    expect(outcomes).toEqual(outcomes.map(() => expect.stringContaining(UNMARKED)));
    const contradiction = { records: [{ key: 'book', value: '1', isNull: true }] };
    expect(await post('topics/posted/records', contradiction)).toContain('must be empty');
  });
});

test.runIf(hasReleased)('unmarked values that 0.11.0 has accepted still delete their keys', async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'logdrive-unmarked-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  async function onNode<T>(create: typeof createBroker, work: (client: Client) => Promise<T>): Promise<T> {
    await using broker = await create({ dataDir, listen: false, log: { level: 'silent' } });
    await broker.ready();
    return await work(broker.client());
  }

  const released = await (await Released.build('0.11.0')).module('logdrive');
  const { id } = await onNode(released.createBroker, async ({ admin }) => {
    await admin.createTopic({ name: 'stock', compaction: {} });
    const record = { key: 'scheduled', value: '' };
    await admin.run('storeSchedule', { schedule: 'expire', topic: 'stock', cron: '0 0 29 2 *', record });
    return await admin.run('prepare', { outbox: 'shop', records: [{ topic: 'stock', key: 'prepared', value: '' }] });
  });
  const deleted = await onNode(createBroker, async (client) => {
    await client.runSchedule('expire');
    await client.admin.run('decide', { outbox: 'shop', id, verdict: 'commit' });
    const marks = new Map<unknown, boolean | undefined>();
    for await (const { key, isNull } of client.topic('stock', utf8).subscribe()) {
      if (marks.set(key, isNull).size === 2) break;
    }
    return Object.fromEntries(marks);
  });
  expect(deleted).toEqual({ scheduled: true, prepared: true });
});
