/** Values of wrong types, which JavaScript allows: the error names them, and nothing wrong is stored. */
import { describe, expect, test } from 'vitest';
import { settingsOf } from '../../src/client/connection/options.ts';
import { serverUrls } from '../../src/client/connection/server-url.ts';
import { wireStartAt } from '../../src/client/connection/start-at.ts';
import { json, utf8 } from '../../src/client/records/codec.ts';
import { fill, scene } from './support/setup.ts';

describe('a record', () => {
  test.each([
    { headers: { attempt: 5 }, says: 'The value of header "attempt" is text or a Uint8Array, not a number.' },
    { headers: { trace: undefined }, says: 'The value of header "trace" is text or a Uint8Array, not undefined.' },
    { headers: { tags: ['a', 'b'] }, says: 'The value of header "tags" is text or a Uint8Array, not a list.' },
    { headers: [['a', 'b']], says: 'The key of a header is text, not undefined.' },
    { headers: new Map([['a', 'b']]), says: 'The headers of a record are an object or a list of { key, value }.' },
    { headers: 'a=b', says: 'The headers of a record are an object or a list of { key, value }.' },
  ])('with headers $headers is refused, also while the topic is not known yet', async ({ headers, says }) => {
    const { world, client, partition } = await scene();
    const topic = client.topic('orders', utf8);
    const record = { value: 'a', headers } as never;
    const refusal = expect.objectContaining({ code: 'INVALID', outcome: 'none', message: says });
    await expect(world.run(topic.producer().send(record))).rejects.toEqual(refusal);
    await expect(world.run(topic.append(record))).rejects.toEqual(refusal);
    expect(partition.values()).toEqual([]);
  });

  test('accepts text as header value in a list, as in an object', async () => {
    const { world, client } = await scene();
    const topic = client.topic('orders', utf8);
    const headers = [
      { key: 'trace', value: '7f' },
      { key: 'trace', value: Uint8Array.of(1) },
    ];
    await world.run(topic.producer().send({ value: 'a', headers }));
    const { records } = await world.run(topic.read());
    expect(records[0]?.headers).toEqual([
      { key: 'trace', value: new TextEncoder().encode('7f') },
      { key: 'trace', value: Uint8Array.of(1) },
    ]);
  });

  test.each([
    { record: undefined, says: 'A record is an object such as { value }, not undefined.' },
    { record: 'hello', says: 'A record is an object such as { value }, not text.' },
    { record: {}, says: /could not encode a record: it takes text, not undefined/ },
    {
      record: { value: 'a', ky: 'k' },
      says: 'A record has no field "ky"; there are value, key, headers, timestamp, partition, isNull.',
    },
    { record: { value: 'a', afterMs: 1 }, says: /no field "afterMs".* delay a record with topic.appendLater/ },
    { record: { value: 'a', timestamp: '5' }, says: /from 0 to 2\^53 - 1, not "5"/ },
  ])('given as $record is refused in words that help', async ({ record, says }) => {
    const { world, client, partition } = await scene();
    const topic = client.topic('orders', utf8);
    const refusal = expect.objectContaining({ code: 'INVALID', outcome: 'none' });
    for (const { append } of [topic, { append: (given: never) => topic.producer().send(given) }]) {
      const error = await world.run(append.call(topic, record as never).catch((thrown: unknown) => thrown));
      expect(error).toEqual(refusal);
      expect((error as Error).message).toEqual(typeof says === 'string' ? says : expect.stringMatching(says));
    }
    expect(partition.values()).toEqual([]);
  });

  test.each([
    {
      record: { value: 'hello' },
      says: 'The codec (application/octet-stream) did not return a Uint8Array for the value, but text.',
    },
    {
      record: { key: 'me', value: Uint8Array.of(1) },
      says: 'The codec (application/octet-stream) did not return a Uint8Array for the key, but text.',
    },
  ])('with text is refused by a topic without a codec, which names it: $says', async ({ record, says }) => {
    const { world, client } = await scene();
    const append = world.run(client.topic('orders').append(record as never));
    await expect(append).rejects.toEqual(expect.objectContaining({ code: 'INVALID', outcome: 'none', message: says }));
  });

  const half = '\u{1f44d}'.slice(0, 1);

  test.each([
    { part: 'value', record: { value: `ok ${half}` }, says: 'the text has half of a character at index 3' },
    { part: 'key', record: { value: '', key: half }, says: 'the text has half of a character at index 0' },
    {
      part: 'header',
      record: { value: '', headers: { h: half } },
      says: 'The value of header "h" has half of a character at index 0',
    },
  ])('with half an emoji in its $part is refused: it would be stored as another text', async ({ record, says }) => {
    const { world, client, partition } = await scene();
    const refusal = expect.objectContaining({ code: 'INVALID', message: expect.stringContaining(says) });
    await expect(world.run(client.topic('orders', utf8).append(record))).rejects.toEqual(refusal);
    expect(partition.values()).toEqual([]);
  });

  test('with half an emoji is stored as JSON, which can escape it', () => {
    const codec = json<string>();
    expect(codec.decodeValue(codec.encodeValue(half), {} as never)).toBe(half);
  });

  test('that was read can be appended as it is', async () => {
    const { world, client, partition } = await scene();
    const topic = client.topic('orders', utf8);
    await world.run(topic.append({ value: 'a', key: 'k', headers: { h: 'x' } }));
    const [record] = (await world.run(topic.read())).records;
    await world.run(topic.append(record!));
    await world.run(topic.producer().send(record!));
    expect(partition.values()).toEqual(['a', 'a', 'a']);
  });

  test('that has a byte order mark is read by the JSON codec', () => {
    expect(json().decodeValue(new TextEncoder().encode('\ufeff[1]\r\n'), {} as never)).toEqual([1]);
  });

  test('that is not JSON is named without its content by the JSON codec', () => {
    const value = new TextEncoder().encode('secret');
    expect(() => json().decodeValue(value, {} as never)).toThrow(/^the value is not JSON in UTF-8\.$/);
  });

  test('with a key that is not text is refused by the JSON codec', () => {
    expect(() => json().encodeKey?.({ id: 7 } as never)).toThrow('it takes text, not an object (Object).');
  });
});

