/** run() with `exactlyOnce`, and the examples of its guide. test/client/model combines it with the other options. */
// @module-tag slow
import { deepStrictEqual } from 'node:assert';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';
import { NodePool } from '../../../src/client/connection/node-pool.ts';
import { Requests } from '../../../src/client/connection/requests.ts';
import {
  type ClientEvent,
  type ConnectOptions,
  type ExactlyOnceBatch,
  type ExactlyOnceHandler,
  type GroupSubscribeOptions,
  json,
  LogError,
  type RunOptions,
  utf8,
} from '../../../src/client/index.ts';
import { Publisher } from '../../../src/features/transactions/publisher.ts';
import { crc32cPortable, encodeRecordBatch } from '../../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { examplesOf, runExample } from '../support/document-examples.ts';

let broker: TestBroker;
afterEach(() => broker.stop());

type Handler = ExactlyOnceHandler<number, string>;
const MiB = 1024 * 1024;
const upTo = (length: number) => Array.from({ length }, (_, at) => at);
const copy: Handler = ({ records, append }) => {
  for (const { value } of records) append({ topic: 'invoices', value: `${value}` });
};

/** @param count The number of orders. Their values are their offsets. */
async function setUp(count: number, nodes: 1 | 3 = 1, connecting: ConnectOptions = {}) {
  broker = await testBroker({ nodes });
  const client = broker.client(connecting);
  for (const name of ['orders', 'invoices']) await client.admin.createTopic({ name });
  const orders = client.topic('orders', json<number>());
  await orders.appendBatch(upTo(count).map((value) => ({ value })));
  const events: ClientEvent[] = [];
  void (async () => {
    for await (const event of client.events()) events.push(event);
  })();
  const failures = () => events.flatMap((event) => (event.kind === 'batch-failed' ? [event.error] : []));
  /** The offsets and the attempt of each call of a handler. */
  const calls: string[] = [];
  function start(handler: Handler, options: RunOptions = {}, subscribing: Partial<GroupSubscribeOptions> = {}) {
    const subscription = orders.subscribe({ group: 'billing', ...subscribing });
    const noted: Handler = (batch) => {
      calls.push(`${batch.offset}-${batch.nextOffset} #${batch.attempt}`);
      return handler(batch);
    };
    const running = subscription.run(noted, { ...options, exactlyOnce: true });
    const finish = () => Promise.all([running, subscription.caughtUp().then(() => subscription.drain())]);
    return { subscription, running, finish };
  }
  async function valuesOf(topic = 'invoices') {
    const values: unknown[] = [];
    for await (const { value } of client.topic(topic, json()).subscribe({ to: 'tail' })) values.push(value);
    return values;
  }
  const saved = async () => (await client.admin.describeGroup('billing')).partitions[0]?.next;
  return { client, orders, events, failures, calls, start, valuesOf, saved };
}

type Send = () => Promise<unknown>;

/** Replaces the next commits, one for each step. A step can send its request at any time, or never. */
function interceptCommits(...steps: ((send: Send) => Promise<unknown>)[]): void {
  const { run } = Requests.prototype;
  const spy = vi.spyOn(Requests.prototype, 'run').mockImplementation(function (this: Requests, name, fields, options) {
    const step = name === 'commitBatch' ? steps.shift() : undefined;
    if (step === undefined) return run.call(this, name, fields, options);
    return step(() => run.call(this, name, fields, { ...options, signal: undefined })) as never;
  });
  onTestFinished(() => spy.mockRestore());
}

/** Makes the next commit fail as if its connection had broken. @returns a function that delivers it after all. */
function delayCommit(): Send {
  let delayed: Send;
  interceptCommits((send) => {
    delayed = send;
    return Promise.reject(new LogError('CONNECTION'));
  });
  return () => delayed();
}

function watchStderr(): () => string[] {
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  return () => write.mock.calls.map(([line]) => `${line}`);
}

