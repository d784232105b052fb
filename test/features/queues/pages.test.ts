/** What an admin page needs: lists with values and positions, the count of completed jobs, and their removal. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Broker } from '../../../src/api/index.ts';
import { Produce } from '../../../src/broker/appends/produce.ts';
import { type Job, type JobPageOptions, type QueueSpec, type TopicSpec, utf8 } from '../../../src/client/index.ts';
import { SortedRows } from '../../../src/features/queues/history/sorted-rows.ts';
import { JobOperations } from '../../../src/features/queues/jobs/job-operations.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { encodeRecordBatch, type LogError, type Rights } from '../../../src/protocol/index.ts';
import { type TestBrokerOptions, testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';
import { Scene } from '../../tools/backup/support/scene.ts';

const DAY_MS = 86_400_000;
const QUEUE = { topic: 'mails', queue: 'send' };
const texts = (length: number, from = 0): string[] => Array.from({ length }, (_, at) => String(from + at));

interface Setup extends TestBrokerOptions {
  readonly topic?: Partial<TopicSpec>;
  readonly queue?: Partial<QueueSpec>;
}

async function setUp({ topic, queue: settings, ...options }: Setup = {}) {
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  const create = async (): Promise<void> => {
    await admin.createTopic({ name: 'mails', ...topic });
    await admin.ensureQueue({ topic: 'mails', name: 'send', history: true, ...settings });
  };
  await create();
  const mails = client.topic('mails', utf8);
  const queue = mails.queue('send');
  const list = (given: JobPageOptions) => listOf(admin.listJobs('mails', 'send', given));
  const work = (handler: (job: Job<string, string>) => unknown, concurrency = 200) =>
    queue.work(handler, { concurrency, onFailed: () => undefined });
  const run = async (handler: (job: Job<string, string>) => unknown = ({ value }) => value): Promise<void> => {
    const worker = work(handler);
    await broker.idle();
    await worker.drain();
  };
  return {
    broker,
    admin,
    mails,
    queue,
    create,
    list,
    work,
    run,
    values: async (given: JobPageOptions) => (await list({ ...given, values: true })).map((job) => job.record?.value),
    completed: async () => (await admin.describeQueue('mails', 'send', { completed: true })).completed,
    remove: admin.removeCompletedJobs.bind(admin, 'mails', 'send'),
    /** Appends runs of different lengths to the partitions in turn, each at its own time. */
    fill: async (values: readonly string[]) => {
      for (let [at, turn] = [0, 0]; at < values.length; turn += 1) {
        const run = values.slice(at, at + 1 + ((turn * 37) % 90));
        const partition = turn % (topic?.partitions ?? 1);
        await mails.appendBatch(run.map((value) => ({ value, partition })));
        await sleep(3);
        at += run.length;
      }
    },
    userWith: async (name: string, rights: Rights) => {
      await admin.setUser({ name, ...rights });
      return broker.client({ auth: { token: (await admin.createToken(name)).token } });
    },
  };
}

