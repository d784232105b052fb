/** Reads and subscriptions that end at a time, through the client and over HTTP, against a real broker. */

// @module-tag slow
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Broker, type Client, createBroker, type Topic, utf8 } from '../../src/index.ts';
import { block } from '../support/virtual/block.ts';

let broker: Broker;
let client: Client;

beforeAll(async () => {
  broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0' });
  await broker.ready();
  client = broker.client();
});

afterAll(async () => {
  await client.close();
  await broker.stop();
});

/** Two records in each of two partitions, and as many a moment later. */
async function twoDays(name: string): Promise<{ topic: Topic<string, string>; noon: number }> {
  await client.admin.createTopic({ name, partitions: 2 });
  const topic = client.topic(name, utf8);
  const day = async (values: readonly string[]): Promise<void> => {
    for (const value of values) for (const partition of [0, 1]) await topic.append({ value, partition });
  };
  await day(['a', 'b']);
  await sleep(1);
  const noon = Date.now();
  await day(['c', 'd']);
  return { topic, noon };
}

async function valuesOf(records: AsyncIterable<{ readonly value: string }>): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of records) values.push(value);
  return values.sort();
}

const recordsUrl = (topic: string, query: string): string =>
  `${broker.url!.replace(/^ws(.*)\/v1\/ws$/, 'http$1')}/v1/topics/${topic}/records?${query}`;

describe('a time in the past', () => {
  test('ends a subscription before the first record appended then or later, from any start', async () => {
    const { topic, noon } = await twoDays('past');
    expect(await valuesOf(topic.subscribe({ to: { timestamp: noon } }))).toEqual(['a', 'a', 'b', 'b']);
    expect(await valuesOf(topic.subscribe({ to: { timestamp: new Date(noon) }, level: 'linearizable' }))).toHaveLength(
      4,
    );
    const { token } = await topic.append({ value: 'e', partition: 1 });
    const own = { partitions: [1], tokens: [token!], to: { timestamp: noon } };
    expect(await valuesOf(topic.subscribe(own))).toEqual(['a', 'b']);
    expect(await valuesOf(topic.subscribe({ from: { offset: 1 }, to: { timestamp: noon } }))).toEqual(['b', 'b']);
    expect(await valuesOf(topic.subscribe({ from: { offset: 3 }, to: { timestamp: noon } }))).toEqual([]);
    expect(await valuesOf(topic.subscribe({ from: 'latest', to: { timestamp: noon } }))).toEqual([]);
    expect(await valuesOf(topic.subscribe({ to: { timestamp: 0 } }))).toEqual([]);
    await sleep(1);
    expect(await valuesOf(topic.subscribe({ to: { timestamp: Date.now() } }))).toHaveLength(9);
  });

  test('ends a read, which then does not wait', async () => {
    const { topic, noon } = await twoDays('read');
    const to = { timestamp: noon };
    const { records, nextOffset } = await topic.read({ partition: 0, to });
    expect([records.map(({ value }) => value), nextOffset]).toEqual([['a', 'b'], 2]);
    const startedMs = performance.now();
    expect(await topic.read({ partition: 0, from: { offset: 2 }, to, waitMs: 20_000 })).toMatchObject({
      records: [],
      nextOffset: 2,
    });
    expect(await topic.read({ partition: 0, from: 'latest', to, waitMs: 20_000 })).toMatchObject({
      records: [],
      nextOffset: 4,
    });
    expect(performance.now() - startedMs).toBeLessThan(10);
    expect((await topic.read({ partition: 0, from: { offset: 1 }, to: { offset: 3 } })).records).toHaveLength(2);
  });

  test('also works in a trimmed topic', async () => {
    const { topic, noon } = await twoDays('trimmed');
    for (const partition of [0, 1]) await client.admin.trim('trimmed', 1, partition);
    expect(await valuesOf(topic.subscribe({ to: { timestamp: noon } }))).toEqual(['b', 'b']);
    for (const partition of [0, 1]) await client.admin.trim('trimmed', 3, partition);
    expect(await valuesOf(topic.subscribe({ to: { timestamp: noon } }))).toEqual([]);
  });

  test('ends a read over HTTP, as JSON, NDJSON and events', async () => {
    const { noon } = await twoDays('http');
    const page = await (await fetch(recordsUrl('http', `partition=0&until=${noon}&waitMs=20000`))).json();
    expect(page).toMatchObject({ records: [{ value: 'a' }, { value: 'b' }], nextOffset: 2, tail: 4 });
    const rest = await (await fetch(recordsUrl('http', `partition=0&until=${noon}&offset=2&waitMs=20000`))).json();
    expect(rest).toMatchObject({ records: [], nextOffset: 2 });
    const lines = await fetch(recordsUrl('http', `partition=0&until=${noon}`), {
      headers: { accept: 'application/x-ndjson' },
    });
    expect(lines.headers.get('logdrive-next-offset')).toBe('2');
    expect((await lines.text()).split('\n')).toHaveLength(3);
    const accept = 'text/event-stream';
    const events = await fetch(recordsUrl('http', `until=${noon}`), { headers: { accept } });
    const text = await events.text();
    expect(text.match(/"value":"."/g)?.sort()).toEqual(['a', 'a', 'b', 'b'].map((value) => `"value":"${value}"`));
    // An EventSource reconnects after the last event, and this status stops it.
    const last = text
      .match(/id: \S+/g)!
      .at(-1)!
      .slice(4);
    const again = await fetch(recordsUrl('http', `until=${noon}`), { headers: { accept, 'last-event-id': last } });
    expect([again.status, await again.text()]).toEqual([204, '']);
    const asEvent = await fetch(`${again.url}&idle=true`, { headers: { accept, 'last-event-id': last } });
    expect(await asEvent.text()).toBe('event: close\ndata:{}\n\n');
  });
});

