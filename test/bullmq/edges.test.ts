/** Odd options, many objects, shutdowns, and a crash at each write of the calls that need several. */
// @module-tag slow

import { setTimeout as sleep } from 'node:timers/promises';
import { type JobsOptions, Queue } from 'bullmq';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { Appender } from '../../src/bullmq/appender.ts';
import { Cells } from '../../src/bullmq/cells.ts';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { ConnectionCheck } from '../../src/bullmq/options.ts';
import { Turns } from '../../src/bullmq/turns.ts';
import { warnOfVersion } from '../../src/bullmq/version.ts';
import { json, LogError, nodePlatform } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { Application, HOUR_MS, namesOf, TOKEN, until } from './scenarios/application.ts';

const KEEP_LAST = { deduplication: { id: 'x', keepLastIfActive: true } };

let broker: TestBroker;
let app: Application;

beforeEach(async () => {
  broker = await testBroker();
  app = new Application('mails', () => createBackendFactory(broker.client()));
  await app.queue.getVersion();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await using _ = broker;
  await app[Symbol.asyncDispose]();
});

/** Runs a call whose process dies after this many writes of jobs and claims. */
async function crashAfter(writes: number, call: () => Promise<unknown>): Promise<void> {
  let left = writes;
  const [{ append }, { swap }] = [Appender.prototype, Cells.prototype];
  const counted = async <T>(writing: Promise<T>): Promise<T> => {
    const result = await writing;
    if (--left === 0) throw new Error('crash');
    return result;
  };
  vi.spyOn(Appender.prototype, 'append').mockImplementation(function (this: Appender, ...args) {
    return counted(append.apply(this, args));
  });
  vi.spyOn(Cells.prototype, 'swap').mockImplementation(function (this: Cells, cell, value) {
    const swapping = swap.call(this, cell, value);
    return cell.name.startsWith('deduplication/') ? counted(swapping) : swapping;
  });
  await expect(call()).rejects.toThrow('crash');
  vi.restoreAllMocks();
}

test('a large number stays a number in data and progress, as on Redis', async () => {
  const job = await app.queue.add('large', { wei: 2 ** 63 });
  await job.updateProgress({ wei: 1e18 });
  expect(await app.queue.getJob(job.id!)).toMatchObject({ data: { wei: 2 ** 63 }, progress: { wei: 1e18 } });
  expect((await app.take()).data).toEqual({ wei: 2 ** 63 });
});

test.for([1, 2, 3])('a debounce with a jobId leaves one job after a crash at write %i', async (writes) => {
  const add = (jobId: string) =>
    app.queue.add(jobId, {}, { jobId, delay: HOUR_MS, deduplication: { id: 'x', replace: true } });
  await add('old');
  await crashAfter(writes, () => add('crashed'));
  expect(await app.queue.getDelayedCount()).toBeGreaterThan(0);
  await add('new');
  expect(namesOf(await app.queue.getDelayed())).toEqual(['new']);
});

test.for([1, 2, 3])('a kept job runs once after a crash at write %i of its handover', async (writes) => {
  await app.queue.add('first', {}, KEEP_LAST);
  const first = await app.take({ lockDuration: 500 });
  await app.queue.add('kept', {}, { ...KEEP_LAST, removeOnComplete: true });
  await crashAfter(writes, () => first.moveToCompleted(1, TOKEN, false));
  const names: string[] = [];
  app.worker(async ({ name }) => names.push(name));
  await sleep(20_000);
  expect(names.sort()).toEqual(['first', 'kept']);
});

test('a job is kept although the active one ends during add()', async () => {
  await app.queue.add('first', {}, KEEP_LAST);
  const first = await app.take();
  await sleep(100);
  vi.spyOn(Cells.prototype, 'swap').mockImplementationOnce(async function (this: Cells, cell, value) {
    await first.moveToCompleted(1, TOKEN, false);
    return await this.swap(cell, value);
  });
  await app.queue.add('kept', {}, KEEP_LAST);
  expect(namesOf(await app.queue.getWaiting())).toEqual(['kept']);
});

