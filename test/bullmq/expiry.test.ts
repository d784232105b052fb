/** What stays of finished jobs while the weeks pass. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import type { JobsOptions } from 'bullmq';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { type Admin, LogError, nodePlatform } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { Application, HOUR_MS, namesOf, TOKEN } from './scenarios/application.ts';

const DAY_MS = 24 * HOUR_MS;
const DAY_S = DAY_MS / 1_000;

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

/** Adds a job, and ends it with a worker that then closes. */
async function finish(name: 'good' | 'bad', opts: JobsOptions): Promise<string> {
  const { id } = await app.queue.add(name, { name }, opts);
  const worker = app.worker(null);
  const job = await worker.getNextJob(TOKEN);
  await (name === 'good' ? job!.moveToCompleted(1, TOKEN, false) : job!.moveToFailed(new Error('refused'), TOKEN));
  await worker.close();
  await sleep(2_000);
  return id!;
}

/** Advances the clocks of the node and of the application. */
async function pass(days: number): Promise<void> {
  for (let left = days; left > 0; left -= 3) await broker.advance(Math.min(left, 3) * DAY_MS);
  const now = vi.isMockFunction(Date.now) ? vi.mocked(Date.now).getMockImplementation()! : Date.now;
  vi.spyOn(Date, 'now').mockImplementation(() => now() + days * DAY_MS);
}

async function isTaken(jobId: string, opts: JobsOptions = {}): Promise<boolean> {
  await app.queue.add('again', {}, { jobId, ...opts });
  return (await app.queue.getJob(jobId))?.name !== 'again';
}

test('by default, a failed job and every jobId stay, and the data of a completed job expires', async () => {
  await finish('good', { jobId: 'welcome' });
  await finish('bad', { jobId: 'refund' });
  await pass(60);
  expect(await app.queue.getJob('welcome')).toBeUndefined();
  expect(await isTaken('welcome')).toBe(true);
  await app.queue.clean(0, 0, 'completed');
  expect(await isTaken('refund')).toBe(true);
  expect(await app.queue.getJob('refund')).toMatchObject({ data: { name: 'bad' }, failedReason: 'refused' });
});

test.for<[string, (id: string) => Promise<unknown>, string, JobsOptions]>([
  ['getJob()', (id) => app.queue.getJob(id), 'found no job', { jobId: 'welcome' }],
  ['getJobState()', (id) => app.queue.getJobState(id), 'found no job', { jobId: 'welcome' }],
  ['getJobLogs()', (id) => app.queue.getJobLogs(id), 'found no job', { jobId: 'welcome' }],
  ['add()', (jobId) => app.queue.add('again', {}, { jobId }), 'was not added', { jobId: 'welcome' }],
])('%s warns of an expired job, and of no other', async ([, meet, text, opts]) => {
  const warn = vi.spyOn(nodePlatform, 'warn').mockReturnValue();
  const id = await finish('good', opts);
  const removed = await finish('good', { jobId: 'removed', removeOnComplete: true });
  for (const each of [id, removed, 'unknown']) await meet(each);
  await pass(15);
  await meet(removed);
  expect(warn).not.toHaveBeenCalled();
  await meet(id);
  await meet(id);
  expect(warn.mock.calls).toEqual([[expect.stringMatching(`${text}.*has expired`)]]);
});

test('a removed job with an automatic id never passes for an expired one', async () => {
  const warn = vi.spyOn(nodePlatform, 'warn').mockReturnValue();
  const id = await finish('good', { removeOnComplete: true });
  await pass(15);
  expect(await app.queue.getJob(id)).toBeUndefined();
  expect(warn).not.toHaveBeenCalled();
});

test('a failed check for an expired job does not fail the lookup', async () => {
  await finish('good', {});
  const prototype: Admin = Object.getPrototypeOf(broker.client().admin);
  const { run } = prototype;
  vi.spyOn(prototype, 'run').mockImplementation(async function (this: Admin, name, fields, options) {
    if (name === 'jobResult') throw new LogError('OVERLOADED');
    return await run.call(this, name, fields, options);
  });
  expect(await app.queue.getJob('unknown')).toBeUndefined();
});

test('a job whose id an expired job has replaces no other', async () => {
  await finish('good', { jobId: 'welcome' });
  await pass(15);
  const debounce = { delay: HOUR_MS, deduplication: { id: 'x', replace: true } };
  await app.queue.add('first', {}, debounce);
  expect(await isTaken('welcome', debounce)).toBe(true);
  expect(namesOf(await app.queue.getDelayed())).toEqual(['first']);
});

