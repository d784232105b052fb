/** Server-sent events: what a stream says, where it continues, and what it costs while nobody takes it. */
import { type IncomingMessage, request } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { encodeRecordBatch, formatCursor, LogError, parseCursor, streamHashOf } from '../../src/protocol/index.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { append, call, expectProblem, listener, openUsual } from './support/test-http.ts';
import { openListener } from './support/test-listener.ts';
import { handWorld, until } from './support/world.ts';

beforeEach(openUsual);
afterEach(closeAll);

/** The event id after these offsets of the partitions from 0 on. */
const idAt = (...offsets: number[]): string => offsets.map((offset, at) => `${at}.${offset}.3.0000000a-1`).join('~');

interface Event {
  readonly type: string;
  readonly id: string | undefined;
  // biome-ignore lint/suspicious/noExplicitAny: events contain JSON of several shapes.
  readonly data: any;
}

interface Stream {
  readonly response: IncomingMessage;
  /** What came so far. */
  text: string;
  isOver: boolean;
  events(): Event[];
  close(): void;
}

const EVENTS = { accept: 'text/event-stream' };

function open(path: string, headers: Record<string, string> = {}, port = listener.port): Promise<Stream> {
  return new Promise((resolve, reject) => {
    const asked = request({ host: '127.0.0.1', port, path, headers: { ...EVENTS, ...headers }, agent: false });
    asked.on('error', reject);
    asked.on('response', (response) => {
      const stream: Stream = {
        response,
        text: '',
        isOver: false,
        events: () => eventsOf(stream.text),
        close: () => asked.destroy(),
      };
      closeLater(async () => stream.close());
      response.on('error', () => undefined);
      response.on('end', () => {
        stream.isOver = true;
      });
      resolve(stream);
    });
    asked.end();
  });
}

async function listen(path: string, headers: Record<string, string> = {}): Promise<Stream> {
  const stream = await open(path, headers);
  stream.response.on('data', (chunk: Buffer) => {
    stream.text += chunk.toString('utf8');
  });
  return stream;
}

function eventsOf(text: string): Event[] {
  return text
    .split('\n\n')
    .slice(0, -1)
    .map((block) => new Map(block.split('\n').map((line) => /^(\w*): ?(.*)$/.exec(line)?.slice(1) as [string, string])))
    .filter((fields) => fields.has('data'))
    .map((fields) => ({
      type: fields.get('event') ?? 'message',
      id: fields.get('id'),
      data: JSON.parse(fields.get('data') as string),
    }));
}

const values = (stream: Stream): string[] => stream.events().map(({ data }) => data.value);

test('records are delivered as they are appended, each with its offset and resume position', async () => {
  await append([{ key: 'k', value: 'one\ntwo', headers: { h: 'x' }, timestamp: 7 }]);
  const stream = await listen('/v1/topics/orders/records');
  expect(stream.response.headers).toMatchObject({
    'content-type': 'text/event-stream',
    'cache-control': 'no-store, no-transform',
    'content-encoding': 'identity',
  });
  await until('the first', () => stream.events().length === 1);
  await append([{ value: 'three' }, { valueBase64: '/w==' }]);
  await until('all', () => stream.events().length === 3);
  expect(stream.events()).toMatchObject([
    { type: 'message', id: idAt(1), data: { partition: 0, offset: 0, key: 'k', value: 'one\ntwo', timestamp: 7 } },
    { type: 'message', id: idAt(2), data: { partition: 0, offset: 1, key: null, value: 'three', headers: {} } },
    { type: 'message', id: idAt(3), data: { partition: 0, offset: 2, valueBase64: '/w==' } },
  ]);
  expect(stream.text.startsWith(`id: ${idAt(0)}\nretry: 1000\n\n`)).toBe(true);
  stream.close();
  await until('the reader to be closed', () => listener.broker.openReaders === 0);
});

