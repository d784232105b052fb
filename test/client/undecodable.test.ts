/** Subscriptions that skip or park the records that their codec cannot decode. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  type ClientEvent,
  json,
  LogError,
  type OnUndecodable,
  type StandardSchema,
  type Subscription,
  utf8,
} from '../../src/client/index.ts';
import { ClientTopic } from '../../src/client/topic/topic.ts';
import { TimeSlicer } from '../../src/client/waiting/time-slicer.ts';
import { crc32cPortable, encodeRecordBatch } from '../../src/protocol/index.ts';
import { eventually } from '../support/eventually.ts';
import { connect, shareBroker } from './support/shared-broker.ts';

shareBroker();

let topics = 0;

async function scene(batches: readonly (readonly string[])[] = [['{', '1', '['], ['x'], ['2', '3']]) {
  topics += 1;
  const [name, parkIn] = [`orders-${topics}`, `parked-${topics}`];
  const client = connect();
  for (const topic of [name, parkIn]) await client.admin.createTopic({ name: topic });
  for (const values of batches) {
    await client.topic(name, utf8).appendBatch(values.map((value) => ({ key: 'k', value, headers: { own: 'kept' } })));
  }
  const events: ClientEvent[] = [];
  void (async () => {
    for await (const event of client.events()) if (event.kind === 'undecodable') events.push(event);
  })();
  const parked = async () => (await client.topic(parkIn, utf8).read({ level: 'linearizable' })).records;
  const saved = async () => (await client.admin.describeGroup(name)).partitions[0]?.next;
  return { client, name, parkIn, events, parked, saved, topic: client.topic(name, json<number>()) };
}

const LOOPS = {
  async *records(subscription: Subscription<number, string>): AsyncGenerator<number> {
    for await (const { value } of subscription) yield value;
  },
  async *batches(subscription: Subscription<number, string>): AsyncGenerator<number> {
    for await (const { records } of subscription.batches()) yield* records.map(({ value }) => value);
  },
};

async function listOf(values: AsyncIterable<number>): Promise<number[]> {
  const list: number[] = [];
  for await (const value of values) list.push(value);
  return list;
}

test('the log line of a skipped record continues with its cause', async () => {
  const { name } = await scene([['{']]);
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  await listOf(LOOPS.records(connect().topic(name, json<number>()).subscribe({ to: 'tail', onUndecodable: 'skip' })));
  expect(write.mock.calls.join()).toContain(' at 0: the value is not JSON');
});

test('the error says if the key of a record cannot be decoded', async () => {
  const { client, topic, name } = await scene([['{']]);
  await client.topic(name).append({ key: Uint8Array.of(0, 0, 0, 200), value: Buffer.from('1') });
  await expect(topic.read({ from: { offset: 0 }, level: 'linearizable' })).rejects.toThrow(/ at 0\.$/);
  await expect(topic.read({ from: { offset: 1 }, level: 'linearizable' })).rejects.toThrow(
    'at 1. Its key could not be decoded.',
  );
});

describe.each(Object.entries(LOOPS))('a loop over %s', (_, valuesOf) => {
  test('fails by default', async () => {
    const { topic, name } = await scene();
    const failure = { code: 'INVALID', details: { offset: 0 } };
    await expect(listOf(valuesOf(topic.subscribe({ group: name })))).rejects.toMatchObject(failure);
  });

  test('skips such records, and reports each', async () => {
    const { topic, name, events } = await scene();
    expect(await listOf(valuesOf(topic.subscribe({ to: 'tail', onUndecodable: 'skip' })))).toEqual([1, 2, 3]);
    const event = { topic: name, partition: 0, parkedIn: undefined, error: { code: 'INVALID' } };
    expect(events).toMatchObject([0, 2, 3].map((offset) => ({ ...event, offset })));
  });

  test('skips what an asynchronous schema refuses', async () => {
    const { client, name } = await scene([['1', '2', '3', '4']]);
    const validate = async (value: unknown) => (value === 3 ? { value } : { issues: [{ message: 'not 3' }] });
    const schema = { '~standard': { version: 1, vendor: 'test', validate } } as StandardSchema<number>;
    const subscription = client.topic(name, json(schema)).subscribe({ to: 'tail', onUndecodable: 'skip' });
    expect(await listOf(valuesOf(subscription))).toEqual([3]);
  });

  test('parks them in order, and its group moves past the last one', async () => {
    const { topic, name, parkIn, parked, saved } = await scene([['{', '1', '['], ['x']]);
    const subscription = topic.subscribe({ group: name, onUndecodable: { parkIn } });
    const values = listOf(valuesOf(subscription));
    await subscription.caughtUp();
    await subscription.drain();
    expect([await values, await saved()]).toEqual([[1], 4]);
    const copies = await parked();
    expect(copies.map(({ key, value }) => `${key}=${value}`)).toEqual(['k={', 'k=[', 'k=x']);
    expect(copies[1]!.headers.map(({ key, value }) => [key, Buffer.from(value).toString()])).toEqual([
      ['own', 'kept'],
      ['logdrive-parked', JSON.stringify({ topic: name, partition: 0, offset: 2, group: name })],
    ]);
  });

  test('saves no position past a record until its copy is acknowledged', async () => {
    const { topic, name, parkIn, parked, saved } = await scene([['1'], ['{'], ['2']]);
    const outage = vi.spyOn(ClientTopic.prototype, 'append').mockRejectedValue(new LogError('CONNECTION'));
    onTestFinished(() => outage.mockRestore());
    const subscription = topic.subscribe({ group: name, onUndecodable: { parkIn } });
    const values = listOf(valuesOf(subscription));
    await sleep(5_000);
    expect([await saved(), await parked()]).toEqual([1, []]);
    outage.mockRestore();
    await eventually(async () => (await saved()) === 3, { what: 'the last position', timeoutMs: 30_000 });
    await subscription.drain();
    expect([await values, (await parked()).length]).toEqual([[1, 2], 1]);
  });

  test.each(['before', 'after'])('a consumer that dies %s the copy is stored loses nothing', async (when) => {
    const { client, topic, name, parkIn, parked, saved } = await scene([['1', '{', '2']]);
    const options = { group: name, sessionMs: 3_000, saveMs: 100, onUndecodable: { parkIn } };
    const append = vi.spyOn(ClientTopic.prototype, 'append').mockImplementationOnce(async () => {
      if (when === 'after') await client.topic(parkIn, utf8).appendBatch([{ value: '{' }]);
      await sleep(1_000);
      await dying.close();
      return await new Promise<never>(() => undefined);
    });
    onTestFinished(() => append.mockRestore());
    const dying = connect();
    void listOf(valuesOf(dying.topic(name, json<number>()).subscribe(options)));
    await eventually(() => dying.state === 'closed', { what: 'the crash' });
    const successor = topic.subscribe(options);
    const values = listOf(valuesOf(successor));
    await eventually(async () => (await saved()) === 3, { what: 'the last position', timeoutMs: 30_000 });
    await successor.drain();
    expect([(await values).at(-1), (await parked()).length]).toEqual([2, when === 'after' ? 2 : 1]);
  });

  test('fails at the record if it cannot be parked', async () => {
    const { topic, name, saved } = await scene([['1'], ['{'], ['2']]);
    const subscription = topic.subscribe({ group: name, onUndecodable: { parkIn: 'missing' } });
    const failure = { code: 'TOPIC_NOT_FOUND', details: { topic: name, offset: 1 } };
    await expect(listOf(valuesOf(subscription))).rejects.toMatchObject(failure);
    await subscription.drain();
    expect(await saved()).toBe(1);
  });
});

test('concurrent calls of next() get the remaining records in order', async () => {
  const { topic } = await scene([['1', '{', '[', '2', '{', '3']]);
  const records = topic.subscribe({ onUndecodable: 'skip' })[Symbol.asyncIterator]();
  const results = await Promise.all([records.next(), records.next(), records.next()]);
  expect(results.map(({ value }) => value.value)).toEqual([1, 2, 3]);
});

test.each([0, 1, 2, 3, 4, 5])('concurrent calls stay in order if the time slice ends at check %i', async (checks) => {
  const { topic } = await scene([['1', '{', '2', '{', '3', '4']]);
  const subscription = topic.subscribe({ onUndecodable: 'skip' });
  let checked = 0;
  using _ = vi.spyOn(TimeSlicer.prototype, 'next').mockImplementation(function (this: TimeSlicer) {
    this.steps = 4;
    return checked++ === checks ? sleep(1) : undefined;
  });
  const records = subscription[Symbol.asyncIterator]();
  const first = await records.next();
  const results = await Promise.all([first, records.next(), records.next(), records.next()]);
  expect(results.map(({ value }) => value.value)).toEqual([1, 2, 3, 4]);
});

test('concurrent calls of next() get the remaining batches in order', async () => {
  const { topic, parkIn } = await scene([['{'], ['1'], ['['], ['2'], ['3']]);
  const batches = topic.subscribe({ onUndecodable: { parkIn } }).batches()[Symbol.asyncIterator]();
  const results = await Promise.all([batches.next(), batches.next(), batches.next()]);
  expect(results.map(({ value }) => value.records[0].value)).toEqual([1, 2, 3]);
});

test('a record at the size limit is parked without its origin', async () => {
  const { client, topic, name, parkIn, parked } = await scene([]);
  await client.topic(name, utf8).append({ value: '{'.repeat(1024 * 1024 - 20) });
  expect(await listOf(LOOPS.records(topic.subscribe({ to: 'tail', onUndecodable: { parkIn } })))).toEqual([]);
  expect((await parked()).map(({ value, headers }) => [value.length, headers])).toEqual([[1024 * 1024 - 20, []]]);
});

const LARGE = Buffer.alloc(1024 * 1024 + 1, '{');
const SMALL = Buffer.from('{');

test.each([
  ['value', { key: SMALL, value: LARGE }, '{'],
  ['key', { key: LARGE, value: SMALL }, undefined],
])('a record whose %s exceeds the limit of an append is parked as a reference', async (_, record, key) => {
  const { client, topic, name, parkIn, parked, events } = await scene([]);
  const appender = await topic.batchAppender(0);
  await appender.append(encodeRecordBatch([record], { nowMs: 0, crc32c: crc32cPortable, isStored: true }), 1);
  await client.topic(name, utf8).append({ value: '1' });
  expect(await listOf(LOOPS.records(topic.subscribe({ to: 'tail', onUndecodable: { parkIn } })))).toEqual([1]);
  const place = { topic: name, partition: 0, offset: 0 };
  const [copy, ...others] = await parked();
  expect([copy!.key, JSON.parse(copy!.value), others]).toEqual([key ?? `${name}/0/0`, place, []]);
  expect(copy!.headers.map(({ key, value }) => [key, JSON.parse(Buffer.from(value).toString())])).toEqual([
    ['logdrive-parked', { ...place, missing: 'too large' }],
  ]);
  expect(events).toMatchObject([{ ...place, parkedIn: parkIn, isReference: true }]);
});

test.each([null, 'park', {}, { parkIn: 'orders' }, { parkIn: 'a b' }, { parkIn: 'x', to: 1 }])(
  'subscribe() refuses %j',
  (given) => {
    const [topic, onUndecodable] = [connect().topic('orders'), given as OnUndecodable];
    const invalid = expect.objectContaining({ code: 'INVALID' });
    expect(() => topic.subscribe({ onUndecodable })).toThrow(invalid);
    expect(() => topic.subscribe({ group: 'billing', onUndecodable })).toThrow(invalid);
  },
);