describe('the count of completed jobs', () => {
  test('stays right through elections, restarts, deletions, trims and retention, and then reads no log', async () => {
    const it = await setUp({ nodes: 3, topic: { partitions: 2 } });
    await it.fill(texts(300));
    const [dropped] = await it.list({ state: 'waiting', count: 1 });
    await it.admin.dropJobs('mails', 'send', { job: dropped!.job });
    await it.run((job) => (job.value === '7' ? job.reject('no') : job.step('render', () => 1)));
    expect(await it.completed()).toBe(298);
    await sleep(1_000);
    await it.broker.kill('leader', 'mails.steps');
    expect(await it.completed()).toBe(298);
    await it.broker.restart();
    for (const node of ['n1', 'n2', 'n3']) await it.broker.kill(node);
    await it.broker.restart();
    expect(await it.completed()).toBe(298);
    await sleep(1_000);
    const reads = vi.spyOn(Reads.prototype, 'read');
    expect(await it.completed()).toBe(298);
    // The age of the oldest job may need one record of each partition.
    expect(reads.mock.calls.length).toBeLessThanOrEqual(2);
    reads.mockRestore();

    const [newest] = await it.list({ state: 'completed', count: 1 });
    await it.admin.run('deleteStream', { topic: 'mails.steps', stream: `send/~${newest!.job}` });
    expect(await it.completed()).toBe(297);
    const { partitions } = await it.admin.describeTopic('mails.steps');
    await it.admin.trim('mails.steps', partitions[0]!.tail, 0);
    const streams = await listOf(it.admin.listStreams('mails.steps'));
    const left = streams.filter(({ stream }) => stream.includes('~') && !stream.endsWith(`~${dropped!.job}`)).length;
    expect(left).toBeLessThan(297);
    expect([await it.completed(), (await it.list({ state: 'completed' })).length]).toEqual([left, left]);
    await it.broker.advance(8 * DAY_MS);
    await eventually(async () => (await it.completed()) === 0, { what: 'the expiry', timeoutMs: 300_000 });
  });

  test('has a job as soon as its result has arrived, once however often its history is written', async () => {
    const it = await setUp();
    it.work(() => 1);
    const { id } = await it.mails.enqueue({ value: 'a' });
    await it.queue.result(id);
    expect(await it.completed()).toBe(1);
    const steps = it.broker.client().topic('mails.steps', utf8);
    const { key, value } = (await steps.read({ partition: 0, from: 'earliest' })).records[0]!;
    await steps.appendBatch([value, 'no entry'].map((text) => ({ key, value: text })));
    expect(await it.list({ state: 'completed', values: true })).toMatchObject([{ job: id, result: 1 }]);
    expect(await it.admin.describeQueue('mails', 'send')).not.toHaveProperty('completed');
  });

  test('keeps few tables for queues that do not exist, and has such a queue once it exists', async () => {
    const it = await setUp();
    const { id } = await it.mails.enqueue({ value: 'a' });
    const added = vi.spyOn(SortedRows.prototype, 'add');
    onTestFinished(() => added.mockRestore());
    const value = `{"outcome":"completed","finishedMs":${Date.now()},"deliveries":1}`;
    const steps = it.broker.client().topic('mails.steps', utf8);
    await steps.appendBatch(texts(3_000).map((queue) => ({ key: `q${queue}/~${id}`, value })));
    await it.run();
    expect(await it.completed()).toBe(1);
    expect(new Set(added.mock.contexts).size).toBeLessThan(300);
    await it.admin.ensureQueue({ topic: 'mails', name: 'q2999', history: true });
    expect(await it.admin.describeQueue('mails', 'q2999', { completed: true })).toMatchObject({ completed: 1 });
  });

  test('follows the eviction', async () => {
    const { start } = Broker;
    const spy = vi
      .spyOn(Broker, 'start')
      .mockImplementation((options, ...rest) => start({ ...options, historyStreamsMax: 100 }, ...rest));
    onTestFinished(() => spy.mockRestore());
    const it = await setUp();
    await it.fill(texts(250));
    await it.run();
    await sleep(5_000);
    expect([await it.completed(), (await it.list({ state: 'completed' })).length]).toEqual([100, 100]);
  });

  test('leaves out other queues and an earlier topic of the name, and is 0 without history', async () => {
    const it = await setUp();
    await it.fill(texts(5));
    await it.run();
    await it.admin.ensureQueue({ topic: 'mails', name: 'other', history: true });
    expect(await it.admin.describeQueue('mails', 'other', { completed: true })).toMatchObject({ completed: 0 });
    await it.admin.setQueue('mails', 'send', { history: false });
    expect(await it.completed()).toBe(0);
    await expect(it.list({ state: 'completed' })).rejects.toThrow('keeps no finished jobs');
    await it.admin.setQueue('mails', 'send', { history: true });
    expect(await it.completed()).toBe(5);
    await it.admin.deleteTopic('mails');
    await it.create();
    expect(await it.completed()).toBe(0);
  });
});