describe('a time in the future', () => {
  const AHEAD_MS = 500;

  test('ends a subscription, also without new records', async () => {
    const { topic } = await twoDays('future');
    const timestamp = Date.now() + AHEAD_MS;
    const reading = valuesOf(topic.subscribe({ to: { timestamp } }));
    await topic.append({ value: 'e', partition: 0 });
    expect(await reading).toEqual(['a', 'a', 'b', 'b', 'c', 'c', 'd', 'd', 'e']);
    expect(Date.now()).toBeGreaterThanOrEqual(timestamp);
  });

  test('ends an event stream and a waiting read', async () => {
    await twoDays('stream');
    const until = Date.now() + AHEAD_MS;
    const waiting = fetch(recordsUrl('stream', `partition=0&until=${until}&offset=latest&waitMs=20000`));
    const events = await fetch(recordsUrl('stream', `until=${until}`), { headers: { accept: 'text/event-stream' } });
    await client.topic('stream', utf8).append({ value: 'e', partition: 1 });
    expect((await events.text()).match(/"value"/g)).toHaveLength(9);
    expect(await (await waiting).json()).toMatchObject({ records: [] });
    expect(Date.now()).toBeGreaterThanOrEqual(until);
  });

  /** Appends without a pause until after the end of a subscription and of an event stream. */
  async function expectEndInBusyTopic(name: string, meanwhile?: () => Promise<void>): Promise<void> {
    await client.admin.createTopic({ name });
    const topic = client.topic(name, utf8);
    await topic.append({ value: 'first' });
    const timestamp = Date.now() + 5;
    const headers = { accept: 'text/event-stream' };
    const streaming = fetch(recordsUrl(name, `until=${timestamp}`), { headers }).then((all) => all.text());
    const reading = valuesOf(topic.subscribe({ to: { timestamp } }));
    const disturbing = meanwhile?.();
    const acknowledged = ['first'];
    for (let count = 0; Date.now() < timestamp + 2; count++) {
      await topic.append({ value: `${count}` });
      if (Date.now() < timestamp) acknowledged.push(`${count}`);
    }
    await topic.append({ value: 'last' });
    await disturbing;
    const { records } = await topic.read();
    const before = records
      .filter(({ appendTime }) => appendTime! < timestamp)
      .map(({ value }) => value)
      .sort();
    expect(before).toEqual(expect.arrayContaining(acknowledged));
    expect(before.length).toBeLessThan(records.length);
    expect(await reading, name).toEqual(before);
    expect((await streaming).match(/(?<="value":")\w+/g)?.sort(), name).toEqual(before);
  }

  test('excludes records appended then or later, also in a busy topic', () => expectEndInBusyTopic('busy'));

  test('ends at the same record in whichever tick the process stalls past it', async () => {
    for (let ticks = 0; ticks < 40; ticks++) {
      await expectEndInBusyTopic(`stalled-${ticks}`, async () => {
        for (let tick = 0; tick < ticks; tick++) await setImmediate();
        block(3_000);
      });
    }
  });
});

test('an invalid end is refused, and the error names it', async () => {
  const topic = client.topic('none', utf8);
  for (const to of [{ timestamp: Number.NaN }, { timestamp: -1 }, { timestamp: '12:00' }]) {
    expect(() => topic.subscribe({ to: to as never })).toThrow(/timestamp/);
    await expect(topic.read({ to: to as never })).rejects.toMatchObject({ code: 'INVALID' });
  }
  for (const to of [{}, { time: 5 }, { offset: 1, timestamp: 1 }, { last: 3 }, 'head', null]) {
    expect(() => topic.subscribe({ to: to as never })).toThrow(/^to is /);
  }
  for (const until of ['', 'noon', '-1', '1.5']) {
    const answer = await fetch(recordsUrl('none', `until=${until}`));
    expect(await answer.json()).toMatchObject({ code: 'INVALID', detail: expect.stringContaining('until') });
  }
});
