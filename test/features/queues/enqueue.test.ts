// @module-tag slow
/** The node's side of job options: names with keys, lists and their repeats, outboxes, lookups and added partitions. */

import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics/topics.ts';
import { type Job, Reject, utf8 } from '../../../src/client/index.ts';
import { JobAdmission } from '../../../src/features/queues/leader/options/job-admission.ts';
import { Partition } from '../../../src/partition/index.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { wholeOf } from '../../../src/protocol/hollow-batch.ts';
import {
  LogError,
  OPTIONS_HEADER,
  optionsHeaderOf,
  partitionOfKey,
  type QueueSettings,
} from '../../../src/protocol/index.ts';
import { type TestBrokerOptions, testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';

const DAY_MS = 86_400_000;
const [name, value, replace] = ['order-7', 'a', true];

interface Setting extends TestBrokerOptions {
  readonly streams?: boolean;
  readonly partitions?: number;
  readonly queue?: Partial<QueueSettings>;
}

interface Answer {
  readonly jobs: readonly { readonly id: string | null; readonly isNew: boolean }[];
}

async function setUp({ streams = false, partitions = 1, queue: settings, ...options }: Setting = {}) {
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'mails', streams, partitions });
  await admin.ensureQueue({ topic: 'mails', name: 'send', backoffMs: [DAY_MS], ...settings });
  const mails = client.topic('mails', utf8);
  const ran: string[] = [];
  const work = (handler?: (job: Job<string, string>) => unknown) =>
    mails.queue('send').work(
      (job) => {
        ran.push(job.value);
        return handler?.(job);
      },
      { onFailed: () => {} },
    );
  const unfinished = async () => (await listOf(admin.listJobs('mails', 'send'))).map(({ job }) => job);
  const stored = async () => (await admin.describeTopic('mails')).partitions.reduce((sum, { tail }) => sum + tail, 0);
  /** Tries the nodes in turn, because one may have been killed. */
  const http = async <T>(path: string, init?: RequestInit): Promise<T> => {
    for (const url of broker.url!.split(',')) {
      const response = await fetch(`http://${new URL(url).host}/v1/topics/mails${path}`, init).catch(() => undefined);
      if (response !== undefined) return (await response.json()) as T;
    }
    throw new Error('no node answers');
  };
  const post = <T = Answer>(path: string, body: object, sequence?: number): Promise<T> => {
    const producer = sequence !== undefined && {
      'producer-id': 's',
      'producer-epoch': '0',
      'producer-seq': `${sequence}`,
    };
    const headers = { 'content-type': 'application/json', ...producer };
    return http(path, { method: 'POST', body: JSON.stringify(body), headers });
  };
  const list = (names: readonly string[], sequence?: number) =>
    post('/jobs', { jobs: names.map((name) => ({ name, value: name })) }, sequence);
  const outbox = client.outbox('orders', { check: () => 'rollback' });
  return { broker, client, admin, mails, ran, work, unfinished, stored, http, post, list, outbox };
}

