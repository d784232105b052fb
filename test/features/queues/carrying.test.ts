/** A waiting job pins nothing: retention passes it, and it stays the same job. */
// @module-tag slow

import { expect, onTestFinished, test, vi } from 'vitest';
import { type Job, type RetentionSpec, utf8 } from '../../../src/client/index.ts';
import { Reads } from '../../../src/partition/reads.ts';
import type { QueueSettings } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';
import { markedJobsOf } from './earlier/stream-names.ts';

const DAY = 86_400_000;
/** The mark of a job has a delay of at most 90 days. */
const RELEASED_DELAY = 80 * DAY;
const SCAN_BYTES = 256 * 1024;
const WEEK: RetentionSpec = { maxAgeMs: 7 * DAY };

interface Setup {
  readonly retention?: RetentionSpec;
  readonly queue?: Partial<QueueSettings>;
  readonly nodes?: 3;
  readonly streams?: true;
}

/** Jobs whose values begin with `sleep` do so for 200 days, `ask` waits for an answer, and `fail` dies once awake. */
async function mailer({ retention = WEEK, queue: settings, nodes, streams }: Setup = {}) {
  const broker = await testBroker({ nodes: nodes ?? 1 });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.ensureTopic({ name: 'mails', retention, ...(streams && { streams }) });
  await admin.ensureQueue({ topic: 'mails', name: 'send', steps: true, maxDeliveries: 1, ...settings });
  const mails = client.topic('mails', utf8);
  const done: Job<string, string>[] = [];
  const state = { steps: 0, isFixed: false };
  const handler = async (job: Job<string, string>): Promise<void> => {
    if (job.value.startsWith('plain')) return;
    await job.step('render', () => (state.steps += 1));
    if (job.value.startsWith('sleep')) await job.sleep('grace', 200 * DAY);
    if (job.value === 'ask') await job.waitFor('approval');
    if (job.value.endsWith('fail') && !state.isFixed) throw new Error('no such mailbox');
    done.push(job);
  };
  const work = (name: string) => mails.queue(name).work(handler, { concurrency: 50, onFailed: () => undefined });
  work('send');
  const add = async (value: string, key?: string): Promise<string> => {
    const { id } = await mails.enqueue({ value, headers: { lang: 'de' }, ...(key && { key }) });
    await broker.idle();
    return id;
  };
  const pass = async (days: number): Promise<void> => {
    await mails.append({ value: 'plain' });
    await broker.idle();
    for (let left = 2; left > 0; left -= 1) await broker.advance((days * DAY) / 2);
  };
  /** Lets retention remove all records that exist now. */
  const expire = async (): Promise<void> => {
    const { offset } = await mails.tail(0);
    await pass(16);
    await eventually(async () => (await mails.tail(0)).earliest > offset, { what: 'the trim' });
  };
  const wake = async (): Promise<string[]> => {
    await broker.advance(200 * DAY);
    await broker.idle();
    return done.map(({ value }) => value);
  };
  return { broker, client, admin, mails, done, state, work, add, pass, expire, wake };
}

test('a search by name finds carried jobs whose offsets are far apart, and dead jobs without a record', async () => {
  const it = await mailer();
  const add = async (value: string, key: string): Promise<string> =>
    (await it.mails.enqueue({ value, key, name: 'welcome' })).id;
  const first = await add('sleep', 'ada');
  await it.mails.appendBatch(Array.from({ length: 4_100 }, () => ({ value: 'plain' })));
  const [second, dead] = [await add('sleep', 'bob'), await add('fail', 'eve')];
  await it.add('sleep', 'unnamed');
  await it.expire();
  const found = await listOf(it.admin.findJobs('mails', 'send', { name: 'welcome' }));
  expect(found.map(({ job, name, key }) => `${key} ${name} ${job}`).sort()).toEqual([
    `ada welcome ${first}`,
    `bob welcome ${second}`,
    `eve welcome ${dead}`,
  ]);
});

test.each([
  ['age', WEEK],
  ['`settled`', { settled: true }],
])('retention by %s passes sleeping jobs again and again, and they keep all that they had', async (_, retention) => {
  const it = await mailer({ retention, nodes: 3 });
  const [sleeper, asker] = [await it.add('sleep', 'ada'), await it.add('ask', 'bob')];
  const before = await it.admin.getJob('mails', 'send', sleeper);
  const listed = await listOf(it.admin.listJobs('mails', 'send'));
  await it.expire();
  await it.broker.kill('leader', 'mails');
  await it.expire();
  await it.broker.restart();
  await it.expire();

  expect((await it.mails.read({ from: 'earliest' })).records).toEqual([]);
  expect(await it.admin.getJob('mails', 'send', sleeper)).toEqual(before);
  expect(await listOf(it.admin.listJobs('mails', 'send'))).toEqual(listed);
  expect(await listOf(it.admin.findJobs('mails', 'send', 'bob'))).toMatchObject([{ job: asker, key: 'bob' }]);
  await it.mails.queue('send').answer(asker, 'approval', true);
  await it.broker.idle();
  expect(await it.wake()).toEqual(['ask', 'sleep']);
  expect(it.done[1]).toMatchObject({ id: sleeper, key: 'ada', headers: [{ key: 'lang' }] });
  expect(it.state.steps).toBe(2);
});

