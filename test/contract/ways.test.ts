/**
 * Every way to append and to read has the same limits, conditions, idempotency, permissions, metrics and traces. The
 * cases share one node, and run one after the other.
 */
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { type Client, type LogError, utf8 } from '../../src/client/index.ts';
import { createBroker } from '../../src/index.ts';
import { MARKER_HEADER, OPERATIONS } from '../../src/protocol/index.ts';
import { MESSAGES } from '../../src/protocol/messages.ts';
import { Routes, type RoutesWorld } from '../../src/server/http/routes.ts';
import { type TestCertificates, testCertificates } from '../support/certificates.ts';
import { eventually } from '../support/eventually.ts';
import { inTrace, removeOpenTelemetry } from '../support/open-telemetry.ts';
import {
  APPEND_WAYS,
  type Append,
  type AppendWay,
  type Caller,
  ensureDurable,
  PLAIN,
  QUEUE,
  READ_WAYS,
  STREAMS,
} from './ways.ts';

const RECORD_BYTES_MAX = 2_048;
const BATCH_BYTES_MAX = 4_096;
const TRACE = { traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`, tracestate: 'shop=1' };

/** Routes and messages that are no way in ways.ts, and why. */
const OTHERS: Readonly<Record<string, string>> = {
  'PUT /v1/stream/*': 'creates the streams of the cases; its body takes the path of a POST',
  'DELETE /v1/stream/*': 'carries no records',
  'GET /v1/ws': 'refuses requests that are no upgrade',
  'POST /v1/outboxes/:outbox/records': 'appends only after a commit; the tests of the outbox compare it with append()',
  'PUT /v1/outboxes/:outbox/records/:id': 'carries no records',
  'POST /v1/outboxes/:outbox/checks': 'carries no records',
  'GET /v1/topics/:topic/streams': 'carries no records',
  'GET /v1/topics/:topic/streams/:stream/fold': 'returns the pages of a fold, which test/contract/records covers',
  'GET /v1/topics/:topic/streams/:stream/info': 'carries no records',
  'GET /v1/topics/:topic/streams/:stream/last': 'carries no records',
  'POST /v1/topics/:topic/streams/:stream/close': 'carries no records',
  'GET /v1/topics/:topic/later': 'shows records that are not in the topic yet',
  'DELETE /v1/topics/:topic/later/:id': 'carries no records',
  'GET /v1/topics/:topic/cursor': 'carries no records',
  'GET /v1/topics/:topic/admission/:partition': 'carries no records',
  'GET /v1/topics/:topic/parcels/:partition': 'exports state for backups and mirrors, whose tests cover it',
  hello: 'carries no records',
  credit: 'carries no records',
  unsubscribe: 'carries no records',
};

test('every route and message that can carry records is listed', () => {
  const administrative = Object.values(OPERATIONS)
    .filter(({ permission }) => !['append', 'read', 'prepare'].includes(permission))
    .map(({ http }): string => http);
  const routes = new Routes({} as RoutesWorld).table.map(({ method, url }) => `${method} ${url}`);
  const messages = Object.entries(MESSAGES).flatMap(([kind, { frame }]) => (frame.sender === 'client' ? [kind] : []));
  const listed = new Set([...[...APPEND_WAYS, ...READ_WAYS].map(({ route }) => route), ...Object.keys(OTHERS)]);
  expect(new Set([...routes.filter((route) => !administrative.includes(route)), ...messages])).toEqual(listed);
});

describe('the ways', { tags: 'slow' }, () => {
  let certificates: TestCertificates;
  let broker: Awaited<ReturnType<typeof createBroker>>;
  let owner: Client;
  let callers: Record<'member' | 'reader' | 'writer' | 'stranger' | 'nobody', Caller>;
  let keys = 0;

  beforeAll(async () => {
    certificates = await testCertificates({ n1: '127.0.0.1' });
    broker = await createBroker({
      storage: 'memory',
      listen: '127.0.0.1:0',
      tls: { dir: certificates.dirOf('n1') },
      limits: { recordBytesMax: RECORD_BYTES_MAX, batchBytesMax: BATCH_BYTES_MAX },
      log: { level: 'silent' },
    });
    await broker.ready();
    owner = broker.client();
    await owner.admin.createTopic({ name: PLAIN, partitions: 1 });
    await owner.admin.createTopic({ name: STREAMS, partitions: 1, streams: true });
    const nobody = { url: broker.url!, ca: certificates.ca, token: undefined };
    const user = async (name: string, permissions: object): Promise<Caller> => {
      await owner.admin.setUser({ name, ...permissions });
      return { ...nobody, token: (await owner.admin.createToken(name)).token };
    };
    const both = [PLAIN, STREAMS];
    callers = {
      nobody,
      member: await user('member', { append: both, read: both, work: both }),
      reader: await user('reader', { read: both }),
      writer: await user('writer', { append: both }),
      stranger: await user('stranger', { read: ['other'] }),
    };
  });
  afterEach(removeOpenTelemetry);
  afterAll(async () => {
    await broker.stop();
    await certificates[Symbol.asyncDispose]();
  });

  const codeOf = (call: Promise<unknown>): Promise<string> =>
    call.then(
      () => 'ok',
      (error: LogError) => error.code ?? String(error),
    );
  /** A JSON number of this many bytes. */
  const digits = (bytes: number): string => '7'.repeat(bytes);

  /** By how much these series grow during a call. */
  async function growthOf(series: readonly string[], call: () => Promise<unknown>): Promise<number[]> {
    const scrape = async (): Promise<number[]> => {
      const lines = (await broker.metrics()).split('\n');
      // A histogram has no series before its first observation.
      return series.map((name) =>
        Number(
          lines.find((line) => line.startsWith(`logdrive_${name} `))?.split(' ')[1] ??
            (name.includes('_count') ? 0 : Number.NaN),
        ),
      );
    };
    const before = await scrape();
    await call();
    return (await scrape()).map((value, at) => value - before[at]!);
  }

  /** A new key, and what is appended to the topic from now on. */
  async function begin(way: AppendWay) {
    const key = `k${String(keys++).padStart(4, '0')}`;
    if (way.isDurable) await ensureDurable(callers.member, key);
    const topic = owner.topic(way.topic, utf8);
    const from = (await topic.tail()).offset;
    const append = (values: readonly string[], more: Partial<Append> = {}, caller = callers.member): Promise<string> =>
      codeOf(way.append(caller, { key, values, ...more }));
    const read = async () =>
      (await topic.read({ from: { offset: from } })).records.filter(
        ({ headers }) => !headers.some((header) => header.key === MARKER_HEADER),
      );
    return {
      key,
      append,
      traced: (values: readonly string[]) => {
        const headers = { ...TRACE, baggage: 'user=ann' };
        return inTrace(headers, () => append(values, { headers }));
      },
      /** The stored records, once the one with this value is the last. */
      until: async (last: string) => {
        await eventually(async () => (await read()).at(-1)?.value === last, { what: 'the last record' });
        return (await read()).map(({ value, headers }) => ({
          value,
          headers: Object.fromEntries(headers.map((header) => [header.key, Buffer.from(header.value).toString()])),
        }));
      },
    };
  }

  describe.each(APPEND_WAYS)('$name', (way) => {
    test('stores the trace without its baggage', async () => {
      const { traced, until } = await begin(way);
      expect(await traced(['1'])).toBe('ok');
      expect(await until('1')).toEqual([{ value: '1', headers: TRACE }]);
    });

    test('accepts a record up to the limit, with or without a trace, and none beyond', async () => {
      const { key, append, traced, until } = await begin(way);
      const largest = digits(RECORD_BYTES_MAX - (way.isKeyless ? 0 : key.length));
      expect(await append([`${largest}7`])).toBe('TOO_LARGE');
      expect(await traced([largest])).toBe('ok');
      expect(await until(largest)).toEqual([{ value: largest, headers: {} }]);
    });

    if (way.isBatch) {
      test('accepts a batch up to the limit, with or without a trace, and none beyond', async () => {
        const { append, traced, until } = await begin(way);
        const values = (count: number): string[] => Array.from({ length: count }, () => digits(990));
        expect(await append(values(5))).toBe('TOO_LARGE');
        expect(await traced(values(4))).toBe('ok');
        expect(await until(digits(990))).toHaveLength(4);
      });
    }

    if (way.conditions) {
      test('appends nothing under a false condition', async () => {
        const { key, append, until } = await begin(way);
        const version = async (): Promise<string> => {
          if (way.conditions === 'refused') return '0';
          return way.isDurable
            ? await ensureDurable(callers.member, key)
            : (await owner.topic(STREAMS).stream(key).info()).etag;
        };
        await append(['1']);
        await until('1');
        const ifVersion = await version();
        expect(await append(['2'], way.conditions === 'compared' ? { ifVersion } : {})).toBe('ok');
        expect(await append(['3'], { ifVersion })).toBe('VERSION_CONFLICT');
        expect((await until('2')).map(({ value }) => value)).toEqual(['1', '2']);
      });
    }

    if (way.hasProducers) {
      test('stores a repeated append once, and fences an older epoch', async () => {
        const { key: id, append, until } = await begin(way);
        const send = (value: string, epoch: number): Promise<string> => append([value], { producer: { id, epoch } });
        expect(await send('1', 1)).toBe('ok');
        await until('1');
        expect(await growthOf(['duplicates_total'], async () => expect(await send('1', 1)).toBe('ok'))).toEqual([1]);
        expect([await send('2', 2), await send('3', 1)]).toEqual(['ok', 'PRODUCER_FENCED']);
        expect((await until('2')).map(({ value }) => value)).toEqual(['1', '2']);
      });
    }

    test('needs the permission to append, and no other', async () => {
      const { append, until } = await begin(way);
      const { nobody, stranger, reader, writer } = callers;
      const codes = [];
      for (const caller of [nobody, stranger, reader]) codes.push(await append(['1'], {}, caller));
      expect(codes).toEqual(['UNAUTHENTICATED', 'TOPIC_NOT_FOUND', 'FORBIDDEN']);
      expect(await append(['2'], {}, writer)).toBe('ok');
      expect(await until('2')).toHaveLength(1);
    });

    test('counts appends and failures', async () => {
      const { append, until } = await begin(way);
      const face = `face="${way.face}"`;
      const series = [
        `append_records_total{${face}}`,
        `append_seconds_count{${face}}`,
        `append_errors_total{${face},code="FORBIDDEN"}`,
        `append_bytes_total{${face}}`,
      ];
      const [records, seconds, errors, bytes] = await growthOf(series, () => append([digits(100)]));
      expect([records, seconds, errors]).toEqual([1, 1, 0]);
      expect(bytes).toBeGreaterThan(100);
      expect(await growthOf(series, () => append(['1'], {}, callers.reader))).toEqual([0, 0, 1, 0]);
      await until(digits(100));
    });
  });

  describe.each(READ_WAYS)('$name', (way) => {
    /** Appends one record to read, and in a topic with streams those of another stream after it. */
    async function stored(): Promise<{ readonly key: string; readonly offset: number; readonly value: string }> {
      const [key, value] = [`k${keys++}`, `7${keys}${digits(100)}`];
      const topic = owner.topic(way.topic, utf8);
      if (way.topic === STREAMS) await ensureDurable(callers.member, key);
      if (way.route.endsWith('/take'))
        await owner.admin.ensureQueue({ topic: PLAIN, name: QUEUE, from: 'latest', holdMs: 3_600_000 });
      const { offset } = await topic.append({ key, value });
      if (way.topic === STREAMS) await topic.stream('neighbor').appendBatch(Array.from({ length: 10 }, () => '0'));
      return { key, offset: offset!, value };
    }

    test('returns the record to who may read it, and counts what it has read', async () => {
      const wanted = await stored();
      const { nobody, stranger, writer, member } = callers;
      const codes = [];
      for (const caller of [nobody, stranger, writer]) codes.push(await codeOf(way.read(caller, wanted)));
      expect(codes).toEqual(['UNAUTHENTICATED', 'TOPIC_NOT_FOUND', 'FORBIDDEN']);
      const series = [`read_bytes_total{face="${way.face}"}`, `topic_read_records_total{topic="${way.topic}"}`];
      const [bytes, records] = await growthOf(series, async () =>
        expect(await way.read(member, wanted)).toContain(wanted.value),
      );
      expect(bytes).toBeGreaterThan(100);
      // Only Durable Streams start after the marker that has created the stream.
      expect(records).toBe(way.topic === STREAMS && !way.name.includes('Durable') ? 2 : 1);
    });
  });
});