describe('a commit', () => {
  const padded: Handler = ({ records, append }) => {
    for (const { value } of records) append({ topic: 'invoices', value: `${value}`.padEnd(10_000) });
  };
  const timeout = (details = {}) => Promise.reject(new LogError('TIMEOUT', 'Late.', { outcome: 'unknown', details }));

  test.each([
    { arrives: 'before its half', expected: ['0-8 #1', '0-4 #1', '8-16 #1'] },
    { arrives: 'after its half', expected: ['0-8 #1', '0-4 #1', '4-12 #1', '12-16 #1'] },
  ])(
    'that gets no answer is halved, and commits nothing twice if it arrives $arrives',
    async ({ arrives, expected }) => {
      const { start, valuesOf, calls } = await setUp(16);
      let delayed: Send;
      interceptCommits(
        (send) => {
          delayed = send;
          return timeout();
        },
        async (send) => {
          if (arrives === 'before its half') return await delayed().then(send);
          await send();
          await expect(delayed()).rejects.toMatchObject({ code: 'POSITION_MOVED' });
        },
      );
      await start(padded, { maxRecords: 8 }).finish();
      expect([await valuesOf(), calls]).toEqual([upTo(16), expected]);
    },
  );

  test('stays halved while it is slow, and is not halved when a node says that it is stalled', async () => {
    const { start, calls } = await setUp(16);
    const slowly = (send: Send) => sleep(4_000).then(send);
    interceptCommits(
      () => timeout(),
      slowly,
      () => timeout({ group: 'billing' }),
    );
    await start(padded, { maxRecords: 8 }).finish();
    expect(calls).toEqual(['0-8 #1', '0-4 #1', '4-8 #1', '8-16 #1']);
  });

  test('whose response is lost is neither repeated nor counted as an attempt', async () => {
    const { start, valuesOf, calls, events } = await setUp(4);
    interceptCommits((send) => send().then(() => Promise.reject(new LogError('CONNECTION'))));
    await start(copy, { maxRecords: 2 }).finish();
    expect([await valuesOf(), calls]).toEqual([upTo(4), ['0-2 #1', '2-4 #1']]);
    expect(events.filter(({ kind }) => kind === 'unsaved')).toHaveLength(1);
  });

  test.each([true, false])('that fails with reconnect: false is an attempt (it arrived: %s)', async (hasArrived) => {
    const { start, valuesOf, calls } = await setUp(4, 1, { reconnect: false });
    interceptCommits(async (send) => {
      if (hasArrived) await send();
      throw new LogError('TIMEOUT');
    });
    await start(copy, { maxRecords: 2 }).finish();
    expect([await valuesOf(), calls]).toEqual([upTo(4), ['0-2 #1', '0-2 #2', '2-4 #1']]);
  });

  test.each([
    { concurrency: 1, expected: 0 },
    { concurrency: 2, expected: 1 },
  ])('that stalls holds one of $concurrency slots', async ({ concurrency, expected }) => {
    const { client, valuesOf } = await setUp(1);
    await client.admin.createTopic({ name: 'wide', partitions: 2 });
    const wide = client.topic('wide', json<number>());
    for (const partition of [0, 1]) await wide.append({ value: partition, partition });
    interceptCommits((send) => sleep(10_000).then(send));
    const subscription = wide.subscribe({ group: 'billing' });
    void subscription.run(copy, { exactlyOnce: true, concurrency });
    await sleep(8_000);
    expect(await valuesOf()).toHaveLength(expected);
    await subscription.caughtUp();
    expect(await valuesOf()).toHaveLength(2);
  });

  test("that stalls lets a new group save where 'latest' was in its other partitions", async () => {
    const { client, valuesOf } = await setUp(1);
    await client.admin.createTopic({ name: 'wide', partitions: 2 });
    const wide = client.topic('wide', json<number>());
    const options = { group: 'billing', from: 'latest', instance: 'a' } as const;
    using stall = vi.spyOn(Publisher.prototype, 'publish').mockRejectedValue(new LogError('NO_LEADER'));
    const first = broker.client().topic('wide', json<number>()).subscribe(options);
    const ended = first.run(copy, { exactlyOnce: true }).catch((error) => error.code);
    await first.started();
    await wide.append({ value: 0, partition: 0 });
    await sleep(8_000);
    await wide.append({ value: 1, partition: 1 });
    const successor = wide.subscribe(options);
    void successor.run(copy, { exactlyOnce: true });
    expect(await ended).toBe('CONSUMER_FENCED');
    stall.mockRestore();
    await successor.caughtUp();
    expect((await valuesOf()).sort()).toEqual([0, 1]);
  });

  test('that covered more records than its retry keeps the rest from the handler', async () => {
    const { start, valuesOf, calls } = await setUp(5);
    interceptCommits((send) => send().then(() => Promise.reject(new LogError('TOO_LARGE'))));
    await start(copy, { maxRecords: 4 }).finish();
    expect([await valuesOf(), calls]).toEqual([upTo(5), ['0-4 #1', '0-2 #1', '4-5 #1']]);
  });

  test('that covered fewer records than its retry leaves the rest to the handler', async () => {
    const { start, valuesOf, calls } = await setUp(4);
    const { run } = Requests.prototype;
    const spy = vi.spyOn(Requests.prototype, 'run').mockImplementation(async function (this: Requests, name, ...rest) {
      if (name === 'commitBatch') {
        spy.mockRestore();
        const earlier = { ...rest[0], next: 1, outputs: undefined, records: [{ topic: 'invoices', value: '0' }] };
        await run.call(this, name, earlier as never);
      }
      return await run.call(this, name, ...rest);
    });
    await start(copy).finish();
    expect([await valuesOf(), calls]).toEqual([upTo(4), ['0-4 #1', '1-4 #1']]);
  });

  test('that arrives after a reset of its group is refused', async () => {
    const { client, start, valuesOf } = await setUp(2);
    const deliver = delayCommit();
    await start(copy).finish();
    await client.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 0 }]);
    await expect(deliver()).rejects.toMatchObject({ code: 'CONSUMER_FENCED' });
    await start(async (batch) => {
      await expect(deliver()).rejects.toMatchObject({ code: 'CONSUMER_FENCED' });
      copy(batch);
    }).finish();
    expect(await valuesOf()).toEqual([0, 1, 0, 1]);
  });

  test('of a consumer that was replaced appends nothing', async () => {
    const { start, valuesOf, calls, failures } = await setUp(3);
    interceptCommits((send) => sleep(5_000).then(send));
    const ended = start(copy, {}, { instance: 'a' }).running.catch((error) => error.code);
    await eventually(() => calls.length > 0, { what: 'the first batch' });
    const successor = broker.client().topic('orders', json<number>()).subscribe({ group: 'billing', instance: 'a' });
    void successor.run((batch) => sleep(10_000).then(() => copy(batch)), { exactlyOnce: true });
    expect([await ended, await valuesOf()]).toEqual(['CONSUMER_FENCED', []]);
    await successor.caughtUp();
    expect([await valuesOf(), failures()]).toEqual([upTo(3), []]);
  });

  test('survives the loss of each node of a test broker', async () => {
    const { start, valuesOf, failures } = await setUp(300, 3);
    const { finish } = start((batch) => sleep(20).then(() => copy(batch)), { maxRecords: 5 });
    for (const node of ['n1', 'n2', 'n3']) {
      await sleep(150);
      await broker.kill(node);
      await broker.restart();
    }
    await finish();
    expect([await valuesOf(), failures()]).toEqual([upTo(300), []]);
  });

  test('ends the subscription if the cluster does not support commits, and blames no batch', async () => {
    const { start, failures, calls } = await setUp(2);
    const { run } = Requests.prototype;
    using _ = vi.spyOn(Requests.prototype, 'run').mockImplementation(function (this: Requests, ...call) {
      if (call[0] !== 'commitBatch') return run.apply(this, call);
      return Promise.reject(new LogError('UNSUPPORTED', undefined, { details: { obstacle: 'held' } }));
    });
    await expect(start(copy).running).rejects.toMatchObject({ code: 'UNSUPPORTED' });
    expect([calls, failures()]).toEqual([['0-2 #1'], []]);
  });

  test.each([
    { how: 'drain()', options: {}, expected: [0, 1] },
    { how: 'a drain() that runs out of time', options: { timeoutMs: 100 }, expected: [] },
  ])('of the running batch leaves $expected after $how', async ({ options, expected }) => {
    const { start, valuesOf, calls, saved } = await setUp(4);
    const { subscription, running } = start((batch) => sleep(1_000).then(() => copy(batch)), { maxRecords: 2 });
    await eventually(() => calls.length > 0, { what: 'the first batch' });
    await Promise.all([subscription.drain(options), running, sleep(2_000)]);
    expect([await valuesOf(), await saved()]).toEqual([expected, expected.length]);
  });
});

