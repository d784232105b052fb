// @module-tag slow
/** Jobs whose name or delay is a mark in their record, as releases up to 0.11.0 stored them on topics with streams. */

import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Job, Reject, utf8 } from '../../../../src/client/index.ts';
import { JOB_HEADER, type QueueSettings } from '../../../../src/protocol/index.ts';
import { type TestBrokerOptions, testBroker } from '../../../../src/testing/index.ts';
import { listOf } from '../../../support/copies.ts';
import { eventually } from '../../../support/eventually.ts';
import { markedJobsOf, markedRecord } from './stream-names.ts';

const DAY_MS = 86_400_000;
const name = 'order-7';
const replace = true;

async function setUp(settings: Partial<QueueSettings> = {}, options: TestBrokerOptions = {}, streams = true) {
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'mails', streams });
  await admin.ensureQueue({ topic: 'mails', name: 'send', steps: true, backoffMs: [DAY_MS], ...settings });
  const mails = client.topic('mails', utf8);
  const queue = mails.queue('send');
  const ran: string[] = [];
  const work = (handler?: (job: Job<string, string>) => unknown) =>
    queue.work(
      (job) => {
        ran.push(job.value);
        return handler?.(job);
      },
      { onFailed: () => {} },
    );
  const get = () => admin.getJob('mails', 'send', { name });
  const unfinished = async () => (await listOf(admin.listJobs('mails', 'send'))).map(({ job }) => job);
  const counts = async () => Object.values((await admin.describeQueue('mails', 'send')).partitions[0]!.jobs!);
  const drained = () =>
    eventually(async () => (await counts()).every((count) => count === 0), { what: 'an empty queue' });
  return {
    broker,
    client,
    admin,
    mails,
    marked: await markedJobsOf(broker),
    queue,
    ran,
    work,
    get,
    unfinished,
    drained,
  };
}