describe('a repeated list', () => {
  test.each([
    ['some', ['b', 'a', 'c', 'b'], [true, false, true, false]],
    ['all', ['a', 'a'], [false, false]],
    ['no', ['b', 'c'], [true, true]],
  ])('with %s duplicates gets its first answers from the next leader, after its jobs', async (_, names, areNew) => {
    const { broker, work, ran, list, stored } = await setUp({ nodes: 3, listen: true });
    const [holder] = (await list(['a'], 0)).jobs;
    const first = await list(names, 1);
    expect(first.jobs.map(({ isNew }) => isNew)).toEqual(areNew);
    expect(new Set(first.jobs.map(({ id }) => id)).size).toBe(new Set(names).size);
    if (names.includes('a')) expect(first.jobs[names.indexOf('a')]!.id).toBe(holder!.id);
    work();
    await broker.idle();
    await broker.kill('leader', 'mails');
    expect(await list(names, 1)).toEqual(first);
    const distinct = new Set(['a', ...names]).size;
    expect([ran.length, await stored()]).toEqual([distinct, distinct]);
    expect(await list(['a'], 1 + names.length)).toMatchObject({ jobs: [{ isNew: true }] });
  });

  test('completes a list whose last entry was lost, and survives a snapshot', async () => {
    const { broker, admin, work, ran, list } = await setUp({ listen: true });
    const [holder] = (await list(['a'])).jobs;
    const { proposeInOrder } = Partition.prototype;
    const spy = vi.spyOn(Partition.prototype, 'proposeInOrder').mockImplementation(function (this: Partition, ...all) {
      if (all[0].length > 0) return proposeInOrder.apply(this, all);
      spy.mockRestore();
      return Promise.resolve({ kind: 'unknown' });
    });
    onTestFinished(() => spy.mockRestore());
    const first = await list(['a', 'b'], 0);
    expect(first.jobs).toEqual([
      { ...holder, isNew: false },
      { id: expect.any(String), isNew: true },
    ]);
    work();
    await broker.idle();
    await admin.snapshot('mails', 0);
    await broker.kill('leader', 'mails');
    await broker.restart();
    expect(await list(['a', 'b'], 0)).toEqual(first);
    expect(await list(['c'], 2)).toMatchObject({ jobs: [{ isNew: true }] });
    await broker.idle();
    expect(ran).toEqual(['a', 'b', 'c']);
  });

  test('adds no job and gets no wrong id once its answers are forgotten', async () => {
    const { broker, post, list, stored } = await setUp({ listen: true });
    await list(['a']);
    await list(['a', 'b'], 0);
    await broker.advance(2 * DAY_MS);
    await broker
      .client()
      .topic('mails', utf8)
      .enqueue([{ name: 'a', value }]);
    expect((await list(['a', 'b'], 0)).jobs.map(({ id }) => id)).toEqual([null, null]);
    expect(await post('/jobs', { jobs: [{ name: 'c', value }] }, 2)).toMatchObject({ jobs: [{ isNew: true }] });
    expect(await stored()).toBe(3);
  });

  test('that was refused uses no sequence number, and leaves no answers behind', async () => {
    const { mails, post, list } = await setUp({ streams: true, listen: true });
    await list(['a']);
    await mails.stream('closed').append(value);
    await mails.stream('closed').close();
    const jobs = [
      { name: 'a', value },
      { key: 'closed', value },
    ];
    expect(await post('/jobs', { jobs }, 0)).toMatchObject({ code: 'CLOSED_STREAM', records: '1' });
    const first = await list(['b', 'c'], 0);
    expect(first.jobs.map(({ isNew }) => isNew)).toEqual([true, true]);
    expect(await list(['b', 'c'], 0)).toEqual(first);
    expect(await list(['d'], 5)).toMatchObject({ code: 'SEQUENCE_GAP' });
  });
});