test('a stream starts at the requested position, and resumes after the last event seen', async () => {
  await append(['a', 'b', 'c', 'd'].map((value) => ({ value })));
  const begun = await listen('/v1/topics/orders/records?offset=1');
  await until('three', () => begun.events().length === 3);
  const [{ id }] = begun.events() as [Event];
  // A browser asks for the same address again: the event counts.
  const resumed = await listen('/v1/topics/orders/records?offset=1', { 'last-event-id': id as string });
  await until('two', () => resumed.events().length === 2);
  expect(values(resumed)).toEqual(['c', 'd']);
  const latest = await listen('/v1/topics/orders/records?offset=latest');
  await append([{ value: 'e' }]);
  await until('one', () => latest.events().length === 1);
  expect(values(latest)).toEqual(['e']);
});

test('all partitions come in one stream, or the one that is named; an event has the offsets of all', async () => {
  listener.broker.addTopic('wide', 3);
  // The partitions of the fake broker are one log.
  await call('POST', '/v1/topics/wide/records', { body: 'x' });
  const all = await listen('/v1/topics/wide/records');
  await until('three', () => all.events().length === 3);
  expect(new Set(all.events().map(({ data }) => data.partition))).toEqual(new Set([0, 1, 2]));
  expect(all.events().at(-1)?.id).toBe(idAt(1, 1, 1));
  const resumed = await listen('/v1/topics/wide/records', { 'last-event-id': idAt(1, 0, 1) });
  await until('one', () => resumed.events().length === 1);
  expect(resumed.events()).toMatchObject([{ id: idAt(1, 1, 1), data: { partition: 1 } }]);
  const one = await listen('/v1/topics/wide/records?partition=2&offset=0');
  await until('one', () => one.events().length === 1);
  expect(one.events()).toMatchObject([{ id: '2.1.3.0000000a-1', data: { partition: 2 } }]);
});

test('a stream of all partitions ends when one is added, and continues with all of them', async () => {
  const world = handWorld();
  const own = await openListener(world.env);
  closeLater(() => own.close());
  own.broker.addTopic('orders');
  const first = await open('/v1/topics/orders/records', {}, own.port);
  first.response.resume();
  own.broker.topics.set('orders', { ...own.broker.find({ name: 'orders' }, 0), partitions: 2 });
  world.time.advance(15_000);
  await until('the end', () => first.isOver);
  await own.broker.append({
    topic: { name: 'orders' },
    partition: 0,
    batch: encodeRecordBatch([{ value: Buffer.from('a') }], { nowMs: 1, crc32c: () => 0 }),
    producer: undefined,
    redirect: false,
  });
  const second = await open('/v1/topics/orders/records?offset=latest', { 'last-event-id': idAt(1) }, own.port);
  second.response.on('data', (chunk: Buffer) => {
    second.text += chunk.toString('utf8');
  });
  // The partitions of the fake broker are one log.
  await until('the record of the new partition', () => second.events().length === 1);
  expect(second.events()).toMatchObject([{ id: idAt(1, 1), data: { partition: 1, value: 'a' } }]);
});

describe('a stream is refused', () => {
  test.each([
    ['for a topic that is not there', 'nosuch', {}, 404, 'TOPIC_NOT_FOUND'],
    ['for a partition that is not there', 'orders?partition=7', {}, 404, 'PARTITION_NOT_FOUND'],
    ['with a parameter that only a read has', 'orders?waitMs=5', {}, 400, 'INVALID'],
    ['at one offset of several partitions', 'wide?offset=5', {}, 400, 'INVALID'],
    ['in more partitions than a browser can name', 'huge', {}, 400, 'INVALID'],
    ['with an event id that is an offset', 'orders', { 'last-event-id': '1' }, 400, 'INVALID'],
    ['with an event id that is none', 'orders', { 'last-event-id': 'x' }, 400, 'INVALID'],
    ['below what is stored', 'orders?offset=0', {}, 410, 'TRIMMED'],
  ])('%s', async (_, where, headers, status, code) => {
    listener.broker.addTopic('wide', 2);
    listener.broker.addTopic('huge', 65);
    await append([{ value: 'a' }, { value: 'b' }]);
    await listener.broker.trim({ topic: 'orders', partition: 0, before: 1 });
    const path = `/v1/topics/${where.replace(/(\?.*)?$/, '/records$1')}`;
    expectProblem(await call('GET', path, { headers: { ...EVENTS, ...headers } }), status, code);
    expect(listener.broker.openReaders).toBe(0);
  });
});