test('concurrent removals of a deduplication key add the kept job once', async () => {
  await app.queue.add('first', {}, KEEP_LAST);
  const first = await app.take();
  await app.queue.add('kept', {}, KEEP_LAST);
  const removals = [1, 2, 3].map(() => app.queue.removeDeduplicationKey('x'));
  await Promise.all([...removals, first.moveToCompleted(1, TOKEN, false)]);
  expect(namesOf(await app.queue.getWaiting())).toEqual(['kept']);
});

test('a refused job blocks neither its deduplication id nor the active job', async () => {
  const addMalformed = () => app.queue.add('malformed', {}, { ...KEEP_LAST, jobId: 'half \ud83d' });
  await expect(addMalformed()).rejects.toMatchObject({ code: 'INVALID' });
  await app.queue.add('first', {}, KEEP_LAST);
  const first = await app.take();
  await expect(addMalformed()).rejects.toMatchObject({ code: 'INVALID' });
  await first.moveToCompleted(1, TOKEN, false);
  expect(namesOf(await app.queue.getJobs())).toEqual(['first']);
});

test('a refused replacement leaves the claim with the earlier job', async () => {
  const add = (jobId: string) =>
    app.queue.add(jobId, {}, { jobId, delay: HOUR_MS, deduplication: { id: 'x', replace: true } });
  await add('old');
  await expect(add('half \ud83d')).rejects.toMatchObject({ code: 'INVALID' });
  await add('new');
  expect(namesOf(await app.queue.getDelayed())).toEqual(['new']);
});

test('the refusal of a kept job is emitted, and lets the active job complete', async () => {
  await app.queue.add('first', {}, KEEP_LAST);
  const first = await app.take();
  await app.queue.add('kept', {}, KEEP_LAST);
  vi.spyOn(Appender.prototype, 'append').mockRejectedValueOnce(new LogError('TOO_LARGE'));
  await first.moveToCompleted(1, TOKEN, false);
  expect(app.errors.splice(0)).toMatchObject([{ code: 'TOO_LARGE' }]);
});

test('a refused replacement does not restore the claim of a job that is removed meanwhile', async () => {
  const add = (jobId: string) =>
    app.queue.add(jobId, {}, { jobId, delay: HOUR_MS, deduplication: { id: 'x', replace: true, ttl: HOUR_MS } });
  const old = await add('old');
  let removal: Promise<void> | undefined;
  vi.spyOn(Appender.prototype, 'append').mockImplementationOnce(async () => {
    removal = old.remove();
    await sleep(200);
    throw new LogError('TOO_LARGE');
  });
  await expect(add('refused')).rejects.toMatchObject({ code: 'TOO_LARGE' });
  await removal;
  await add('new');
  expect(namesOf(await app.queue.getJobs())).toEqual(['new']);
});

test.for([0, 2 * HOUR_MS])(
  'remove() also removes the copy that an interrupted changeDelay(%i) of 0.11.0 has left',
  async (delay) => {
    const job = await app.queue.add('a', {}, { delay: HOUR_MS });
    const value = { name: 'a', data: {}, opts: job.opts, timestamp: job.timestamp, id: job.id };
    await broker.client().topic('bull.mails', json()).enqueue({ value, name: job.id!, afterMs: delay });
    await job.remove();
    expect(await app.queue.count()).toBe(0);
  },
);

test('the job of a producer whose request nearly times out runs once', async () => {
  const processor = vi.fn(async () => 1);
  app.worker(processor);
  vi.spyOn(Appender.prototype, 'append').mockImplementationOnce(function (this: Appender, record) {
    return sleep(9_900).then(() => this.append(record));
  });
  await Promise.all([app.queue.add('a', {}, KEEP_LAST), sleep(100).then(() => app.queue.getDeduplicationJobId('x'))]);
  await sleep(1_000);
  expect(processor).toHaveBeenCalledOnce();
});