describe('a name', () => {
  test('is unique within its key, gives concurrent calls one record, and is free when its job has ended', async () => {
    const { broker, mails, work, stored } = await setUp({ partitions: 3 });
    const keys = [undefined, 'ann', 'bob'];
    const all = await Promise.all([...keys, ...keys, ...keys].map((key) => mails.enqueue({ name, key, value })));
    expect([new Set(all.map(({ id }) => id)).size, all.filter(({ isNew }) => isNew).length]).toEqual([3, 3]);
    expect(await stored()).toBe(3);
    work();
    await broker.idle();
    expect(await mails.enqueue({ name, key: 'ann', value })).toMatchObject({ isNew: true });
  });

  test('does not make calls with other names wait', async () => {
    const { mails } = await setUp({ nodes: 3 });
    await mails.enqueue({ name, value });
    const spy = vi.spyOn(Partition.prototype, 'proposeCommand');
    onTestFinished(() => spy.mockRestore());
    await Promise.all(Array.from({ length: 50 }, (_, at) => mails.enqueue({ name: `n${at}`, value })));
    expect(spy.mock.calls.length).toBeLessThan(10);
  });

  test('is refused in another partition than that of its key', async () => {
    const { post } = await setUp({ partitions: 2, listen: true });
    const own = partitionOfKey(Buffer.from(name), 2);
    expect(await post(`/jobs?partition=${1 - own}`, { jobs: [{ value }, { name, value }] })).toMatchObject({
      code: 'INVALID',
      partition: own,
      records: '1',
    });
  });

  test('finds its job with its key, also after the job has ended, and shows its options', async () => {
    const { broker, admin, mails, work } = await setUp({ partitions: 3, queue: { history: true } });
    const options = { name, priority: 3, maxDeliveries: 2, backoffMs: [5] };
    const { id } = await mails.enqueue({ ...options, key: 'ann', value });
    expect(await admin.getJob('mails', 'send', { name, key: 'ann' })).toMatchObject({ job: id, ...options });
    await expect(admin.getJob('mails', 'send', { name })).rejects.toMatchObject({ code: 'NOT_FOUND' });
    work(() => 'sent');
    await broker.idle();
    expect(await mails.queue('send').result({ name, key: 'ann' })).toBe('sent');
  });

  test('shows the priority that its handler has set', async () => {
    const { broker, admin, mails, work } = await setUp();
    work((job) => job.retry({ priority: 0 }));
    await mails.enqueue({ name, value, priority: 3 });
    await broker.idle();
    expect(await admin.getJob('mails', 'send', { name })).toMatchObject({ state: 'postponed', priority: 0 });
  });

  test.each([false, true])('cancels its job and a running predecessor (streams: %s)', async (streams) => {
    const { admin, mails, work, ran, unfinished } = await setUp({ streams });
    work(() => new Promise(() => {}));
    const other = await mails.enqueue({ name: 'other', value });
    await mails.enqueue({ name, value });
    await eventually(() => ran.length > 0, { what: 'a running job' });
    work(() => new Promise(() => {}));
    await eventually(() => ran.length === 2, { what: 'two running jobs' });
    await mails.enqueue({ name, value, replace, afterMs: DAY_MS });
    expect(await admin.dropJobs('mails', 'send', { name })).toBe(2);
    expect(await unfinished()).toEqual([other.id]);
  });

  test('reaches the handler of a redriven job, which does not see the header', async () => {
    const { broker, client, admin, mails, work } = await setUp();
    const seen: unknown[] = [];
    work(({ name, headers }) => {
      if (seen.push({ name, headers }) === 1) throw new Reject('not yet');
    });
    await mails.enqueue({ name, value, priority: 1 });
    await broker.idle();
    const [letter] = (await client.topic('mails.dead', utf8).read()).records;
    expect(letter!.headers.map(({ key }) => key)).toContain(OPTIONS_HEADER);
    await admin.redriveQueue('mails', 'send');
    await broker.idle();
    expect(seen).toEqual(Array(2).fill({ name, headers: [] }));
  });
});

describe('a topic with streams', () => {
  test('frees a name once its job has ended, in every call', async () => {
    const { broker, mails, work, ran, outbox } = await setUp({ streams: true });
    const { id } = await mails.enqueue({ name, value: 'a' });
    expect(await mails.enqueue({ name, value: 'duplicate' })).toEqual({ id, isNew: false });
    work();
    await broker.idle();
    expect(await mails.enqueue({ name, value: 'b' })).toMatchObject({ isNew: true });
    await broker.idle();
    expect(await mails.enqueue([{ name, value: 'c' }])).toMatchObject([{ isNew: true }]);
    await broker.idle();
    await (await outbox.prepare({ topic: mails, name, value: 'd' })).commit();
    await broker.idle();
    expect(ran).toEqual(['a', 'b', 'c', 'd']);
  });

  test('keeps a name for keepNameMs after its job has ended', async () => {
    const { broker, mails, work, ran } = await setUp({ streams: true });
    work();
    const { id } = await mails.enqueue({ name, value: 'a', keepNameMs: DAY_MS });
    await broker.idle();
    expect(await mails.enqueue({ name, value: 'duplicate' })).toEqual({ id, isNew: false });
    await broker.advance(2 * DAY_MS);
    expect(await mails.enqueue({ name, value: 'b' })).toMatchObject({ isNew: true });
    await broker.idle();
    expect(ran).toEqual(['a', 'b']);
  });

  test('does not make a name the key of its record', async () => {
    const { mails } = await setUp({ streams: true });
    const { id } = await mails.enqueue({ name, value });
    await mails.append({ key: name, value });
    await mails.stream(name).delete();
    expect(await mails.enqueue({ name, value })).toEqual({ id, isNew: false });
    expect((await mails.read()).records[0]!.key).toBeUndefined();
  });

  test('limits a user with one stream to the names of that key', async () => {
    const { broker, admin } = await setUp({ streams: true });
    await admin.setUser({ name: 'web', append: ['mails/ann'] });
    const { token } = await admin.createToken('web');
    const mails = broker.client({ auth: { token } }).topic('mails', utf8);
    expect(await mails.enqueue({ key: 'ann', name, value })).toMatchObject({ isNew: true });
    for (const job of [{ key: 'bob', name: 'ann' }, { name: 'bob' }, { name: 'ann' }, {}]) {
      await expect(mails.enqueue({ ...job, value })).rejects.toMatchObject({ code: 'FORBIDDEN' });
      await expect(
        mails.enqueue([
          { key: 'ann', value },
          { ...job, value },
        ]),
      ).rejects.toMatchObject({ code: 'FORBIDDEN' });
    }
  });
});