test('a HEAD follows nothing', async () => {
  expect((await call('HEAD', '/v1/topics/orders/records', { headers: EVENTS })).status).toBe(200);
  await until('the reader is closed', () => listener.broker.openReaders === 0);
});

test('a failure that passes is an event, so that a browser connects again', async () => {
  listener.broker.failure = new LogError('NO_LEADER');
  const stream = await listen('/v1/topics/orders/records');
  await until('the end', () => stream.isOver);
  expect(stream.response.statusCode).toBe(200);
  expect(stream.events()).toMatchObject([{ type: 'problem', data: { code: 'NO_LEADER', retriable: true } }]);
  listener.broker.failure = new LogError('OVERLOADED', undefined, { details: { retryAfterMs: 5_000 } });
  expect((await call('GET', '/v1/topics/orders/records', { headers: EVENTS })).text).toMatch(/^retry: 5000\n/);
});

test.each(['/v1/topics/orders/records', '/v1/topics/orders/streams/a', '/v1/stream/a?offset=-1&live=sse'])(
  'so is one in front of %s, which other clients get as a status',
  async (path) => {
    // The node is starting.
    listener.health.broker = undefined;
    const stream = await listen(path);
    await until('the end', () => stream.isOver);
    expect(stream.response.statusCode).toBe(200);
    expect(stream.events()).toMatchObject([{ type: 'problem', data: { code: 'NO_LEADER', retriable: true } }]);
    expectProblem(await call('GET', path), 503, 'NO_LEADER');
  },
);

test('an undecodable batch becomes an event, and later records are delivered', async () => {
  await append([{ value: 'a' }]);
  const batch = encodeRecordBatch([{ value: Buffer.from('b') }], { nowMs: 1, crc32c: () => 0 });
  // Compressed, it says.
  batch[22] = 1;
  await listener.broker.append({
    topic: { name: 'orders' },
    partition: 0,
    batch,
    producer: undefined,
    redirect: false,
  });
  await append([{ value: 'c' }]);
  const stream = await listen('/v1/topics/orders/records');
  await until('three', () => stream.events().length === 3);
  expect(stream.events()).toMatchObject([
    { data: { value: 'a' } },
    { type: 'problem', data: { code: 'INVALID', offset: 1 } },
    { id: idAt(3), data: { value: 'c' } },
  ]);
});

test('many small records of one batch come in parts, whole and in order', { tags: 'slow' }, async () => {
  const count = 3_000;
  await append(Array.from({ length: count }, (_, at) => ({ key: 's', value: `${at}` })));
  const expected = Array.from({ length: count }, (_, at) => `${at}`);
  for (const path of ['records', 'records?offset=1', 'streams/s']) {
    const stream = await listen(`/v1/topics/orders/${path}`);
    const first = path.endsWith('1') ? 1 : 0;
    await until('all', () => stream.text.includes(`"value":"${count - 1}"`) && stream.text.endsWith('\n\n'));
    expect(values(stream)).toEqual(expected.slice(first));
  }
});

test('a client that does not read costs one buffer, and gets everything once it reads', { tags: 'slow' }, async () => {
  const value = 'x'.repeat(1_000_000);
  const count = 40;
  for (let at = 0; at < count; at++) await append([{ value: `${at}${value}` }]);
  const stream = await open('/v1/topics/orders/records');
  await until('the node to stop reading', () => isSteady(() => listener.broker.reads));
  expect(listener.broker.reads).toBeLessThan(count / 2);
  stream.response.on('data', (chunk: Buffer) => {
    stream.text += chunk.toString('utf8');
  });
  await until('all', () => stream.text.length > count * value.length && stream.text.endsWith('\n\n'), 20_000);
  expect(stream.events().map(({ data }) => data.offset)).toEqual(Array.from({ length: count }, (_, at) => at));
});

