/** Options that have the effect that they have on Redis, or are refused. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { Application, HOUR_MS, namesOf, until } from './scenarios/application.ts';

let broker: TestBroker;
let app: Application;

beforeEach(async () => {
  broker = await testBroker();
  app = new Application('mails', () => createBackendFactory(broker.client()));
});
afterEach(async () => {
  vi.restoreAllMocks();
  await using _ = broker;
  await app[Symbol.asyncDispose]();
});

test('a worker of another Redis database needs a prefix', async () => {
  await app.queue.add('invoice', {});
  const staging = (options: object) =>
    new Worker('mails', null, { connection: { db: 1 }, ...options }, createBackendFactory(broker.client()));
  expect(() => staging({})).toThrow('give each its own `prefix`');
  const worker = staging({ prefix: 'staging' });
  expect(await worker.getNextJob('token', { block: false })).toBeUndefined();
  await worker.close();
});

test('values without their usual effect are refused', async () => {
  expect(() => app.worker(null, { lockDuration: 2_250_001 })).toThrow('lockDuration of more than 2250000 ms');
  expect(() => app.worker(null, { limiter: { max: 1, duration: '5s' } } as object)).toThrow('a rate limit of 1 per 5s');
  expect(() => app.events('yesterday')).toThrow('lastEventId');
  await expect(app.queue.setGlobalRateLimit(1, 0)).rejects.toThrow('a rate limit of 1 per 0');
  expect(await app.queue.getGlobalRateLimit()).toBeNull();
  app.worker(null, { limiter: { max: 1, duration: '5000' } } as object);
});

test('the longest lockDuration gets the longest lease', async () => {
  await app.queue.add('render', {});
  await app.take({ lockDuration: 2_250_000 });
  expect((await broker.client().admin.describeQueue('bull.mails', 'bull.mails')).holdMs).toBe(HOUR_MS);
});

test('with maxStalledCount: 0, a stalled job does not run again', async () => {
  const job = await app.queue.add('render', {});
  await app.take({ lockDuration: 50 });
  const processor = vi.fn(async () => 1);
  app.worker(processor, { maxStalledCount: 0, lockDuration: 1_000 });
  await app.reach(job, 'failed');
  expect(processor).not.toHaveBeenCalled();
});

test('addBulk() keeps the order of jobs with deduplication, and of an id that is being removed', async () => {
  await app.queue.add('old', {}, { jobId: 'one' });
  const all = [{ deduplication: { id: 'a' } }, {}, {}, { deduplication: { id: 'b' }, jobId: 'two' }, {}];
  for (const list of [[{ jobId: 'one' }, {}], all]) {
    const removal = app.queue.remove('one');
    await app.queue.addBulk(list.map((opts, at) => ({ name: `${at}`, data: {}, opts })));
    await removal;
    expect(namesOf(await app.queue.getWaiting())).toEqual(list.map((_, at) => `${at}`));
    await app.queue.drain();
  }
});

test('a call uses the values that it was given, although the caller changes them at once', async () => {
  const opts = { deduplication: { id: '' } };
  const adding = ['a', 'b'].map((id) => {
    opts.deduplication.id = id;
    return app.queue.add(id, {}, opts);
  });
  const [job] = await Promise.all(adding);
  expect(namesOf(await app.queue.getWaiting()).sort()).toEqual(['a', 'b']);
  const progress = { done: 1 };
  const updating = job!.updateProgress(progress);
  progress.done = 2;
  await updating;
  expect((await app.queue.getJob(job!.id!))!.progress).toEqual({ done: 1 });
});

test.for(['', '-0'])('lastEventId may be a time, followed by "%s"', async (suffix) => {
  await app.queue.add('before', {});
  await sleep(1_000);
  const since = Date.now();
  await sleep(1_000);
  await app.queue.add('after', {});
  await sleep(1_000);
  const names: string[] = [];
  app.events(`${since}${suffix}`).on('added', ({ name }) => names.push(name));
  await until(() => names.length > 0);
  expect(names).toEqual(['after']);
});

test('maxLen keeps events for longer than a day', async () => {
  const options = { connection: {}, streams: { events: { maxLen: 50_000 } } };
  const queue = new Queue('mails', options, createBackendFactory(broker.client()));
  await queue.waitUntilReady();
  await queue.add('old', {});
  await queue.close();
  await broker.advance(72 * HOUR_MS);
  const names: string[] = [];
  app.events().on('added', ({ name }) => names.push(name));
  await until(() => names.includes('old'));
});