describe('a name', () => {
  test('that decodeKey() refuses arrives as text, also after a redrive, but such a key is still an error', async () => {
    const { broker, client, admin, mails, marked } = await setUp();
    const topic = client.topic('mails', { ...utf8, decodeKey: (key) => JSON.parse(Buffer.from(key).toString()) });
    const keys: unknown[] = [];
    const handler = ({ key }: Job<string, string>): void => {
      if (keys.push(key) === 1) throw new Reject('not yet');
    };
    topic.queue('send').work(handler, { onFailed: () => {} });
    await marked({ name, value: 'a' });
    await broker.idle();
    await admin.redriveQueue('mails', 'send');
    await broker.idle();
    expect(keys).toEqual([name, name]);
    expect((await topic.read()).records[0]!.key).toBe(name);
    await mails.append({ key: 'no JSON', value: 'b' });
    await expect(topic.read()).rejects.toMatchObject({ code: 'INVALID' });
  });

  test('gives one job to concurrent calls, and stays taken after the job has finished', async () => {
    const { marked, work, drained } = await setUp();
    const seen: unknown[] = [];
    work(({ id, key, headers }) => void seen.push({ id, key, headers }));
    const all = await Promise.all(Array.from({ length: 10 }, () => marked({ name, value: 'a' })));
    const { id } = all[0]!;
    expect(all.map((one) => one.id)).toEqual(Array(10).fill(id));
    expect(all.filter(({ isNew }) => isNew)).toHaveLength(1);
    await drained();
    expect(await marked({ name, value: 'b' })).toEqual({ id, isNew: false });
    expect(seen).toEqual([{ id, key: name, headers: [] }]);
  });

  test('outlasts retention and the idle limit while its job waits, and is free afterward', async () => {
    const { broker, admin, marked, work, drained, ran } = await setUp();
    await admin.setRetention('mails', { maxAgeMs: DAY_MS, streamIdleMs: DAY_MS });
    await marked({ name, value: 'a', afterMs: 3 * DAY_MS });
    await broker.advance(2 * DAY_MS);
    expect(await marked({ name, value: 'b' })).toMatchObject({ isNew: false });
    await broker.advance(2 * DAY_MS);
    work();
    await drained();
    expect(ran).toEqual(['a']);
    await broker.advance(2 * DAY_MS);
    expect(await marked({ name, value: 'c' })).toMatchObject({ isNew: true });
  });

  test('finds and answers its job', async () => {
    const { marked, queue, work, get, drained } = await setUp();
    await expect(get()).rejects.toMatchObject({ code: 'NOT_FOUND' });
    const { id } = await marked({ name, value: 'a' });
    expect(await get()).toMatchObject({ job: id, key: name, state: 'waiting' });
    const answers: unknown[] = [];
    work(async (job) => void answers.push(await job.waitFor('approval')));
    await queue.answer({ name }, 'approval', 5);
    await drained();
    expect(answers).toEqual([5]);
  });

  test('cancels its job without reviving the one that it replaced', async () => {
    const { admin, marked, unfinished } = await setUp();
    expect(await admin.dropJobs('mails', 'send', { name })).toBe(0);
    await marked({ name, value: 'a', afterMs: DAY_MS });
    await marked({ name, value: 'b', afterMs: DAY_MS, replace });
    expect(await admin.dropJobs('mails', 'send', { name })).toBe(1);
    expect(await unfinished()).toEqual([]);
  });

  test('ignores the plain records and markers of its stream, which are delivered as always', async () => {
    const { mails, marked, work, get, drained, ran } = await setUp({ order: 'key' });
    await mails.append({ key: name, value: 'before' });
    const { id } = await marked({ name, value: 'a', replace: true });
    await mails.append({ key: name, value: 'after', headers: { [JOB_HEADER]: 'of the application' } });
    expect(await marked({ name, value: 'b' })).toEqual({ id, isNew: false });
    await mails.stream(name).close();
    expect((await get()).job).toBe(id);
    work();
    await drained();
    expect(ran).toEqual(['before', 'a', 'after']);
  });

  test('is freed by deleting its stream, and the delayed job does not run', async () => {
    const { admin, marked, work, get, drained, ran } = await setUp();
    await marked({ name, value: 'a', afterMs: 500 });
    expect((await get()).state).toBe('postponed');
    await admin.run('deleteStream', { topic: 'mails', stream: name });
    await expect(get()).rejects.toMatchObject({ code: 'NOT_FOUND' });
    await marked({ name, value: 'b' });
    work();
    await drained();
    expect(ran).toEqual(['b']);
  });

  test('may expire while its job is dead, and a redrive still runs the job', async () => {
    const { admin, marked, work, get, drained, ran } = await setUp();
    work(() => {
      if (ran.length === 1) throw new Reject('no address');
    });
    await marked({ name, value: 'a' });
    await eventually(async () => (await get()).deadLetter !== undefined, { what: 'the dead letter' });
    // The idle limit appends the same marker.
    await admin.run('deleteStream', { topic: 'mails', stream: name });
    expect(await admin.redriveQueue('mails', 'send')).toBe(1);
    await drained();
    expect(ran).toEqual(['a', 'a']);
  });

  test('stays with a job that is redriven from its dead letter, however often it dies', async () => {
    const { broker, admin, marked, work } = await setUp();
    const seen: unknown[] = [];
    work(({ name, headers }) => {
      if (seen.push({ name, headers }) < 3) throw new Reject('no address');
    });
    await marked({ name, value: 'a' });
    await broker.idle();
    await admin.trim('mails', 1);
    for (const _ of [1, 2]) {
      expect(await admin.redriveQueue('mails', 'send')).toBe(1);
      await broker.idle();
    }
    expect(seen).toEqual(Array(3).fill({ name, headers: [] }));
  });
});

describe("a job of today's form", () => {
  test.each([
    ['waits', {}],
    ['is delayed', { afterMs: DAY_MS }],
  ])('finds the name of a marked job taken while that %s, and free afterward', async (_, options) => {
    const { broker, mails, marked, work, ran } = await setUp();
    const { id } = await marked({ name, value: 'old', ...options });
    expect(await mails.enqueue({ name, value: 'duplicate' })).toEqual({ id, isNew: false });
    work();
    await broker.advance(2 * DAY_MS);
    await broker.idle();
    expect(await mails.enqueue({ name, value: 'new' })).toMatchObject({ isNew: true });
    await broker.idle();
    expect(ran).toEqual(['old', 'new']);
  });

  test('finds the name of a marked job taken while that waits for a retry', async () => {
    const { broker, mails, marked, work, get } = await setUp();
    const { id } = await marked({ name, value: 'old' });
    work(() => Promise.reject(new Error('no connection')));
    await broker.idle();
    expect((await get()).state).toBe('postponed');
    expect(await mails.enqueue({ name, value: 'duplicate' })).toEqual({ id, isNew: false });
  });

  test('takes the name of a marked job that has ended, although its record is retained', async () => {
    const { broker, mails, marked, work, get, ran } = await setUp({ history: true });
    await marked({ name, value: 'old' });
    work();
    await broker.idle();
    const { id, isNew } = await mails.enqueue({ name, value: 'new' });
    await broker.idle();
    expect([isNew, ran, (await get()).job]).toEqual([true, ['old', 'new'], id]);
  });
});