test.each([
  { start: { offset: '5' }, says: 'An offset is an integer from 0 to 2^53 - 1, not "5".' },
  { start: { offset: 5n }, says: 'An offset is an integer from 0 to 2^53 - 1, not 5n.' },
  { start: { timestamp: '2026-01-01' }, says: 'A timestamp is an integer from 0 to 2^53 - 1, not "2026-01-01".' },
  {
    start: { offset: 5, partition: 2 },
    says: "A start is 'earliest', 'latest', { offset }, { timestamp } or { last }.",
  },
])('a start that only looks right is refused as what it is: $says', ({ start, says }) => {
  expect(() => wireStartAt(start as never)).toThrow(expect.objectContaining({ code: 'INVALID', message: says }));
});

describe('an option that does not exist', () => {
  test.each([
    {
      call: 'subscribe',
      options: { fromm: 'latest' },
      says: 'subscribe() has no option "fromm"; there are from, to, ',
    },
    { call: 'subscribe', options: 'latest', says: 'subscribe() takes its options as an object, not "latest".' },
    { call: 'producer', options: { linger: 5 }, says: 'producer() has no option "linger"; there are id, epoch, ' },
    { call: 'read', options: { offset: 5 }, says: 'read() has no option "offset"; there are partition, from, ' },
    { call: 'readBatches', options: { maxRecords: 5 }, says: 'readBatches() has no option "maxRecords"; ' },
  ] as const)('is refused: $says', async ({ call, options, says }) => {
    const { world, client } = await scene();
    const asked = (async (): Promise<unknown> => client.topic('orders')[call](options as never))();
    const refusal = expect.objectContaining({ code: 'INVALID', message: expect.stringContaining(says) });
    await expect(world.run(asked)).rejects.toEqual(refusal);
  });

  test('is refused by calls that take one or two', async () => {
    const { world, client } = await scene();
    const topics = client.admin.listTopics({ prefx: 'a' } as never)[Symbol.asyncIterator]();
    await expect(world.run(topics.next())).rejects.toThrow(
      'listTopics() has no option "prefx"; there are prefix, signal.',
    );
    expect(() => client.events({ sgnal: 1 } as never)).toThrow('events() has no option "sgnal"; there are signal.');
    const deleted = client.admin.deleteTopic('orders', { sgnal: 1 } as never);
    await expect(world.run(deleted)).rejects.toThrow('deleteTopic() has no option "sgnal"');
    await world.run(client.admin.describeTopic('orders'));
  });

  test('is answered with the options of the admin method, not the fields of its request', async () => {
    const { world, client } = await scene();
    const { admin } = client;
    const typo = { typo: 1 } as never;
    const calls: readonly (readonly [string, () => Promise<unknown>, string])[] = [
      ['ensureQueue', () => admin.ensureQueue(typo), 'name, steps, topic, from,'],
      ['setQueue', () => admin.setQueue('orders', 'ship', typo), 'holdMs,'],
      ['setGroup', () => admin.setGroup('mails', typo), 'expiresAfterMs.'],
      ['setUser', () => admin.setUser(typo), 'name, version, append,'],
      ['importUser', () => admin.importUser(typo), 'name, version, append,'],
      ['setIssuer', () => admin.setIssuer(typo), 'name, version, iss,'],
      ['trim', () => admin.trim('orders', 0, 0, typo), 'mirrorEpoch, topicId, signal.'],
      ['setMirror', () => admin.setMirror('orders', typo, typo), 'again, timelines, topicId, signal.'],
      ['promoteTopic', () => admin.promoteTopic('orders', typo), 'forgetSource, topicId, signal.'],
      ['createToken', () => admin.createToken('ann', typo), 'expiresInMs, signal.'],
      ['listUsers', () => admin.listUsers(typo)[Symbol.asyncIterator]().next(), 'uses, signal.'],
      ['snapshot', () => admin.snapshot('orders', 0, typo), 'signal.'],
      ['decidePrepared', () => admin.decidePrepared('checkout', 'id', 'commit', typo), 'signal.'],
    ];
    for (const [method, call, options] of calls) {
      await expect(world.run(call())).rejects.toThrow(`${method}() has no option "typo"; there are ${options}`);
    }
  });

  test.each([{ partition: 3 }, { retention: { maxAge: 5 } }, { retention: 5 }, { compaction: { ttl: 5 } }])(
    'of a topic is refused before anything is made: %j',
    async (options) => {
      const { world, client } = await scene();
      const made = client.admin.ensureTopic({ name: 'other', ...options } as never);
      await expect(world.run(made)).rejects.toEqual(expect.objectContaining({ code: 'INVALID' }));
      await expect(world.run(client.admin.describeTopic('other'))).rejects.toThrow('There is no such topic.');
    },
  );

  test.each([{ maxAge: 5 }, undefined, null, 5, { maxAgeMs: 0 }, { maxAgeMs: -1 }, { maxAgeMs: '7d' }])(
    'of a retention is refused by the client itself: %j',
    async (retention) => {
      const { world, client } = await scene();
      const set = client.admin.setRetention('orders', retention as never);
      await expect(world.run(set)).rejects.toEqual(expect.objectContaining({ code: 'INVALID', outcome: 'none' }));
    },
  );

  test.each([{ token: 'x' }, { auth: 'x' }, { auth: { token: 'x', user: 'y' } }, { reconnect: { maxDelay: 5 } }, null])(
    'of connect() is refused: %j',
    (options) => {
      expect(() => settingsOf(options as never)).toThrow(expect.objectContaining({ code: 'INVALID' }));
    },
  );
});