test('a carried job dies with its value, is redriven, or is canceled', async () => {
  const it = await mailer();
  const [dying, canceled] = [await it.add('sleep and fail'), await it.add('sleep')];
  await it.expire();
  expect(await it.admin.dropJobs('mails', 'send', { job: canceled })).toBe(1);
  await it.admin.setRetention('mails.dead', {});
  expect(await it.wake()).toEqual([]);
  await it.expire();
  expect(await it.admin.getJob('mails', 'send', dying)).toMatchObject({
    state: 'dead',
    record: { value: 'sleep and fail' },
  });
  it.state.isFixed = true;
  await it.admin.redriveQueue('mails', 'send');
  await it.broker.idle();
  expect(it.done).toMatchObject([{ id: dying, value: 'sleep and fail' }]);
});

test('a job stays while any queue has it', async () => {
  const it = await mailer();
  await it.admin.ensureQueue({ topic: 'mails', name: 'audit', steps: true });
  it.work('audit');
  const job = await it.add('sleep');
  await it.expire();
  await it.admin.dropJobs('mails', 'send', { job });
  await it.expire();
  expect(await it.wake()).toEqual(['sleep']);
});

test('a carried job holds back its key, even if the queue becomes ordered only later', async () => {
  const it = await mailer();
  await it.add('sleep', 'ada');
  await it.expire();
  await it.admin.setQueue('mails', 'send', { order: 'key' });
  await it.mails.appendBatch([
    { value: 'behind', key: 'ada' },
    { value: 'beside', key: 'bob' },
  ]);
  await eventually(() => it.done.length > 0, { what: 'the job of the other key' });
  await it.broker.advance(200 * DAY);
  await eventually(() => it.done.length === 3, { what: 'all jobs' });
  expect(it.done.map(({ value }) => value)).toEqual(['beside', 'sleep', 'behind']);
});

test('retention passes the jobs behind a sleeping one of their key, and they keep their order', async () => {
  const it = await mailer({ queue: { order: 'key' }, nodes: 3 });
  const enqueue = (value: string, options = {}) => it.mails.enqueue({ key: 'ada', value, ...options });
  const sleeper = await it.add('sleep', 'ada');
  const [first, canceled] = [await enqueue('first'), await enqueue('canceled')];
  await enqueue('second');
  await it.expire();
  await enqueue('third');
  await it.broker.kill('leader', 'mails');
  await it.expire();
  await it.broker.restart();
  expect(await it.admin.getJob('mails', 'send', first.id)).toMatchObject({
    state: 'waiting',
    record: { value: 'first' },
    waitsFor: { blockedBy: 'order', behind: sleeper },
  });
  expect(await it.admin.dropJobs('mails', 'send', { job: canceled.id })).toBe(1);
  await enqueue('fourth');
  await enqueue('delayed', { afterMs: DAY });
  await enqueue('urgent', { priority: 1 });
  await it.expire();
  await it.mails.enqueue({ key: 'bob', value: 'other' });
  await eventually(() => it.done.length > 0, { what: 'the other key' });
  await it.broker.advance(200 * DAY);
  expect(await it.wake()).toEqual(['other', 'sleep', 'urgent', 'delayed', 'first', 'second', 'third', 'fourth']);
  expect(it.done.map(({ deliveries }) => deliveries)).toEqual(it.done.map(() => 1));
});

test('a job that has overtaken others keeps their key while it sleeps, also for the next leader', async () => {
  const it = await mailer({ queue: { order: 'key' } });
  const asker = await it.add('ask', 'ada');
  await it.mails.enqueue([
    { key: 'ada', value: 'first' },
    { key: 'ada', value: 'sleep', priority: 1 },
  ]);
  await it.mails.queue('send').answer(asker, 'approval', true);
  await eventually(() => it.state.steps === 2, { what: 'the urgent job' });
  await it.expire();
  await it.broker.kill('leader', 'mails');
  await it.broker.restart();
  await it.broker.advance(DAY);
  expect(await it.wake()).toEqual(['ask', 'sleep', 'first']);
});