describe('the output', () => {
  test('of a default batch has three records for each input in one commit', async () => {
    const { start, valuesOf, calls } = await setUp(1_000);
    await start(({ records, append }) => {
      for (const _ of upTo(3))
        for (const { value } of records) append({ topic: 'invoices', value: `${value}`.padEnd(1_024) });
    }).finish();
    expect([await valuesOf(), calls]).toEqual([upTo(3).flatMap(() => upTo(1_000)), ['0-1000 #1']]);
  });

  test('includes the records of a list of promises that the handler returns', async () => {
    const { start, valuesOf } = await setUp(3);
    await start(({ records, append, attempt }) =>
      records.map(async ({ value }) => {
        await sleep(100 * value);
        if (attempt === 1 && value === 1) throw new Error('no price');
        append({ topic: 'invoices', value: `${value}` });
      }),
    ).finish();
    expect(await valuesOf()).toEqual(upTo(3));
  });

  test('includes the records of the asynchronous callbacks of forEach(), whose error fails the batch', async () => {
    const { start, valuesOf, failures } = await setUp(3);
    await start(({ records, append, attempt }) => {
      records.forEach(async ({ value }) => {
        await sleep(100 * value);
        if (attempt === 1 && value === 1) throw new Error('no price');
        append({ topic: 'invoices', value: `${value}` });
      });
      return sleep(150);
    }).finish();
    expect([await valuesOf(), failures()]).toMatchObject([upTo(3), [{ message: 'no price' }]]);
  });

  test('includes the records of forEach() on derived arrays, which remain plain arrays', async () => {
    const { start, valuesOf, failures } = await setUp(4);
    let derived: number[] = [];
    await start(({ records, append }) => {
      const kept = records.filter(({ value }) => value > 0).slice(1);
      derived = kept.flatMap(({ value }) => [value, 0]).map((value) => 2 * value);
      derived
        .concat(9)
        .toSorted()
        .splice(1)
        .forEach(async (value) => {
          await sleep(100 + value);
          append({ topic: 'invoices', value: `${value}` });
        });
    }).finish();
    expect([await valuesOf(), failures()]).toEqual([[0, 4, 6, 9], []]);
    for (const array of [derived, structuredClone(derived), JSON.parse(JSON.stringify(derived))])
      deepStrictEqual(array, [4, 0, 6, 0]);
    expect(Object.hasOwn(derived.slice(), 'forEach')).toBe(false);
  });

  test.each([
    { when: 'during', lateMs: 0 },
    { when: 'after', lateMs: 5_000 },
  ])(
    'that comes $when the commit throws after its loss is logged, unless its attempt has failed',
    async ({ lateMs }) => {
      const { start, saved } = await setUp(1);
      const [lines, thrown] = [watchStderr(), [] as unknown[]];
      interceptCommits((send) => sleep(1_000).then(send));
      const { finish } = start((batch) => {
        sleep(lateMs)
          .then(() => copy(batch))
          .catch(({ code }) => thrown.push([code, lines().length]));
        if (batch.attempt === 1) throw new Error('no price');
      });
      await sleep(lateMs + 2_000);
      await finish();
      expect([await saved(), thrown]).toEqual([1, [0, 1].map((count) => ['INVALID', count])]);
      expect(lines()).toEqual([expect.stringContaining('may have lost output of its batch at offset 0 of orders/0')]);
    },
  );

  test('fails for a delay in a topic without a queue, and commits nothing', async () => {
    const { client, start, failures, valuesOf } = await setUp(1);
    const mails = await client.queue('mails');
    await start(({ attempt, append }) => {
      append({ topic: mails.name, value: '1', afterMs: 1_000 });
      if (attempt === 1) append({ topic: 'invoices', value: '1', afterMs: 1_000 });
    }).finish();
    expect(failures().map(String)).toEqual([expect.stringMatching(/Output record 1 .*"invoices" has no queue/)]);
    expect([await valuesOf(), (await client.topic(mails.name).tail()).offset]).toEqual([[], 1]);
  });

  test('includes the records of nested lists of promises', async () => {
    const { start, valuesOf } = await setUp(2);
    await start(({ records, append }) =>
      records.map(async ({ value }) => [
        sleep(100 + value).then(() => append({ topic: 'invoices', value: `${value}` })),
      ]),
    ).finish();
    expect(await valuesOf()).toEqual(upTo(2));
  });

  test.each<[string, Handler]>([
    [
      'an iterator',
      async function* (batch) {
        yield copy(batch);
      },
    ],
    ['an object in a list', (batch) => [{ done: Promise.allSettled([sleep(100).then(() => copy(batch))]) }]],
  ])('is not lost if the handler returns its work in %s', async (_, hiding) => {
    const { start, valuesOf, failures } = await setUp(2);
    await start((batch) => (batch.attempt === 1 ? hiding(batch) : copy(batch))).finish();
    expect(await valuesOf()).toEqual(upTo(2));
    expect(failures()).toMatchObject([{ code: 'INVALID', message: expect.stringContaining('return nothing') }]);
  });

  test("takes another client's handle only if it belongs to the same cluster", async () => {
    const { start, valuesOf, failures } = await setUp(1);
    await using other = await testBroker();
    const clients = [other.client(), broker.client()];
    for (const { admin } of clients) await admin.ensureTopic({ name: 'invoices' });
    await start(({ append, attempt }) => {
      append({ topic: clients[attempt - 1]!.topic('invoices', json()), value: attempt });
    }).finish();
    expect(await valuesOf()).toEqual([2]);
    expect(failures()).toMatchObject([{ code: 'INVALID', message: expect.stringContaining('cluster of the input') }]);
  });

  test('may be empty', async () => {
    const { start, saved } = await setUp(3);
    await start(() => undefined, {}, { saveMs: 3_600_000 }).subscription.caughtUp();
    expect(await saved()).toBe(3);
  });

  test('halves its batches without a failure while it is too large', async () => {
    const { start, valuesOf, calls, failures } = await setUp(20);
    const large: Handler = ({ records, append }) => {
      for (const { value } of records)
        append({ topic: 'invoices', value: `${value}`.padEnd(value < 8 ? 0.6 * MiB : 0) });
    };
    await start(large, { maxRecords: 8 }).finish();
    expect(calls).toEqual(['0-8 #1', '0-4 #1', '4-8 #1', '8-12 #1', '12-20 #1']);
    expect([await valuesOf(), failures()]).toEqual([upTo(20), []]);
  });

  test('of one record fails its batch if it is too large', async () => {
    const { start, valuesOf, calls, failures } = await setUp(2);
    await start((batch) => {
      copy(batch);
      if (batch.nextOffset < 2 || batch.attempt > 1) return;
      for (const _ of upTo(5)) batch.append({ topic: 'invoices', value: new Uint8Array(MiB) });
    }).finish();
    expect([await valuesOf(), calls]).toEqual([upTo(2), ['0-2 #1', '0-1 #1', '1-2 #1', '1-2 #2']]);
    expect(failures()).toMatchObject([{ code: 'TOO_LARGE', details: { limitBytes: 4 * MiB } }]);
  });

  test('keeps the fields that its records had in the call, and the options of jobs', async () => {
    const { client, start } = await setUp(1);
    const mails = await client.queue('mails', { codec: json<string>() });
    const done: string[] = [];
    await mails.enqueue({ value: 'earlier' });
    await start(({ append }) => {
      const value = Uint8Array.of(65);
      append({ topic: 'invoices', key: 'k', value, headers: [{ key: 'h', value }], timestamp: 7 });
      value.fill(66);
      append({ topic: mails, value: 'delayed', afterMs: 60_000 });
      append({ topic: mails, value: 'urgent', priority: 5 });
    }).finish();
    const [record] = (await client.topic('invoices', utf8).read()).records;
    expect(record).toMatchObject({ key: 'k', value: 'A', timestamp: 7 });
    expect(record!.headers.map(({ key, value }) => [key, ...value])).toEqual([['h', 65]]);
    mails.work(({ value }) => void done.push(value), { concurrency: 1 });
    await eventually(() => done.length >= 2, { what: 'the jobs that are due' });
    await broker.idle();
    expect(done).toEqual(['urgent', 'earlier']);
    await broker.advance(60_000);
    await broker.idle();
    expect(done).toEqual(['urgent', 'earlier', 'delayed']);
  });

  test('is refused as a whole with an error that names the record', async () => {
    const { client, start, valuesOf, failures } = await setUp(1);
    await client.admin.createTopic({ name: 'chats', streams: true });
    await client.admin.createTopic({ name: 'latest', compaction: {} });
    const checked = client.topic('invoices', json(z.number().refine(async (value) => value > 0)));
    const cases: [code: string, topic: string, (append: ExactlyOnceBatch<number>['append']) => void][] = [
      ['TOPIC_NOT_FOUND', 'missing', (append) => append({ topic: 'missing', value: '' })],
      ['INVALID', 'chats', (append) => append({ topic: 'chats', key: 'k', value: '1' })],
      ['INVALID', 'latest', (append) => append({ topic: 'latest', value: 'without a key' })],
      ['TOO_LARGE', 'invoices', (append) => append({ topic: 'invoices', value: new Uint8Array(MiB + 1) })],
      ['INVALID', 'invoices', (append) => append({ topic: checked, value: -1 })],
      // @ts-expect-error The codec takes numbers.
      ['INVALID', 'invoices', (append) => append({ topic: checked, value: 'text' })],
      // @ts-expect-error Named jobs are not offered.
      ['INVALID', 'invoices', (append) => append({ topic: 'invoices', value: '1', name: 'once' })],
    ];
    await start(({ attempt, append }) => {
      append({ topic: 'invoices', value: '0' });
      cases[attempt - 1]?.[2](append);
      append({ topic: 'invoices', value: '1' });
    }).finish();
    expect(failures().map((error) => [(error as LogError).code, error.message.split(':')[0]])).toEqual(
      cases.map(([code, topic]) => [code, `Output record 1 for topic "${topic}"`]),
    );
    expect(await valuesOf()).toEqual([0, 1]);
  });
});