describe.each([1, 3])('with %i partitions, a list', (partitions) => {
  const WINDOWS = [
    [0, 50],
    [200, 50],
    [777, 1_200],
    [2_490, 50],
    [9_000, 50],
  ] as const;

  test.each(['waiting', 'postponed', 'dead'] as const)('of %s jobs has any window from either end', async (state) => {
    const it = await setUp({ topic: { partitions } });
    const all = texts(2_500);
    await it.fill(all);
    if (state === 'dead') await it.run((job) => job.reject('no'));
    if (state === 'postponed') await it.run((job) => job.postpone({ afterMs: DAY_MS }));
    for (const [skip, count] of WINDOWS) {
      expect(await it.values({ state, skip, count })).toEqual(all.slice(skip, skip + count));
      expect(await it.values({ state, skip, count, newest: true })).toEqual(all.toReversed().slice(skip, skip + count));
    }
    expect((await it.list({ state, skip: 2_300 })).length).toBe(200);
  });

  test('of completed jobs has any window, in the order in which they ended', async () => {
    const it = await setUp({ topic: { partitions } });
    await it.fill(texts(2_500));
    await it.run(({ value }) => sleep(Number(value) % 7, value));
    const all = await it.list({ state: 'completed', values: true });
    expect(new Set(all.map(({ job }) => job)).size).toBe(2_500);
    expect(all.filter(({ record, result }) => record!.value !== result)).toEqual([]);
    expect(all).toEqual(all.toSorted((a, b) => b.finishedMs! - a.finishedMs!));
    const values = all.map(({ result }) => result);
    for (const [skip, count] of WINDOWS) {
      expect(await it.values({ state: 'completed', skip, count })).toEqual(values.slice(skip, skip + count));
      const oldest = await it.values({ state: 'finished', skip, count, newest: false });
      expect(oldest).toEqual(values.toReversed().slice(skip, skip + count));
    }
  });

  test('has the values of carried jobs, and of dead jobs whose records are gone', async () => {
    const it = await setUp({ topic: { partitions, retention: { maxAgeMs: DAY_MS } } });
    await it.fill(texts(700));
    await it.run((job) => (Number(job.value) < 600 ? job.postpone({ afterMs: 80 * DAY_MS }) : job.reject('no')));
    await it.broker.advance(3 * DAY_MS);
    const isTrimmed = async () =>
      (await it.admin.describeTopic('mails')).partitions.every((p) => p.earliest === p.tail);
    await eventually(isTrimmed, { what: 'the trim', timeoutMs: 300_000 });
    const carried = await it.values({ state: 'postponed', newest: true });
    expect(carried.toSorted()).toEqual(texts(600).sort());
    expect(await it.values({ state: 'postponed', newest: true, skip: 400, count: 9 })).toEqual(carried.slice(400, 409));
    expect((await it.values({ state: 'dead' })).sort()).toEqual(texts(100, 600));
  });
});

test('a list of 5,000 jobs without a count takes eight requests, of which the first is short', async () => {
  const it = await setUp();
  await it.fill(texts(5_000));
  const lists = vi.spyOn(JobOperations.prototype, 'list');
  onTestFinished(() => lists.mockRestore());
  expect(await it.list({ state: 'waiting' })).toHaveLength(5_000);
  expect(lists.mock.calls.map(([{ max }]) => max)).toEqual([100, 200, 400, 800, 1_000, 1_000, 1_000, 1_000]);
});