test('a producer id with half an emoji is refused: two of them would be one producer', async () => {
  const { client } = await scene();
  const id = '\u{1f44d}'.slice(0, 1);
  const refusal = expect.objectContaining({ code: 'INVALID', message: expect.stringContaining('half of a character') });
  expect(() => client.topic('orders').producer({ id, epoch: 1 })).toThrow(refusal);
});

test.each([undefined, { brokers: ['a:1'] }, 5])('servers given as %j are refused with a helpful message', (servers) => {
  expect(() => serverUrls(servers as never)).toThrow(/^The address of a server is text or a URL, not /);
});

test('a controller in place of its signal is refused, and the client still closes', async () => {
  const { client } = await scene();
  const signal = new AbortController() as never;
  expect(() => client.topic('orders').subscribe({ signal })).toThrow('signal is an AbortSignal');
  await client.close();
  expect(client.state).toBe('closed');
});

describe('partitions of a subscription', () => {
  test.each([[[]], [0]])('given as %j are refused, because the iteration would never end', async (partitions) => {
    const { client } = await scene();
    expect(() => client.topic('orders').subscribe({ partitions: partitions as never })).toThrow(
      'partitions is a list with at least one partition.',
    );
  });

  test('that it does not read are refused by seek(), before and after the start', async () => {
    const { world, client, topic } = await scene({ partitions: 2 });
    fill(topic.partitions[1]!, [['a']]);
    const subscription = client.topic('orders', utf8).subscribe({ partitions: [1] });
    const refusal = expect.objectContaining({
      code: 'PARTITION_NOT_FOUND',
      details: { topic: 'orders', partition: 0 },
    });
    subscription.seek({ offset: 0 }, 0);
    const records = subscription[Symbol.asyncIterator]();
    await expect(world.run(records.next())).rejects.toEqual(refusal);
    subscription.seek('earliest', 1);
    expect((await world.run(records.next())).value).toMatchObject({ value: 'a' });
    expect(() => subscription.seek({ offset: 0 }, 0)).toThrow(refusal);
    await subscription.close();
  });
});