test('refuses the calls and options that would break its promise', async () => {
  const { orders, start, failures } = await setUp(1);
  const refusal = /excludes save\(\), seek\(\) and saveMs: false/;
  let kept: ExactlyOnceBatch<number, string> | undefined;
  const { subscription, finish } = start((batch) => {
    kept = batch;
  });
  expect(() => subscription.seek('earliest')).toThrow(refusal);
  await expect(subscription.save()).rejects.toThrow(refusal);
  await finish();
  expect(() => copy(kept!)).toThrow('after the handler of its batch had ended');
  await expect(start(copy, {}, { saveMs: false }).running).rejects.toThrow(refusal);

  const other = orders.subscribe({ group: 'other' });
  await expect(other.run(copy, { exactlyOnce: 'true' as never })).rejects.toMatchObject({ code: 'INVALID' });
  other.seek('earliest');
  await expect(other.run(copy, { exactlyOnce: true })).rejects.toThrow(refusal);
  // @ts-expect-error Only the option gives the handler append().
  void other.run(copy);
  expect((await eventually(() => failures()[0], { what: 'the refusal' })).message).toContain('exactlyOnce: true');
});

test('a batch without the option can still be sent to a worker thread', async () => {
  const { orders } = await setUp(1);
  const sent = await new Promise((resolve) => {
    void orders.subscribe({ group: 'billing' }).run(({ signal: _, ...batch }) => resolve(batch));
  });
  expect(structuredClone(sent)).toMatchObject({ offset: 0, records: [{ value: 0 }] });
});