test('a list cannot write the history of a job behind a job without a key', async () => {
  const { broker, admin } = await setUp({ queue: { history: true } });
  await admin.setUser({ name: 'worker', append: ['mails.steps'] });
  const { token } = await admin.createToken('worker');
  const steps = broker.client({ auth: { token } }).topic('mails.steps', utf8);
  const jobs = [{ value }, { key: 'send/~1-0-0', value }];
  await expect(steps.enqueue(jobs)).rejects.toThrow('history stream');
});

test('a full table refuses only new names', async () => {
  const { mails, post } = await setUp({ streams: true, listen: true });
  const spy = vi.spyOn(JobAdmission.prototype, 'namesMax', 'get').mockReturnValue(2);
  onTestFinished(() => spy.mockRestore());
  const send = (...names: string[]) => post('/jobs', { jobs: names.map((name) => ({ name, key: 'ann', value })) });
  expect(await send('a', 'b', 'c')).toMatchObject({ code: 'OVERLOADED' });
  expect((await send('a', 'b', 'a')).jobs).toHaveLength(3);
  expect(await send('c')).toMatchObject({ code: 'OVERLOADED' });
  expect(await mails.enqueue({ name: 'a', key: 'ann', value, replace })).toMatchObject({ isNew: true });
  expect(await post('/jobs', { jobs: [{ name, value }] })).toMatchObject({ code: 'OVERLOADED' });
  expect(await mails.enqueue([{ value }, { value }])).toHaveLength(2);
});

test('a stream name finds the result of a job that has outlived its record', async () => {
  const { broker, admin, mails, work } = await setUp({ streams: true, queue: { history: true } });
  await admin.setRetention('mails', { maxAgeMs: 7 * DAY_MS });
  work(() => 'sent');
  const { id } = await mails.enqueue({ name, value, afterMs: 14 * DAY_MS });
  await broker.advance(14 * DAY_MS);
  await mails.queue('send').result(id);
  await broker.advance(10_000);
  expect(await mails.queue('send').result({ name })).toBe('sent');
});

test('a delayed record whose header makes a name of a binary key blocks no other', async () => {
  const { broker, client, mails, stored } = await setUp({ partitions: 3 });
  await mails.enqueue({ value, priority: 1 });
  const bytes = Buffer.from(value);
  const options = { isNameKey: true, keepNameMs: 0, replace: false, dueMs: 0, priority: 0 } as const;
  const headers = { [OPTIONS_HEADER]: optionsHeaderOf(options, 'mails', bytes).value };
  const keys = Array.from({ length: 128 }, (_, at) => Buffer.of(128 + at));
  const key = keys.find((one) => partitionOfKey(one, 3) !== partitionOfKey(Buffer.from(one.toString()), 3))!;
  await client.topic('mails').appendLater({ key, value: bytes, headers }, { afterMs: 1_000 });
  await mails.appendLater({ value, partition: partitionOfKey(key, 3) }, { afterMs: 2_000 });
  await broker.advance(60_000);
  expect(await stored()).toBe(3);
});