test('the jobs that retention has passed behind a sleeping one run when the queue is no longer ordered', async () => {
  const it = await mailer({ queue: { order: 'key' } });
  await it.add('sleep', 'ada');
  await it.mails.enqueue({ key: 'ada', value: 'behind' });
  await it.expire();
  await it.admin.setQueue('mails', 'send', { order: 'none' });
  await eventually(() => it.done.length > 0, { what: 'the job' });
  expect(await it.wake()).toEqual(['behind', 'sleep']);
});

test.each([
  ['ordered', 'key'],
  ['no longer ordered', 'none'],
] as const)('deleting a stream ends the jobs behind its sleeping one, in a queue that is %s', async (_, order) => {
  const it = await mailer({ queue: { order: 'key' }, streams: true });
  for (const key of ['ada', 'bob']) await it.add('sleep', key);
  await it.mails.enqueue({ key: 'ada', value: 'deleted' });
  await it.mails.enqueue({ key: 'bob', value: 'kept' });
  await it.expire();
  await it.admin.setQueue('mails', 'send', { order, paused: true });
  await it.mails.stream('ada').delete();
  await it.mails.enqueue({ key: 'ada', value: 'later' });
  await it.admin.setQueue('mails', 'send', { paused: false });
  await it.broker.advance(1_000);
  expect((await it.wake()).filter((value) => value !== 'sleep').sort()).toEqual(['kept', 'later']);
});

test('an explicit trim removes the carried jobs below its offset, and no others', async () => {
  const it = await mailer();
  await it.add('sleep 0');
  await it.add('sleep 1');
  await it.expire();
  await it.admin.trim('mails', 1);
  await it.expire();
  expect(await it.wake()).toEqual(['sleep 1']);
});

test('deleting a stream that retention has emptied ends its carried job', async () => {
  const it = await mailer({ streams: true });
  await it.add('sleep ada', 'ada');
  await it.add('sleep bob', 'bob');
  await it.expire();
  await it.mails.stream('ada').delete();
  for (const name of ['ada', 'eve']) {
    await expect(it.mails.stream(name).delete()).rejects.toMatchObject({ code: 'NOT_FOUND' });
  }
  await it.expire();
  expect(await it.wake()).toEqual(['sleep bob']);
});

test('a stream does not expire while it has a carried job', async () => {
  const it = await mailer({ streams: true, retention: { maxAgeMs: 7 * DAY, streamIdleMs: DAY } });
  await it.add('sleep', 'ada');
  await it.expire();
  await it.add('plain', 'ada');
  await it.pass(4);
  await it.broker.advance(DAY);
  await it.expire();
  expect(await it.wake()).toEqual(['sleep']);
});

test('a carried job keeps its name, whatever else its stream gets, until the stream is deleted', async () => {
  const it = await mailer({ streams: true });
  const marked = await markedJobsOf(it.broker);
  const enqueue = (name: string, value: string, replace = false) =>
    marked({ name, value, afterMs: RELEASED_DELAY, replace });
  const { id } = await enqueue('kept', 'first');
  await enqueue('replaced', 'old');
  await enqueue('deleted', 'old');
  await it.expire();
  expect(await enqueue('kept', 'second')).toEqual({ id, isNew: false });
  expect(await it.admin.getJob('mails', 'send', { name: 'kept' })).toMatchObject({ job: id });
  await enqueue('replaced', 'new', true);
  await it.mails.stream('deleted').delete();
  expect(await enqueue('deleted', 'again')).toMatchObject({ isNew: true });
  await it.admin.setRetention('mails', {});
  await it.add('plain', 'kept');
  expect((await it.wake()).toSorted()).toEqual(['again', 'first', 'new']);
});

/** Keeps the scanner from reading these offsets, which no queue reads any more. */
function stallScan(isStalled: (offset: number) => boolean) {
  const { read } = Reads.prototype;
  const stalls = { count: 0 };
  const spy = vi.spyOn(Reads.prototype, 'read').mockImplementation(function (this: Reads, offset, bytesMax) {
    if (!this.hasStreams || !isStalled(offset) || bytesMax !== SCAN_BYTES) return read.call(this, offset, bytesMax);
    stalls.count += 1;
    return Promise.resolve({ kind: 'busy', file: undefined, position: undefined });
  });
  onTestFinished(() => spy.mockRestore());
  return { began: () => eventually(() => stalls.count > 0, { what: 'the scan' }), end: () => spy.mockRestore() };
}