test.for([{}, { jobId: 'one' }])('concurrent changes of a delay leave one job: %o', async (opts) => {
  const { id } = await app.queue.add('a', {}, { delay: HOUR_MS, ...opts });
  const views = await Promise.all([1, 2, 3].map(() => app.producer().getJob(id!)));
  await Promise.all(views.map((job) => job!.changeDelay(2 * HOUR_MS)));
  expect(await app.queue.getDelayed()).toMatchObject([{ id, delay: 2 * HOUR_MS }]);
});

test('a backoff may be text, and attempts and a limit may be Infinity', async () => {
  const opts = { attempts: Number.POSITIVE_INFINITY, backoff: { type: 'fixed', delay: '200' } };
  const job = await app.queue.add('retried', {}, opts as unknown as JobsOptions);
  await app.queue.upsertJobScheduler('tick', { every: 500, limit: Number.POSITIVE_INFINITY });
  app.worker(async ({ name, attemptsMade }) => {
    if (name === 'retried' && attemptsMade < 3) throw new Error('busy');
  });
  await sleep(1_400);
  expect(await job.getState()).toBe('completed');
  expect(await app.queue.getCompletedCount()).toBe(4);
});

test('a delay, an interval and its offset may be text', async () => {
  const job = await app.queue.add('later', {}, { delay: '1000' } as object);
  await app.queue.upsertJobScheduler('tick', { every: '500', offset: '100' } as object);
  app.worker(async () => 1);
  await sleep(900);
  expect(await job.getState()).toBe('delayed');
  await sleep(700);
  expect(await job.getState()).toBe('completed');
  expect(await app.queue.getCompletedCount()).toBeOneOf([4, 5]);
});

test('each of 50 listeners on one client gets an event at once', async () => {
  const factory = createBackendFactory(broker.client());
  await using crowded = new Application('crowded', () => factory);
  const onAdded = vi.fn();
  for (let count = 0; count < 50; count++) crowded.events().on('added', onAdded);
  await sleep(1_000);
  await crowded.queue.add('a', {});
  await sleep(200);
  expect(onAdded).toHaveBeenCalledTimes(50);
});

test('a closed queue works only if the application owns its Redis client', async () => {
  const redis = { connect: vi.fn(), disconnect: vi.fn(), duplicate: vi.fn() };
  await using shared = new Application('mails', () => createBackendFactory(broker.client()), redis as object);
  const own = app.producer();
  await Promise.all([shared.queue.close(), own.close()]);
  await shared.queue.add('late', {});
  await expect(own.add('refused', {})).rejects.toThrow('Connection is closed');
  expect(namesOf(await app.queue.getWaiting())).toEqual(['late']);
});

test('four workers use all of a rate limit and no more, with few writes', async () => {
  await app.queue.addBulk(Array.from({ length: 1_100 }, () => ({ name: 'a', data: {} })));
  const swap = vi.spyOn(Cells.prototype, 'swap');
  let [starts, earlyWrites] = [0, 0];
  const processor = async (): Promise<void> => {
    if (++starts === 500) earlyWrites = swap.mock.calls.filter(([{ name }]) => name === 'limiter').length;
    await sleep(starts % 7);
  };
  for (const _ of 'abcd') app.worker(processor, { concurrency: 3, limiter: { max: 1_000, duration: HOUR_MS } });
  await until(() => starts >= 1_000);
  await sleep(1_000);
  expect(starts).toBe(1_000);
  expect(earlyWrites).toBeLessThan(100);
});