describe('a delayed job', () => {
  test('starts on time, as its first delivery, and holds back no other job', async () => {
    const { mails, marked, work, ran } = await setUp({ maxDeliveries: 1 });
    work();
    await marked({ value: 'late', afterMs: 2_000 });
    await mails.enqueue({ value: 'now' });
    await sleep(1_900);
    expect(ran).toEqual(['now']);
    await sleep(200);
    expect(ran).toEqual(['now', 'late']);
  });

  test('keeps its due time across a failover, and runJob() ends the delay', async () => {
    const { broker, admin, mails, marked, work, get, drained, ran } = await setUp({ order: 'key' }, { nodes: 3 });
    const { id } = await marked({ name, value: 'a', afterMs: DAY_MS });
    const { dueMs } = await get();
    await broker.kill('leader', 'mails');
    await mails.append({ key: name, value: 'plain' });
    work();
    await eventually(() => ran.length > 0, { what: 'the plain job' });
    expect(await get()).toMatchObject({ state: 'postponed', dueMs, deliveries: 0 });
    expect(await admin.runJob('mails', 'send', id)).toBe(true);
    await drained();
    expect(ran).toEqual(['plain', 'a']);
  });

  test('does not start early right after its topic was switched to streams', async () => {
    const { admin, marked, work, ran, drained } = await setUp({}, {}, false);
    work();
    await admin.enableStreams('mails');
    await marked({ value: 'a', afterMs: 2_000 });
    await sleep(1_500);
    expect(ran).toEqual([]);
    await drained();
    expect(ran).toEqual(['a']);
  });
});

describe('replace', () => {
  test('debounces, and drops the earlier jobs while there is no worker', async () => {
    const { marked, work, ran, unfinished, drained } = await setUp();
    await marked({ name, value: 'a', afterMs: DAY_MS, replace });
    await sleep(500);
    await marked({ name, value: 'b', replace });
    const { id } = await marked({ name, value: 'c', afterMs: 1_000, replace });
    await sleep(500);
    expect(await unfinished()).toEqual([id]);
    work();
    await drained();
    expect(ran).toEqual(['c']);
  });

  test('lets a running job continue across a failover, and does not retry it', async () => {
    const { broker, marked, work, ran, get, drained } = await setUp({ order: 'key' }, { nodes: 3 });
    let running: { readonly signal: AbortSignal; fail(error: Error): void } | undefined;
    work(
      ({ value, signal }) =>
        value === 'b' ||
        new Promise((_, fail) => {
          running = { signal, fail };
        }),
    );
    await marked({ name, value: 'a' });
    await eventually(() => running !== undefined, { what: 'the first job' });
    await marked({ name, value: 'b', afterMs: 200, replace });
    expect((await get()).state).toBe('postponed');
    await broker.kill('leader', 'mails');
    await sleep(1_000);
    expect([ran, running!.signal.aborted]).toEqual([['a'], false]);
    running!.fail(new Error('no connection'));
    await drained();
    expect(ran).toEqual(['a', 'b']);
  });

  test('keeps a redrive from running the replaced job', async () => {
    const { admin, marked, work, ran, get, drained } = await setUp();
    work(({ value }) => {
      if (value === 'a') throw new Reject('no address');
    });
    await marked({ name, value: 'a' });
    await eventually(async () => (await get()).deadLetter !== undefined, { what: 'the dead letter' });
    await marked({ name, value: 'b', replace });
    await admin.redriveQueue('mails', 'send');
    await drained();
    expect(ran).toEqual(['a', 'b']);
  });
});

test('a named record of an outbox replaces at the commit, and its delay counts from the prepare', async () => {
  const { client, admin, mails, marked, get, unfinished } = await setUp();
  const { id } = await marked({ name, value: 'a' });
  const outbox = client.outbox('orders', { check: () => 'rollback' });
  const prepared = await outbox.prepare({
    topic: mails,
    ...markedRecord({ name, value: 'b', afterMs: DAY_MS }, 'outbox'),
  });
  const dueMs = Date.now() + DAY_MS;
  await sleep(5_000);
  expect((await get()).job).toBe(id);
  expect(await prepared.commit()).toBe('delivered');
  const job = await get();
  expect(job).toMatchObject({ state: 'postponed', record: { value: 'b' } });
  expect(Math.abs(job.dueMs! - dueMs)).toBeLessThan(2_000);
  expect(await admin.dropJobs('mails', 'send', { name })).toBe(1);
  expect(await unfinished()).toEqual([]);
});