test('the scan before the first carried name holds back no job and no call', async () => {
  const it = await mailer({ streams: true });
  const marked = await markedJobsOf(it.broker);
  const enqueue = (name: string, value: string, replace = false) =>
    marked({ name, value, afterMs: RELEASED_DELAY, replace });
  const kept = await enqueue('kept', 'first');
  await enqueue('replaced', 'old');
  await it.add('plain');
  for (let at = 0; at < 2; at += 1) await it.add('plain'.padEnd(SCAN_BYTES));
  const scan = stallScan((offset) => offset > 1 && offset <= 4);
  await it.pass(16);
  await scan.began();

  await it.add('fresh');
  expect(it.done.map(({ value }) => value)).toEqual(['fresh']);
  expect(await enqueue('kept', 'second')).toEqual({ id: kept.id, isNew: false });
  const { id } = await enqueue('replaced', 'new', true);
  expect(await it.admin.getJob('mails', 'send', { name: 'replaced' })).toMatchObject({ job: id });
  expect((await it.mails.tail(0)).earliest).toBe(0);

  scan.end();
  await it.expire();
  expect(await enqueue('kept', 'third')).toEqual({ id: kept.id, isNew: false });
  expect(await enqueue('replaced', 'newer')).toEqual({ id, isNew: false });
  expect((await it.wake()).toSorted()).toEqual(['first', 'fresh', 'new']);
});

test('a size limit carries a named job without waiting for the end of that scan', async () => {
  const it = await mailer({ streams: true });
  const marked = await markedJobsOf(it.broker);
  const enqueue = (value: string) => marked({ name: 'kept', value, afterMs: RELEASED_DELAY });
  const { id } = await enqueue('first');
  for (let at = 0; at < 2; at += 1) await it.add('plain'.padEnd(SCAN_BYTES));
  const scan = stallScan((offset) => offset > 0 && offset <= 2);
  await it.pass(16);
  await scan.began();
  await it.add('plain'.padEnd(SCAN_BYTES));
  await it.admin.setRetention('mails', { maxBytes: 100_000 });
  await it.broker.advance(10_000);
  await eventually(async () => (await it.mails.tail(0)).earliest > 0, { what: 'the trim' });
  scan.end();
  expect(await enqueue('second')).toEqual({ id, isNew: false });
  expect(await it.wake()).toEqual(['first']);
});

test('a job whose stream was deleted is canceled instead of carried, and frees its name', async () => {
  const it = await mailer({ streams: true });
  const marked = await markedJobsOf(it.broker);
  const enqueue = (name: string, value: string) => marked({ name, value, afterMs: RELEASED_DELAY });
  await enqueue('kept', 'first');
  await enqueue('deleted', 'old');
  await it.broker.idle();
  await it.mails.stream('deleted').delete();
  await it.expire();
  expect(await enqueue('deleted', 'again')).toMatchObject({ isNew: true });
  expect((await it.wake()).toSorted()).toEqual(['again', 'first']);
});

test('a carried job keeps all its options', async () => {
  const it = await mailer();
  const job = { key: 'ada', name: 'renewal', afterMs: 150 * DAY, priority: 3, maxDeliveries: 4 };
  const { id } = await it.mails.enqueue({ ...job, value: 'first' });
  await it.mails.enqueue({ ...job, key: 'bob', value: 'old' });
  await it.expire();
  await it.expire();
  expect(await it.mails.enqueue({ ...job, value: 'second' })).toEqual({ id, isNew: false });
  expect(await it.admin.getJob('mails', 'send', id)).toMatchObject({ name: 'renewal', priority: 3, maxDeliveries: 4 });
  await it.mails.enqueue({ ...job, key: 'bob', value: 'new', replace: true });
  expect((await it.wake()).toSorted()).toEqual(['first', 'new']);
  expect(it.done.map(({ name }) => name)).toEqual(['renewal', 'renewal']);
});

test('thousands of carried jobs come due at once, and each runs once', async () => {
  const it = await mailer();
  await it.admin.ensureTopic({ name: 'bulk', retention: WEEK });
  await it.admin.ensureQueue({ topic: 'bulk', name: 'send' });
  const bulk = it.client.topic('bulk', utf8);
  const values = Array.from({ length: 3_000 }, (_, at) => `${at}`.padEnd(100));
  const ran: string[] = [];
  let isDue = false;
  bulk
    .queue('send')
    .work((job) => (isDue ? void ran.push(job.value) : job.postpone({ afterMs: 100 * DAY })), { concurrency: 500 });
  await bulk.appendBatch(values.map((value) => ({ value })));
  await it.broker.idle();
  await it.pass(16);
  await eventually(async () => (await bulk.tail(0)).earliest === values.length, { what: 'the trim' });
  isDue = true;
  await it.wake();
  expect(ran.toSorted()).toEqual(values.toSorted());
});