test('rateLimit() also stops a worker that has spare starts', async () => {
  await app.queue.addBulk(Array.from({ length: 30 }, () => ({ name: 'a', data: {} })));
  let starts = 0;
  app.worker(async () => ++starts === 20 && (await app.queue.rateLimit(HOUR_MS)), {
    limiter: { max: 1_000, duration: HOUR_MS },
  });
  await sleep(2_000);
  expect(starts).toBe(20);
});

test('a run keeps its lock while its scheduler is slow to plan the next', async () => {
  const run = await app.queue.upsertJobScheduler('tick', { every: HOUR_MS });
  vi.spyOn(Appender.prototype, 'append').mockImplementationOnce(function (this: Appender, record) {
    return sleep(5_000).then(() => this.append(record));
  });
  app.worker(() => sleep(2_000), { lockDuration: 1_000 });
  expect((await app.reach(run, 'completed')).attemptsStarted).toBe(1);
});

test('schedulers are counted without being read', async () => {
  for (const key of 'abc') await app.queue.upsertJobScheduler(key, { every: HOUR_MS });
  await app.queue.removeJobScheduler('b');
  const read = vi.spyOn(Cells.prototype, 'read');
  expect(await app.queue.getJobSchedulersCount()).toBe(2);
  expect(read).not.toHaveBeenCalled();
});

test.for<[number, ...object[]]>([
  [0, { connection: {} }, { connection: { url: 'redis://127.0.0.1' } }, { connection: { options: { port: '6379' } } }],
  [0, { connection: { db: 1 }, prefix: 'a' }, { connection: { db: 2 }, prefix: 'b' }],
  [1, { connection: { db: 1 }, prefix: 'a' }, { connection: { db: 2 }, prefix: 'a' }],
  [0, { connection: { db: 1 }, prefix: 'bull' }],
  [2, { connection: { host: 'eu' } }, { connection: { host: 'us' } }, { connection: { host: 'us' } }],
  [1, { connection: { url: 'redis://:secret@eu/3' } }],
])('%i refusals for queues with %j and %j', ([count, ...all]) => {
  const connections = new ConnectionCheck();
  const refusals: unknown[] = [];
  for (const options of all) {
    try {
      connections.check('mails', options);
    } catch (error) {
      refusals.push(error);
    }
  }
  expect(refusals).toMatchObject(Array.from({ length: count }, () => ({ code: 'INVALID' })));
  expect(refusals.join()).not.toContain('secret');
});

test('a job whose record cannot be read now is read again, and never passes for a removed one', async () => {
  const job = await app.queue.add('a', {});
  const missing = [{ part: 'record', errorCode: 'TIMEOUT', reason: 'is slow' }];
  const partial = { job: '1-0-0', state: 'waiting', missing };
  const lookup = vi.spyOn(Turns.prototype, 'bounded').mockResolvedValueOnce(partial);
  expect(await job.getState()).toBe('waiting');
  lookup.mockResolvedValue(partial);
  await expect(job.getState()).rejects.toMatchObject({ code: 'NOT_YET' });
});

test('only an untested major version causes a warning', () => {
  const warn = vi.spyOn(nodePlatform, 'warn').mockReturnValue();
  warnOfVersion();
  vi.spyOn(Queue.prototype, 'metaValues', 'get').mockReturnValue({ version: 'bullmq:7.0.1' });
  warnOfVersion();
  expect(warn.mock.calls).toEqual([[expect.stringContaining('version 7.0.1')]]);
});

test.for(['hello', '{}', '[null]', '', '\xff'])('a listener reports and skips the record %j', async (value) => {
  const added: string[] = [];
  await app
    .events()
    .on('added', ({ name }) => added.push(name))
    .waitUntilReady();
  await broker
    .client()
    .topic('bull.mails.events')
    .append({ value: Buffer.from(value, 'latin1') });
  await app.queue.add('after', {});
  await until(() => added.length > 0);
  expect(added).toEqual(['after']);
  expect(app.errors.splice(0).map(String)).toEqual([expect.stringContaining('has no events')]);
});