describe('a list with values', () => {
  test('has the largest values whole, in pages that fit a response', async () => {
    const it = await setUp();
    const values = ['a', '\u0001', 'b', 'é', 'c', 'd'].map((char) => char.repeat(1_000_000 / Buffer.byteLength(char)));
    for (const value of values) await it.mails.append({ value });
    await it.broker
      .client()
      .topic('mails')
      .append({ value: Uint8Array.of(0xff, 0) });
    const expected = [...values.map((value) => Buffer.from(value)), Buffer.of(0xff, 0)];
    const page = await it.admin.run('listJobs', { ...QUEUE, state: 'waiting', values: true });
    expect([page.jobs.length, page.next]).toEqual([2, expect.any(String)]);
    for (const state of ['waiting', 'completed'] as const) {
      const jobs = (await it.list({ state, values: true, newest: true })).toSorted((a, b) => a.offset - b.offset);
      const isWhole = jobs.map(({ record }, at) => Buffer.from(record!.value, record!.encoding).equals(expected[at]!));
      expect(isWhole).toEqual(expected.map(() => true));
      const worker = it.broker
        .client()
        .topic('mails')
        .queue('send')
        .work(() => undefined);
      await it.broker.idle();
      await worker.drain();
    }
  });

  test('fills its pages, and passes a record whose headers fit into none', async () => {
    const it = await setUp();
    const headers = Array.from({ length: 200_000 }, () => ({ key: 'h', value: new Uint8Array(0) }));
    const batch = encodeRecordBatch([{ value: Uint8Array.of(1), headers }], { nowMs: 1, crc32c, isStored: true });
    // The client would refuse so many headers.
    const { append } = Produce.prototype;
    const spy = vi.spyOn(Produce.prototype, 'append').mockImplementation(function (this: Produce, request, caller) {
      spy.mockRestore();
      return append.call(this, { ...request, batch }, caller);
    });
    await it.mails.append({ value: 'replaced' });
    for (let run = 0; run < 10; run += 1)
      await it.mails.appendBatch(texts(100).map(() => ({ value: 'v'.repeat(4_000) })));
    const { jobs } = await it.admin.run('listJobs', { ...QUEUE, state: 'waiting', values: true, max: 1_000 });
    expect(jobs[0]).toMatchObject({ missing: [{ part: 'record', reason: 'is too large for a list' }] });
    expect(JSON.stringify(jobs).length / (3 * 1024 * 1024)).toBeCloseTo(1, 2);
  });

  test('of 1,000 jobs that were appended one by one takes a few reads', async () => {
    const it = await setUp();
    for (const value of texts(1_000)) await it.mails.append({ value });
    for (const state of ['waiting', 'completed'] as const) {
      await it.completed();
      const reads = vi.spyOn(Reads.prototype, 'read');
      expect(await it.values({ state, newest: true, count: 1_000 })).toHaveLength(1_000);
      expect(reads.mock.calls.length).toBeLessThan(10);
      reads.mockRestore();
      await it.run();
    }
  });

  test('lists no job twice while others arrive and leave, and says which records are gone', async () => {
    const it = await setUp({ topic: { partitions: 2 } });
    await it.fill(texts(200));
    const fields = { ...QUEUE, state: 'waiting', values: true, newest: true, max: 120 };
    const first = await it.admin.run('listJobs', fields);
    await it.admin.dropJobs('mails', 'send', { job: first.jobs[0]!.job });
    await it.fill(texts(50, 200));
    const second = await it.admin.run('listJobs', { ...fields, after: first.next });
    expect([...first.jobs, ...second.jobs].map(({ record }) => record!.value)).toEqual(texts(200).reverse());
    expect(second.next).toBeUndefined();
    await expect(it.admin.run('listJobs', { ...fields, newest: false, after: first.next })).rejects.toThrow('order');
    await it.run();
    await it.admin.trim('mails', 1, 0);
    const gone = (await it.list({ state: 'completed', values: true })).filter(({ record }) => record === undefined);
    expect(gone).toMatchObject([{ result: '0', missing: [{ part: 'record' }] }]);
  });

  test('passes the history of a job that the topic does not have', async () => {
    const it = await setUp();
    const { id } = await it.mails.enqueue({ value: 'a' });
    await it.run();
    const value = `{"outcome":"completed","finishedMs":${Date.now() + 1},"deliveries":1}`;
    const steps = it.broker.client().topic('mails.steps', utf8);
    await steps.appendBatch([1, 9].map((offset) => ({ key: `send/~${id.replace(/\d+$/, `${offset}`)}`, value })));
    expect(await it.values({ state: 'completed' })).toEqual([undefined, undefined, 'a']);
    expect(await it.remove({ all: true })).toBe(3);
  });

  test('needs `read`, and a removal needs `manage` on both topics', async () => {
    const it = await setUp();
    const { admin } = await it.userWith('worker', { work: ['mails'], manage: ['mails'] });
    const forbidden = { code: 'FORBIDDEN' };
    await expect(listOf(admin.listJobs('mails', 'send', { values: true }))).rejects.toMatchObject(forbidden);
    await expect(admin.removeCompletedJobs('mails', 'send', { all: true })).rejects.toMatchObject(forbidden);
    expect(await listOf(admin.listJobs('mails', 'send', { state: 'completed' }))).toEqual([]);
    const page = await it.userWith('page', { work: ['mails'], read: ['mails'], manage: ['mails', 'mails.steps'] });
    expect(await listOf(page.admin.listJobs('mails', 'send', { values: true }))).toEqual([]);
    expect(await page.admin.removeCompletedJobs('mails', 'send', { all: true })).toBe(0);
  });
});