test.for<[string, () => Promise<unknown>]>([
  ['remove()', () => app.queue.remove('welcome')],
  ['clean()', () => app.queue.clean(10 * DAY_MS, 100)],
  ['obliterate()', () => app.queue.obliterate()],
  ['an age', () => finish('good', { removeOnComplete: { age: DAY_S } })],
  ['a count', () => finish('good', {}).then(() => finish('good', { removeOnComplete: 1 }))],
])('%s frees the id of an expired job', async ([, remove]) => {
  await finish('good', { jobId: 'welcome' });
  await pass(15);
  await app.queue.clean(20 * DAY_MS, 100);
  expect(await isTaken('welcome')).toBe(true);
  await remove();
  expect(await isTaken('welcome')).toBe(false);
});

test('an age keeps jobs beyond the retention of their topics', async () => {
  await app.queue.waitUntilReady();
  await broker.client().admin.setRetention('bull.mails.dead', { maxAgeMs: DAY_MS });
  const keep = { age: 90 * DAY_S };
  const ids = [await finish('good', { removeOnComplete: keep }), await finish('bad', { removeOnFail: keep })];
  await pass(89);
  expect(await Promise.all(ids.map((id) => app.queue.getJobState(id)))).toEqual(['completed', 'failed']);
});

test('a count keeps its jobs without workers, and the data of the other jobs expires', async () => {
  const client = broker.client();
  const removed = await finish('good', {});
  const opts = { removeOnComplete: 2 };
  const ids = [await finish('good', opts), await finish('good', { ...opts, jobId: 'welcome' })];
  await app.queue.remove((await app.queue.add('dropped', {})).id!);
  await pass(60);
  const jobs = await Promise.all(ids.map((id) => app.queue.getJob(id)));
  expect(jobs).toMatchObject(Array(2).fill({ data: { name: 'good' }, returnvalue: 1 }));
  expect(await app.queue.getCompleted()).toMatchObject(Array(2).fill({ data: { name: 'good' } }));
  expect(await app.queue.getJob(removed)).toBeUndefined();
  expect(await client.topic('bull.mails').tail()).toMatchObject({ offset: 4, earliest: 4 });
  const { streams } = await client.admin.run('listStreams', { topic: 'bull.mails.steps' });
  expect(streams.filter(({ stream }) => stream.includes('/~'))).toHaveLength(2);
  // Operators find this name in the manual, and nodes find it in stored data.
  await client.topic('bull.mails.steps').stream('bull.mails/keep-completed').delete();
  await pass(9);
  expect(await app.queue.getCompletedCount()).toBe(0);
});

test.for<[string, (id: string) => Promise<unknown>, number]>([
  ['remove()', (id) => app.queue.remove(id), 0],
  ['clean()', () => app.queue.clean(10 * DAY_MS, 100), 0],
  ['obliterate()', () => app.queue.obliterate(), 0],
  ['the count of a later job', () => finish('good', { removeOnComplete: 1 }), 1],
])('%s frees a job that a count has kept beyond the retention', async ([, remove, left]) => {
  const { admin } = broker.client();
  const hasParcel = async (): Promise<boolean> =>
    (await admin.run('exportParcels', { topic: 'bull.mails', partition: 0 })).parcels.length > 0;
  const id = await finish('good', { removeOnComplete: 1 });
  await pass(18);
  expect(await hasParcel()).toBe(true);
  await remove(id);
  expect(await app.queue.getJob(id)).toBeUndefined();
  await pass(18);
  const { streams } = await admin.run('listStreams', { topic: 'bull.mails.steps' });
  expect(streams.filter(({ stream }) => stream !== 'bull.mails/keep-completed')).toHaveLength(left);
  expect(await hasParcel()).toBe(left > 0);
});

test('the letters of removed jobs are trimmed, up to that of a job that is being retried', async () => {
  const ids = [await finish('bad', {}), await finish('bad', {})];
  await app.queue.remove(ids[0]!);
  await pass(33);
  await app.queue.pause();
  await (await app.queue.getJob(ids[1]!))!.retry();
  const runs: unknown[] = [];
  app.worker(async ({ data }) => runs.push(data));
  await sleep(2_000);
  expect((await broker.client().topic('bull.mails.dead').tail()).earliest).toBe(1);
  await app.queue.resume();
  await sleep(2_000);
  expect(runs).toEqual([{ name: 'bad' }]);
});