describe('a header that a caller has written', () => {
  const bytes = Buffer.from(value);
  const headerFor = (topic: string, fields: object): string => {
    const header = optionsHeaderOf({ keepNameMs: 0, replace: false, dueMs: 0, priority: 0 }, topic, bytes);
    return JSON.stringify({ ...JSON.parse(Buffer.from(header.value).toString()), ...fields });
  };

  test('is ignored if it has a value that cannot be converted to text', async () => {
    const { broker, mails, work, ran } = await setUp();
    await mails.enqueue({ value, priority: 1 });
    const header = headerFor('mails', { priority: { constructor: { name: { toString: 0 } } } });
    await mails.append({ value, headers: { [OPTIONS_HEADER]: header } });
    work();
    await broker.advance(10_000);
    expect(ran).toEqual([value, value]);
  });

  test('does not reach the names of the dead-letter topic', async () => {
    const { broker, client, admin, mails, work } = await setUp();
    await admin.ensureQueue({ topic: 'mails.dead', name: 'check' });
    const { id } = await client.topic('mails.dead', utf8).enqueue({ value, name, afterMs: DAY_MS });
    await mails.append({ value, headers: { [OPTIONS_HEADER]: headerFor('mails.dead', { name, replace }) } });
    work(() => Promise.reject(new Reject('invalid')));
    await broker.advance(10_000);
    expect(await listOf(admin.listJobs('mails', 'send', { state: 'dead' }))).toHaveLength(1);
    expect(await admin.getJob('mails.dead', 'check', { name })).toMatchObject({ job: id, state: 'postponed' });
  });

  test('does not make the leader read its stream once for each record', async () => {
    const { broker, mails, work, ran } = await setUp({ streams: true });
    await mails.enqueue({ value, priority: 1 });
    const spy = vi.spyOn(Reads.prototype, 'streamBackwards');
    onTestFinished(() => spy.mockRestore());
    const headers = { [OPTIONS_HEADER]: headerFor('mails', { isNameKey: true }) };
    await mails.appendBatch(Array.from({ length: 200 }, () => ({ key: name, value, headers })));
    work();
    await broker.advance(10_000);
    expect(ran).toHaveLength(2);
    expect(spy.mock.calls.length).toBeLessThan(10);
  });

  test('is not multiplied when a delayed record is revised', async () => {
    const { broker, mails, work, ran } = await setUp();
    const long = '\u0001'.repeat(512);
    await mails.enqueue({ value, name: long });
    const last = { key: OPTIONS_HEADER, value: headerFor('mails', { name: long, replace, askedMs: 0 }) };
    const headers = [...Array.from({ length: 60 }, () => ({ key: OPTIONS_HEADER, value: '' })), last];
    const records = Array.from({ length: 150 }, () => ({ value, headers }));
    await mails.appendLater(records, { afterMs: 1_000 });
    await mails.appendLater({ value: 'next' }, { afterMs: 2_000 });
    await broker.advance(10_000);
    work();
    await broker.advance(10_000);
    expect(ran).toEqual([value, 'next']);
    const stored = await mails.read({ partition: 0, from: { offset: 1 }, maxRecords: 1 });
    expect(stored.records[0]!.headers.filter((header) => header.value.length > 0)).toHaveLength(1);
  });
});