test('the examples of the guide write each invoice, mail and failed order once', async () => {
  const { client, orders, valuesOf } = await setUp(3);
  const [first, givingUp, testing, ...others] = examplesOf('docs/exactly-once.md').map(({ code }) => code);
  expect(others).toEqual([]);
  const billing = broker.client();
  const stops: (() => Promise<void>)[] = [];
  const process = { once: (_: string, stop: () => Promise<void>) => stops.push(stop) };
  const invoiceOf = (order: number) => {
    if (order === 4 || typeof order !== 'number') throw new Error('no price');
    return 10 * order;
  };
  const running = runExample(first!, { connect: () => billing, json, process, invoiceOf, receiptOf: String });
  await eventually(async () => (await valuesOf()).length >= 3, { what: 'the invoices' });
  await Promise.all([stops[0]!(), running]);
  expect(await valuesOf('mails')).toEqual(['0', '1', '2']);

  const large = { value: Buffer.from(JSON.stringify('x'.repeat(1024 * 1024))) };
  await (await orders.batchAppender(0)).append(encodeRecordBatch([large], { nowMs: 0, crc32c: crc32cPortable }), 1);
  await orders.appendBatch([{ value: 4 }, { value: 5 }]);
  void runExample(givingUp!, { client, orders, invoices: client.topic('invoices', json()), json, invoiceOf });
  await eventually(async () => (await valuesOf()).length >= 4, { what: 'the last invoice', timeoutMs: 10_000 });
  expect([await valuesOf(), await valuesOf('orders.failed')]).toEqual([
    [0, 10, 20, 50],
    [{ topic: 'orders', partition: 0, offset: 3 }, 4],
  ]);

  await runExample(testing!, { testBroker, json, expect, bill: copy });
});