test('jobs have their names and the start of their latest attempt, also after a snapshot and a restart', async () => {
  const it = await setUp({ queue: { backoffMs: [DAY_MS] } });
  const names = ['running', 'postponed', 'dead', 'completed'] as const;
  await it.mails.enqueue(names.map((name) => ({ value: name, name })));
  await sleep(5_000);
  expect((await it.list({})).map(({ name, startedMs }) => [name, startedMs])).toEqual(names.map((n) => [n, undefined]));
  const beganMs = Date.now();
  it.work(async (job) => {
    await sleep(job.value === 'running' ? 20_000 : 2_000);
    if (job.value === 'postponed') throw new Error('down');
    if (job.value === 'dead') await job.reject('no');
  });
  await sleep(3_000);
  await it.admin.snapshot('mails', 0);
  await it.broker.kill('leader', 'mails');
  await it.broker.restart();
  for (const state of names) {
    const [job] = await it.list({ state, newest: true });
    expect(job).toMatchObject({ name: state, startedMs: expect.closeTo(beganMs, -3) });
    expect(await it.admin.getJob('mails', 'send', job!.job)).toMatchObject({ startedMs: job!.startedMs });
  }
});

describe('removing completed jobs', () => {
  test('takes one, the old ones or all, with their results, steps and answers', async () => {
    const it = await setUp({ nodes: 3, topic: { partitions: 2 } });
    const streams = async () => (await listOf(it.admin.listStreams('mails.steps'))).map(({ stream }) => stream);
    const [asker, sleeper, dropped] = await it.mails.enqueue(['ask', 'sleep', 'drop'].map((value) => ({ value })));
    await it.admin.dropJobs('mails', 'send', { job: dropped!.id });
    await it.queue.answer(asker!.id, 'approval', true);
    const handler = async (job: Job<string, string>): Promise<string> => {
      if (job.value === 'ask') await job.waitFor('approval');
      if (job.value === 'sleep') await job.sleep('rest', 5 * DAY_MS);
      return job.value.endsWith('00') ? await job.step('render', () => job.value) : job.value;
    };
    await it.fill(texts(1_200));
    await it.run(handler);
    await it.broker.advance(DAY_MS);
    await it.fill(texts(30));
    await it.run(handler);

    for (const other of [sleeper, dropped]) expect(await it.remove({ job: other!.id })).toBe(0);
    expect([await it.remove({ job: asker!.id }), await it.remove({ job: asker!.id })]).toEqual([1, 0]);
    expect((await streams()).filter((stream) => stream.split('/')[1]!.replace('~', '') === asker!.id)).toEqual([]);
    await expect(it.queue.result(asker!.id)).rejects.toMatchObject({ code: 'RESULT_UNAVAILABLE' });
    expect(await it.remove({ olderThanMs: DAY_MS / 2, count: 50 })).toBe(50);
    expect([await it.remove({ olderThanMs: DAY_MS / 2 }), await it.completed()]).toEqual([1_150, 30]);
    expect([await it.remove({ all: true }), await it.completed()]).toEqual([30, 0]);
    await it.broker.kill('leader', 'mails');
    await it.broker.restart();
    expect(await it.completed()).toBe(0);
    expect((await streams()).sort()).toEqual([`send/${sleeper!.id}`, `send/~${dropped!.id}`]);
    for (const options of [{}, { all: false }, { all: true, olderThanMs: 1 }])
      await expect(it.remove(options)).rejects.toThrow('Give one of');
  });

  test('includes a job that has just completed, and ends in a busy queue', async () => {
    const it = await setUp();
    it.work(() => sleep(1), 5);
    const { id } = await it.mails.enqueue({ value: 'a' });
    await it.queue.result(id);
    expect(await it.remove({ job: id })).toBe(1);
    await it.mails.appendBatch(texts(3_000).map((value) => ({ value })));
    await sleep(100);
    const removed = await it.remove({ all: true });
    await it.broker.idle();
    expect(removed).toBeLessThan(3_000);
    expect(await it.completed()).toBe(3_000 - removed);
  });
});