describe('an outbox', () => {
  test('that takes a name after the check of enqueue() makes that job a duplicate', async () => {
    const { admin, mails, outbox, unfinished } = await setUp();
    const prepared = await outbox.prepare({ topic: mails, name, value: 'first' });
    const { append } = Partition.prototype;
    const spy = vi.spyOn(Partition.prototype, 'append').mockImplementation(async function (this: Partition, ...all) {
      if (Buffer.from(wholeOf(all[0])).includes('second')) await prepared.commit();
      return await append.apply(this, all);
    });
    onTestFinished(() => spy.mockRestore());
    const [enqueued] = await mails.enqueue([{ name, value: 'second' }]);
    const { job: id, record } = await admin.getJob('mails', 'send', { name });
    expect([enqueued, record!.value, await unfinished()]).toEqual([{ id, isNew: false }, 'first', [id]]);
  });

  test('that takes a name from a single job tells its producer that the sequence number is used', async () => {
    const { mails, outbox, post } = await setUp({ listen: true });
    const prepare = (name: string) => outbox.prepare({ topic: mails, name, value });
    const prepared = [await prepare('a'), await prepare('b'), await prepare('c')];
    const { append } = Partition.prototype;
    const spy = vi.spyOn(Partition.prototype, 'append').mockImplementation(async function (this: Partition, ...all) {
      if (Buffer.from(wholeOf(all[0])).includes('second')) await prepared.shift()?.commit();
      return await append.apply(this, all);
    });
    onTestFinished(() => spy.mockRestore());
    const records = [{ value: 'second' }];
    expect(await post('/jobs?name=a', { records })).toEqual({ id: expect.any(String), isNew: false });
    expect(await mails.enqueue({ name: 'b', value: 'second' })).toMatchObject({ isNew: false });
    expect(await mails.enqueue({ name: 'd', value })).toMatchObject({ isNew: true });
    // After `isNew: false`, the producer would send its next job with the same number, and lose it.
    const refusal = { code: 'VERSION_CONFLICT', outcome: 'unknown', job: expect.any(String) };
    expect(await post('/jobs?name=c', { records }, 0)).toMatchObject(refusal);
    expect(await post('/jobs?name=c', { records }, 0)).toMatchObject(refusal);
  });

  test('appends nothing before the log of the partition says that jobs must be admitted', async () => {
    const { mails, outbox, stored } = await setUp();
    const prepared = await outbox.prepare({ topic: mails, value, afterMs: DAY_MS });
    const spy = vi.spyOn(JobAdmission.prototype, 'switchOn').mockRejectedValue(new LogError('NOT_LEADER'));
    onTestFinished(() => spy.mockRestore());
    expect([await prepared.commit(), await stored()]).toEqual(['pending', 0]);
    spy.mockRestore();
    await eventually(async () => (await stored()) === 1, { what: 'the record' });
  });

  test('deduplicates a name, and replaces only when asked to', async () => {
    const { admin, mails, outbox, unfinished } = await setUp({ partitions: 3 });
    const job = { topic: mails, key: 'ann', name, afterMs: DAY_MS, priority: 2 };
    const get = () => admin.getJob('mails', 'send', { name, key: 'ann' });
    for (const value of ['a', 'b']) await (await outbox.prepare({ ...job, value })).commit();
    expect(await get()).toMatchObject({ state: 'postponed', priority: 2, record: { value: 'a' } });
    await (await outbox.prepare({ ...job, value: 'c', replace })).commit();
    expect(await get()).toMatchObject({ record: { value: 'c' } });
    expect(await unfinished()).toHaveLength(1);
  });

  test('does not replace a newer job with a transaction that commits late', async () => {
    const { admin, mails, outbox, unfinished } = await setUp();
    const job = { name, replace, afterMs: DAY_MS };
    const prepare = async (value: string) => {
      const prepared = await outbox.prepare({ topic: mails, ...job, value });
      await sleep(3_000);
      return prepared;
    };
    const [old, newer] = [await prepare('old'), await prepare('newer')];
    await newer.commit();
    await old.commit();
    expect(await admin.getJob('mails', 'send', { name })).toMatchObject({ record: { value: 'newer' } });
    const [earlier, later] = [await prepare('earlier'), await prepare('later')];
    await earlier.commit();
    await later.commit();
    expect(await admin.getJob('mails', 'send', { name })).toMatchObject({ record: { value: 'later' } });
    expect(await unfinished()).toHaveLength(1);
  });

  test('routes a name to a partition that was added after the prepare', async () => {
    const { admin, mails, outbox, unfinished } = await setUp();
    const names = ['a', 'b', 'c', 'd', 'e', 'f'];
    const prepared = await outbox.prepare(names.map((name) => ({ topic: mails, name, value, afterMs: DAY_MS })));
    await admin.setPartitions('mails', 3, { anyOrder: true });
    await prepared.commit();
    await eventually(async () => (await unfinished()).length === names.length, { what: 'the jobs' });
    for (const name of names)
      expect(await admin.getJob('mails', 'send', { name })).toMatchObject({ state: 'postponed' });
  });
});