test.for([
  [Number.MIN_SAFE_INTEGER, 1_000],
  [1_000, Number.MIN_SAFE_INTEGER],
])('one commit has copies with the distant timestamps %j', async (timestamps) => {
  const { client, start, failures } = await setUp(1);
  const { finish } = start(({ records, append }) => {
    for (const timestamp of timestamps) append({ ...records[0]!, topic: 'invoices', value: '1', timestamp });
  });
  await finish();
  const { records } = await client.topic('invoices', utf8).read();
  expect([records.map(({ timestamp }) => timestamp), failures()]).toEqual([timestamps, []]);
});

test.for([Number.NaN, 1.7e18])(
  'a handler that catches the refusal of the timestamp %d commits the rest',
  async (bad) => {
    const { start, valuesOf, failures } = await setUp(1);
    const codes: string[] = [];
    const { finish } = start(({ attempt, append }) => {
      if (attempt > 1) return;
      for (const [value, timestamp] of [bad, 1_000, bad, 1_000].entries()) {
        try {
          append({ topic: 'invoices', value: `${value}`, timestamp });
        } catch (error) {
          codes.push((error as LogError).code);
        }
      }
    });
    await finish();
    expect([codes, await valuesOf(), failures()]).toEqual([['INVALID', 'INVALID'], [1, 3], []]);
  },
);