/** Whether a number has stayed the same for 300 ms. */
let steady = { value: Number.NaN, sinceMs: 0 };
function isSteady(read: () => number): boolean {
  const value = read();
  if (value !== steady.value) steady = { value, sinceMs: performance.now() };
  return value > 0 && performance.now() - steady.sinceMs > 300;
}

test('an idle stream gets keepalive comments, and ends if its replica is isolated or its node drains', async () => {
  const world = handWorld();
  const own = await openListener(world.env);
  closeLater(() => own.close());
  own.broker.addTopic('orders');
  const path = '/v1/topics/orders/records';
  const streams = [await open(path, {}, own.port), await open(path, {}, own.port)] as const;
  for (const stream of streams) {
    stream.response.on('data', (chunk: Buffer) => {
      stream.text += chunk.toString('utf8');
    });
  }
  await until('both to begin', () => streams.every(({ text }) => text !== ''));
  world.time.advance(15_000);
  await until('a comment', () => streams.every(({ text }) => text.endsWith('\n\n:\n\n')));
  own.http.endWaiting();
  await until('the end', () => streams.every(({ isOver }) => isOver));
  expect(streams.flatMap((stream) => stream.events())).toEqual([]);
  const cutOff = await open(path, {}, own.port);
  cutOff.response.on('data', (chunk: Buffer) => {
    cutOff.text += chunk.toString('utf8');
  });
  own.broker.isStranded = true;
  world.time.advance(15_000);
  await until('the end of it', () => cutOff.isOver);
  expect(cutOff.events()).toMatchObject([{ type: 'problem', data: { code: 'NO_LEADER' } }]);
});

test("the position of an idle stream's client advances, so that retention does not overtake it", async () => {
  const world = handWorld();
  const own = await openListener(world.env);
  closeLater(() => own.close());
  const topic = own.broker.addTopic('orders');
  const stream = await open('/v1/topics/orders/streams/s', {}, own.port);
  stream.response.on('data', (chunk: Buffer) => {
    stream.text += chunk.toString('utf8');
  });
  await until('it to begin', () => stream.text !== '');
  [topic.tail, own.broker.restsAt] = [10, 10];
  world.time.advance(15_000);
  // No event, but EventSource sends it as Last-Event-ID when it connects again.
  const id = formatCursor([[0, { ...parseCursor(idAt(10)).get(0)!, streamHash: streamHashOf('s') }]]);
  await until('an id', () => stream.text.endsWith(`\n\nid: ${id}\n\n`));
  own.broker.isStranded = true;
  world.time.advance(15_000);
  await until('the end', () => stream.isOver);
  expect(stream.events()).toMatchObject([{ type: 'problem', data: { code: 'NO_LEADER' } }]);
});

describe('with idle=true', () => {
  test.each(['records', 'streams/s'])('%s has an event with an id at once, and another every 5 s', async (path) => {
    const stream = await listen(`/v1/topics/orders/${path}?idle=true&from=latest`);
    await sleep(4_900);
    expect(stream.events()).toEqual([{ type: 'idle', id: expect.any(String), data: {} }]);
    await sleep(5_200);
    expect(stream.events().map(({ type }) => type)).toEqual(['idle', 'idle', 'idle']);
  });

  test.each(['records', 'streams/s'])('%s reports a permanent failure as an event', async (path) => {
    const stream = await listen(`/v1/topics/missing/${path}?idle=true`);
    await until('the end', () => stream.isOver);
    expect(stream.response.statusCode).toBe(200);
    expect(stream.events()).toMatchObject([{ type: 'problem', data: { code: 'TOPIC_NOT_FOUND', retriable: false } }]);
  });

  test.each(['yes', '', 'true&idle=true'])('the value "%s" is refused', async (value) => {
    expect((await open(`/v1/topics/orders/records?idle=${value}`)).response.statusCode).toBe(400);
  });
});

test('events from a replica that is cut off end within 5 s', async () => {
  const stream = await listen('/v1/topics/orders/records');
  listener.broker.isStranded = true;
  await sleep(5_100);
  expect(stream.events()).toMatchObject([{ type: 'problem', data: { code: 'NO_LEADER' } }]);
});