test('JOB_FAILED has the reason for callers who may see errors', async () => {
  const it = await setUp({ topic: { streams: true } });
  const reason = `card declined ${'x'.repeat(400)}`;
  await it.mails.enqueue({ value: 'a', name: 'ada' });
  await it.run((job) => job.reject(reason));
  const failureOf = async (user: string, rights: Rights) =>
    (await it.userWith(user, rights))
      .topic('mails')
      .queue('send')
      .result({ name: 'ada' })
      .then(
        () => expect.fail('the job has completed'),
        (error: LogError) => error,
      );
  for (const right of ['work', 'jobs']) {
    const expected = {
      code: 'JOB_FAILED',
      message: expect.stringContaining(`is dead: ${reason}`),
      details: { reason },
    };
    expect(await failureOf(right, { [right]: ['mails'] })).toMatchObject(expected);
  }
  const { code, message, details } = await failureOf('reader', { read: ['mails/ada'] });
  expect([code, JSON.stringify([message, details])]).toEqual(['JOB_FAILED', expect.not.stringContaining('card')]);
});

test('HTTP has all fields, and counts and values on request', async () => {
  const it = await setUp({ listen: true });
  const { id } = await it.mails.enqueue({ value: 'a', name: 'ada' });
  await it.run((job) => job.reject('no address'));
  const get = async (path: string): Promise<string> => {
    const response = await fetch(
      `${it.broker.url!.replace(/^ws/, 'http').replace(/(:\d+).*/, '$1')}/v1/topics/mails/queues/send${path}`,
    );
    expect(response.status, path).toBe(200);
    return await response.text();
  };
  for (const [path, parameter, field] of [
    ['?', 'completed', 'completed'],
    ['/jobs?state=dead&', 'values', 'record'],
  ]) {
    expect(await get(path!)).not.toContain(`"${field}":`);
    expect(await get(`${path}${parameter}=true`)).toContain(`"${field}":`);
  }
  for (const [path, field] of [
    ['/jobs?state=dead', 'startedMs'],
    ['/jobs?state=dead&newest=true', 'name'],
    [`/jobs/${id}`, 'startedMs'],
    [`/result?job=${id}`, 'error'],
  ]) {
    expect(await get(path!)).toContain(`"${field}":`);
  }
});

test('a restore keeps the count, the list and a fractional rate', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'mails', partitions: 2 });
  await source.admin.ensureQueue({ topic: 'mails', name: 'send', history: true, ratePerKey: 1 / 60 });
  const mails = source.topic('mails', utf8);
  const [removed] = await mails.enqueue(texts(20).map((value) => ({ value, key: value })));
  mails.queue('send').work(({ value }) => value);
  await scene.eu.idle();
  await source.admin.removeCompletedJobs('mails', 'send', { job: removed!.id });
  await scene.save();
  await scene.restore();
  const info = await target.admin.describeQueue('mails', 'send', { completed: true });
  expect(info).toMatchObject({ completed: 19, ratePerKey: 1 / 60 });
  const [before, after] = [source, target].map(({ admin }) =>
    listOf(admin.listJobs('mails', 'send', { state: 'completed', values: true })),
  );
  expect(await after).toEqual(await before);
});
