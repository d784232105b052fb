/** The scenarios on virtual time, and what has no counterpart on Redis. */
import { setTimeout as sleep } from 'node:timers/promises';
import { FlowProducer, type JobsOptions } from 'bullmq';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { Appender } from '../../src/bullmq/appender.ts';
import { Events } from '../../src/bullmq/events.ts';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { topicOf } from '../../src/bullmq/names.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { Application, HOUR_MS, namesOf, TOKEN, until } from './scenarios/application.ts';
import { MANAGING } from './scenarios/managing.ts';
import { RESCHEDULING } from './scenarios/rescheduling.ts';
import { RUNNING } from './scenarios/running.ts';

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

const failNextEnqueue = (): unknown => vi.spyOn(Appender.prototype, 'append').mockRejectedValueOnce(new Error('crash'));

const SCENARIOS = Object.entries({ ...RUNNING, ...MANAGING, ...RESCHEDULING });
test.for(SCENARIOS.slice(0, 1))('%s', ([, scenario]) => scenario(app));
test.for(SCENARIOS.slice(1))('%s', { tags: 'slow' }, ([, scenario]) => scenario(app));

test.for<[string, JobsOptions]>([
  ['lifo', { lifo: true }],
  ['priority 32', { priority: 32 }],
  ['flows', { parent: { id: '1', queue: 'bull:other' } }],
  ['reschedule', { deduplication: { id: 'a', reschedule: true } }],
  ['490 bytes', { jobId: 'x'.repeat(491) }],
  ['ten years', { delay: 1e12 }],
  ['repeat', { repeat: { every: 5 } } as JobsOptions],
])('a list is refused whole, and the error says "%s"', async ([what, opts]) => {
  const adding = app.queue.addBulk([
    { name: 'plain', data: {} },
    { name: 'odd', data: {}, opts },
  ]);
  await expect(adding).rejects.toMatchObject({ code: 'UNSUPPORTED', message: expect.stringContaining(what) });
  expect(await app.queue.count()).toBe(0);
});

test('unsupported calls name themselves', async () => {
  expect(() => new FlowProducer({ connection: {} }, createBackendFactory(broker.client()))).toThrow('FlowProducer');
  const job = await app.queue.add('a', {}, { delay: HOUR_MS, deduplication: { id: 'x' } });
  await expect(job.changePriority({ priority: 1 })).rejects.toThrow('changePriority() outside');
  await job.promote();
  await expect((await app.take()).extendLock(TOKEN, 2 * HOUR_MS)).rejects.toThrow('longer than lockDuration');
  await expect(job.moveToCompleted(1, TOKEN)).rejects.toThrow('Missing lock');
  const done = await app.queue.add('b', {});
  await (await app.take()).moveToCompleted(1, TOKEN, false);
  await expect(done.retry('completed')).rejects.toThrow('retrying a completed job');
});

test('a job that is too large fails alone', async () => {
  const ends = await Promise.allSettled([1, 2 ** 20, 1].map((length) => app.queue.add('x'.repeat(length), {})));
  expect(ends).toMatchObject([{ status: 'fulfilled' }, { reason: { code: 'TOO_LARGE' } }, { status: 'fulfilled' }]);
});

test('waitUntilFinished() ends although every event is lost', async () => {
  vi.spyOn(Events.prototype, 'emit').mockReturnValue();
  const events = app.events();
  app.worker(() => sleep(100, 'done'));
  expect(await (await app.queue.add('kept', {})).waitUntilFinished(events)).toBe('done');
  const removed = await app.queue.add('removed', {}, { removeOnComplete: true });
  await expect(removed.waitUntilFinished(events)).rejects.toThrow('Missing key');
});

test('a scheduler survives a worker that fails between its two writes', async () => {
  await app.queue.upsertJobScheduler('tick', { every: 500 });
  failNextEnqueue();
  app.worker(async () => 1, { lockDuration: 1_000 });
  await until(async () => (await app.queue.getCompletedCount()) >= 3);
  expect(app.errors.splice(0)).toMatchObject([{ message: 'crash' }, { message: expect.stringContaining('crash') }]);
});

test('a scheduler survives an upsert that fails between its two writes', async () => {
  await app.queue.upsertJobScheduler('tick', { every: 500, startDate: Date.now() + 500 });
  failNextEnqueue();
  await expect(app.queue.upsertJobScheduler('tick', { every: 300 }, { name: 'new' })).rejects.toThrow('crash');
  app.worker(async () => 1);
  await until(async () => namesOf(await app.queue.getCompleted()).filter((name) => name === 'new').length >= 2);
});

test('a producer that fails after its claim suppresses no job', async () => {
  const opts = { deduplication: { id: 'sync', ttl: HOUR_MS } };
  failNextEnqueue();
  await expect(app.queue.add('lost', {}, opts)).rejects.toThrow('crash');
  await app.producer().add('second', {}, opts);
  expect(namesOf(await app.queue.getWaiting())).toEqual(['second']);
});

test('a jobId is free after an operator has dropped its job', async () => {
  await app.queue.add('first', {}, { jobId: 'one' });
  await broker.client().admin.dropJobs('bull.mails', 'bull.mails', { name: 'one' });
  await app.queue.add('second', {}, { jobId: 'one' });
  expect(namesOf(await app.queue.getWaiting())).toEqual(['second']);
});

test('the repeatable jobs of BullMQ 5 are schedulers', async () => {
  const repeat = { every: 1_000 };
  const queue = app.queue as typeof app.queue &
    Record<'getRepeatableJobs' | 'removeRepeatable', (...args: unknown[]) => unknown>;
  for (const _ of [1, 2]) await queue.add('a:b', {}, { repeat, jobId: 'c|d' } as JobsOptions);
  expect(await queue.getRepeatableJobs()).toMatchObject([{ name: 'a:b', id: 'c|d', every: 1_000 }]);
  app.worker(async () => 1);
  await until(async () => (await queue.getCompletedCount()) === 2);
  expect(await queue.removeRepeatable('a:b', repeat, 'c|d')).toBe(true);
  expect(await queue.count()).toBe(0);
});

test('different queues have different topics', () => {
  const names = ['a', 'a.steps', 'a_2e_steps', 'a_', 'a__', '{a}', 'ä'];
  const topics = ['', '_', ...names].flatMap((prefix) => names.map((name) => topicOf(prefix, name)));
  expect(new Set(topics).size).toBe(topics.length);
  for (const topic of topics) expect(topic).toMatch(/^[\w-]+\.[\w-]+$/);
});