describe('setPartitions()', () => {
  test('is refused only while names are taken, and a grown topic takes names from a stale client', async () => {
    const { broker, admin, mails, work } = await setUp();
    await mails.enqueue({ name, value });
    await expect(admin.setPartitions('mails', 4)).rejects.toThrow('has taken job names (1)');
    work();
    await broker.idle();
    await broker.client().admin.setPartitions('mails', 4);
    const jobs = ['a', 'b', 'c', 'd', 'e', 'f'].map((name) => ({ name, value, afterMs: DAY_MS }));
    const first = await mails.enqueue(jobs);
    const again = await broker.client().topic('mails', utf8).enqueue(jobs);
    expect(again).toEqual(first.map(({ id }) => ({ id, isNew: false })));
  });

  test.each([false, true])('holds up names that arrive after their count (abandoned: %s)', async (isAbandoned) => {
    const { broker, admin, mails } = await setUp({ nodes: 3 });
    await mails.enqueue({ value, priority: 1 });
    const jobs = ['a', 'b', 'c', 'd', 'e', 'f'].map((name) => ({ name, value }));
    let enqueuing: Promise<readonly { readonly id: string }[]> | undefined;
    const { change } = Topics.prototype;
    const spy = vi.spyOn(Topics.prototype, 'change').mockImplementation(async function (this: Topics, ...all) {
      if (all[0].kind !== 'set-partitions') return await change.apply(this, all);
      enqueuing ??= mails.enqueue(jobs);
      await sleep(1_000);
      if (isAbandoned) throw new LogError('INTERNAL');
      return await change.apply(this, all);
    });
    onTestFinished(() => spy.mockRestore());
    const growing = admin.setPartitions('mails', 4);
    await (isAbandoned ? expect(growing).rejects.toMatchObject({ code: 'INTERNAL' }) : growing);
    const first = await enqueuing!;
    const again = await broker.client().topic('mails', utf8).enqueue(jobs);
    expect(again).toEqual(first.map(({ id }) => ({ id, isNew: false })));
  });
});

test('a compacted topic refuses options, also at prepare()', async () => {
  const { client, admin, outbox } = await setUp();
  await admin.createTopic({ name: 'latest', compaction: {} });
  const [topic, job] = [client.topic('latest', utf8), { key: 'ann', value, priority: 1 }];
  await expect(topic.enqueue(job)).rejects.toThrow('is compacted');
  await expect(outbox.prepare({ topic, ...job })).rejects.toThrow('is compacted');
});

test('HTTP takes every option, shows them, and refuses a list with an invalid job', async () => {
  const { http, post, stored } = await setUp({ partitions: 3, listen: true });
  const invalid = await post('/jobs', { jobs: [{ value }, { name, value, priority: 32 }] });
  expect([invalid, await stored()]).toMatchObject([{ code: 'INVALID', records: '1' }, 0]);
  expect(await post('/jobs?priority=1', { jobs: [{ value }] })).toMatchObject({ code: 'INVALID' });
  const query = `name=${name}&keepNameMs=5&at=1&priority=2&maxDeliveries=3&backoffMs=10,20`;
  const { id } = await post<{ id: string }>(`/jobs?${query}`, { records: [{ key: 'ann', value }] });
  const jobs = [
    { name, key: 'bob', value, afterMs: DAY_MS },
    { name, key: 'ann', value },
  ];
  expect((await post('/jobs', { jobs })).jobs).toMatchObject([{ isNew: true }, { id, isNew: false }]);
  const path = `/queues/send/jobs/${name}?byName=true&key=ann`;
  const options = { name, priority: 2, maxDeliveries: 3, backoffMs: [10, 20] };
  expect(await http(path)).toMatchObject({ job: id, ...options });
  const taken = await post('/queues/send/take', { worker: 'w', max: 5 });
  expect(taken).toMatchObject({ jobs: [{ id, name, key: 'ann', headers: {} }] });
  expect(await post('/queues/send/drop', { name, keyBase64: 'Ym9i' })).toMatchObject({ records: 1 });
});