test('output that outgrows the limit through a distant timestamp is not committed, even if that is caught', async () => {
  const { start, valuesOf, failures } = await setUp(1);
  // The first record leaves 7 bytes, which suit an empty record. Its re-encoding needs 8 more bytes.
  const value = `"${'.'.repeat(8_178)}"`;
  const alone = encodeRecordBatch([{ value: Buffer.from(value) }], { nowMs: 1, crc32c: crc32cPortable });
  const batchBytesMax = alone.length + 7;
  const limitsOf = Object.getOwnPropertyDescriptor(NodePool.prototype, 'limits')!.get!;
  const spy = vi.spyOn(NodePool.prototype, 'limits', 'get').mockImplementation(function (this: NodePool) {
    return { ...limitsOf.call(this), batchBytesMax };
  });
  onTestFinished(() => spy.mockRestore());
  await start(({ attempt, records, append }) => {
    append({ topic: 'invoices', value, timestamp: Number.MAX_SAFE_INTEGER });
    if (attempt > 1) return;
    const distant = { ...records[0]!, topic: 'invoices', value: '1', timestamp: Number.MIN_SAFE_INTEGER };
    expect(() => append(distant)).toThrow('makes a batch of');
    append({ topic: 'invoices', value: '', timestamp: 0 });
  }).finish();
  expect(failures()).toMatchObject([{ code: 'TOO_LARGE', message: expect.stringContaining('A commit takes at most') }]);
  expect(await valuesOf()).toEqual([JSON.parse(value)]);
});
