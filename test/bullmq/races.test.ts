/** Calls that overlap, and state that a restore or an operator has left inconsistent. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import type { JobsOptions } from 'bullmq';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { Appender } from '../../src/bullmq/appender.ts';
import { Backend } from '../../src/bullmq/backend.ts';
import { Cells } from '../../src/bullmq/cells.ts';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { Journals } from '../../src/bullmq/journals.ts';
import { Notices } from '../../src/bullmq/notices.ts';
import { Retention } from '../../src/bullmq/retention.ts';
import type { Scheduler } from '../../src/bullmq/schedulers.ts';
import { collect } from '../../src/bullmq/sequences.ts';
import { Turns } from '../../src/bullmq/turns.ts';
import { type Admin, LogError, nodePlatform } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { block } from '../support/virtual/block.ts';
import { Application, HOUR_MS, namesOf, TOKEN, until } from './scenarios/application.ts';

let broker: TestBroker;
let app: Application;
let cells: Cells;

beforeEach(async () => {
  broker = await testBroker();
  app = new Application('mails', () => createBackendFactory(broker.client()));
  cells = new Cells(broker.client(), 'bull.mails.state');
  await app.queue.getVersion();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await using _ = broker;
  await app[Symbol.asyncDispose]();
});

function slowDownSchedulers(): void {
  const { updateJobSchedulerNextMillis: advance } = Backend.prototype;
  vi.spyOn(Backend.prototype, 'updateJobSchedulerNextMillis').mockImplementation(function (this: Backend, ...args) {
    return sleep(400).then(() => advance.apply(this, args));
  });
}

test('a stall counts once, however often its job returns, and the next one counts again', async () => {
  await app.queue.add('a', {}, { attempts: 2 });
  await app.take({ lockDuration: 50 });
  await (await app.take()).moveToWait(TOKEN);
  await (await app.take()).moveToFailed(new Error('once'), TOKEN);
  expect((await app.take({ lockDuration: 50 })).stalledCounter).toBe(1);
  expect((await app.take()).stalledCounter).toBe(2);
});

test.for([-500, 500])('a scheduler continues if its cell is %i ms off its run', async (ms) => {
  await app.queue.upsertJobScheduler('tick', { every: 500 });
  await cells.update<Scheduler>('scheduler/tick', (old) => ({ ...old!, nextMs: old!.nextMs + ms }));
  app.worker(async () => 1);
  await until(async () => (await app.queue.getCompletedCount()) === 3);
  expect(await app.queue.count()).toBe(1);
});

test('housekeeping restores a dropped run, but not a last one, and deletes what has expired', async () => {
  await app.queue.upsertJobScheduler('once', { every: 500, limit: 1 }, { opts: { removeOnComplete: true } });
  await (await app.take()).moveToCompleted(1, TOKEN, false);
  await app.queue.upsertJobScheduler('tick', { every: HOUR_MS });
  await app.queue.add('a', {}, { deduplication: { id: 'a' } });
  await broker.client().admin.dropJobs('bull.mails', 'bull.mails', { state: 'waiting' });
  await cells.update('housekeeping', () => 1);
  const names: string[] = [];
  app.worker(async ({ name }) => names.push(name));
  await sleep(2_000);
  expect(names).toEqual(['tick']);
  expect(await cells.get('deduplication/a')).toBeUndefined();
});

test('a run that was taken during an upsert does not pass on its old options', async () => {
  await app.queue.upsertJobScheduler('tick', { every: HOUR_MS });
  await cells.update<Scheduler>('scheduler/tick', (old) => ({ ...old!, runOpts: { ...old!.runOpts, attempts: 9 } }));
  await app.take();
  expect((await app.queue.getDelayed())[0]?.opts.attempts).toBe(9);
});

test('an upsert succeeds if the same one overtakes it', async () => {
  const times = { pattern: '0 5 1 7 *' };
  vi.spyOn(Cells.prototype, 'read').mockImplementationOnce(async (name) => {
    const cell = await cells.read(name);
    await app.producer().upsertJobScheduler('report', times);
    return cell;
  });
  const { id } = await app.queue.upsertJobScheduler('report', times);
  expect((await app.queue.getDelayed()).map((run) => run.id)).toEqual([id]);
});

test('a list with too much data in one job stores nothing', async () => {
  const adding = app.queue.addBulk([1, 2 ** 21].map((length) => ({ name: 'a', data: 'x'.repeat(length) })));
  await expect(adding).rejects.toMatchObject({ code: 'TOO_LARGE' });
  expect(await app.queue.count()).toBe(0);
});

test('the notes of a job stay few while nobody reads them', async () => {
  await app.queue.add('a', {});
  const job = await app.take();
  for (let done = 1; done <= 80; done++) await job.updateProgress(done);
  const client = broker.client();
  const { id } = await client.admin.describeTopic('bull.mails');
  expect((await client.topic('bull.mails.steps').stream(`bull.mails/${id}-0-0`).info()).records).toBeLessThan(35);
  expect((await app.queue.getJob(job.id!))?.progress).toBe(80);
});

test('only jobs that start count toward a rate limit', async () => {
  for (const name of 'abcd') await app.queue.add(name, {});
  const worker = app.worker(null, { concurrency: 5, limiter: { max: 3, duration: HOUR_MS } });
  for (const name of ['a', 'b', 'c', undefined]) {
    expect((await worker.getNextJob(TOKEN))?.name).toBe(name);
    await sleep(300);
  }
});

test('waitUntilFinished() ignores the late events of an earlier job and of an earlier attempt', async () => {
  const opts = { jobId: 'one', removeOnComplete: true };
  await app.queue.add('old', {}, opts);
  await (await app.take()).moveToCompleted('old', TOKEN, false);
  const job = await app.queue.add('new', {}, opts);
  await (await app.take()).moveToFailed(new Error('first'), TOKEN);
  await job.retry();
  app.worker(() => sleep(200, 'new'));
  expect(await job.waitUntilFinished(app.events())).toBe('new');
});

test('an update reaches its worker after a restore has undone an announcement', async () => {
  const job = await app.queue.add('a', 1);
  await job.updateData(2);
  await cells.update('notices', () => ({}));
  await job.updateData(3);
  expect((await app.take()).data).toBe(3);
});

test('the lock of a dead process delays removals, but no reads', async () => {
  await cells.update('lock/completed', () => Date.now());
  for (const name of 'ab') {
    await app.queue.add(name, {}, { removeOnComplete: 1 });
    const job = await app.take();
    await job.moveToCompleted(1, TOKEN, false);
    expect(await job.getState()).toBe('completed');
  }
  expect(await app.queue.getCompletedCount()).toBe(2);
  await sleep(17_000);
  expect(await app.queue.getCompletedCount()).toBe(1);
});

test.for([
  ['completed', 1, ['ping']],
  ['completed', 2, ['old', 'ping']],
  ['completed', { age: 0.5 }, ['ping']],
  ['completed', { age: 0 }, []],
  ['failed', 1, ['ping']],
  ['failed', 2, ['old', 'ping']],
  ['failed', { age: 0.5 }, ['ping']],
  ['failed', { age: 0 }, []],
] as const)('of the %s jobs, the rule %j removes none that end later elsewhere', async ([state, keep, own]) => {
  await using other = new Application('mails', () => createBackendFactory(broker.client()));
  const start = async (where: Application, name: string, opts = {}): Promise<() => Promise<unknown>> => {
    await app.queue.add(name, {}, opts);
    const job = await where.take();
    return () => (state === 'failed' ? job.moveToFailed(new Error('no'), TOKEN) : job.moveToCompleted(1, TOKEN, false));
  };
  const endEarly = await start(other, 'added early');
  const endPing = await start(app, 'ping', { removeOnComplete: keep, removeOnFail: keep });
  const endLate = await start(other, 'added late');
  await (await start(other, 'old'))();
  await sleep(1_000);
  for (const end of [endPing, endEarly, endLate]) await end().then(() => sleep(20));
  await sleep(2_000);
  expect(namesOf(await app.queue.getJobs([state])).sort()).toEqual(['added early', 'added late', ...own]);
});

test('a count does not remove new jobs in place of those that expire in another process', async () => {
  await using other = new Application('mails', () => createBackendFactory(broker.client()));
  const run = async (where: Application, name: string): Promise<void> => {
    await app.queue.add(name, {}, { removeOnComplete: { age: 10, count: 2 } });
    await (await where.take()).moveToCompleted(1, TOKEN, false);
  };
  for (const name of ['old', 'older']) await run(app, name);
  await sleep(11_000);
  await Promise.all([run(app, 'a'), run(other, 'b')]);
  await sleep(3_000);
  expect(namesOf(await app.queue.getJobs(['completed'])).sort()).toEqual(['a', 'b']);
});

test.for([1, 2])('a count keeps its job if clean() removes the excess after list request %d', async (request) => {
  await app.queue.add('old', {});
  await (await app.take()).moveToCompleted(1, TOKEN, false);
  await sleep(11_000);
  await app.queue.add('new', {}, { removeOnComplete: 1 });
  await (await app.take()).moveToCompleted(1, TOKEN, false);
  const prototype: Admin = Object.getPrototypeOf(broker.client().admin);
  const { listJobs } = prototype;
  let requests = 0;
  let cleaned: string[] = [];
  vi.spyOn(prototype, 'listJobs').mockImplementation(async function* (this: Admin, ...args) {
    const jobs = await collect(listJobs.apply(this, args));
    if (++requests === request) cleaned = await app.queue.clean(10_000, 0, 'completed');
    yield* jobs;
  });
  await sleep(3_000);
  expect(cleaned).toHaveLength(1);
  expect(namesOf(await app.queue.getJobs(['completed']))).toEqual(['new']);
});

test('a count removes its whole excess if that takes several requests', async () => {
  const prototype: Admin = Object.getPrototypeOf(broker.client().admin);
  const { run } = prototype;
  let requests = 0;
  vi.spyOn(prototype, 'run').mockImplementation(async function (this: Admin, name, fields, options) {
    if (name !== 'removeCompletedJobs') return await run.call(this, name, fields, options);
    requests++;
    Object.assign(fields, { count: 1 });
    return { ...(await run.call(this, name, fields, options)), more: true };
  });
  for (const name of ['a', 'b', 'c', 'last']) {
    await app.queue.add(name, {}, { removeOnComplete: name === 'last' && 1 });
    await (await app.take()).moveToCompleted(1, TOKEN, false);
  }
  await sleep(2_000);
  expect([namesOf(await app.queue.getJobs(['completed'])), requests]).toEqual([['last'], 3]);
});

test.for(['completed', 'failed'] as const)('a count keeps the later %s jobs of its own batch', async (state) => {
  for (const name of ['old', 'a', 'b']) await app.queue.add(name, {});
  await app.queue.add('ping', {}, { removeOnComplete: 1, removeOnFail: 1 });
  const worker = app.worker(null);
  const take = () => worker.getNextJob(TOKEN);
  const [old, a, b, ping] = [await take(), await take(), await take(), await take()];
  const end = (job: typeof old): Promise<unknown> =>
    state === 'failed' ? job.moveToFailed(new Error('no'), TOKEN) : job.moveToCompleted(1, TOKEN, false);
  await end(old);
  await sleep(20);
  await Promise.all([ping, a, b].map(end));
  await sleep(2_000);
  expect(namesOf(await app.queue.getJobs([state])).sort()).toEqual(['a', 'b', 'ping']);
});

test.for([true, false])('a job that becomes due while it is replaced is dropped (jobId: %s)', async (hasId) => {
  const add = (name: string, delay: number): Promise<unknown> =>
    app.queue.add(name, {}, { ...(hasId && { jobId: name }), delay, deduplication: { id: 'x', replace: true } });
  await add('old', 500);
  const { append } = Appender.prototype;
  vi.spyOn(Appender.prototype, 'append').mockImplementationOnce(function (this: Appender, ...args) {
    return sleep(1_000).then(() => append.apply(this, args));
  });
  await add('new', HOUR_MS);
  expect(namesOf(await app.queue.getJobs())).toEqual(['new']);
});

/** Runs `meanwhile` before the next job is stored. */
function beforeAppend(meanwhile: () => Promise<unknown>): void {
  const { append } = Appender.prototype;
  vi.spyOn(Appender.prototype, 'append').mockImplementationOnce(function (this: Appender, ...args) {
    return meanwhile().then(() => append.apply(this, args));
  });
}

test.for([true, false])('a replacement warns only if the earlier job has started (jobId: %s)', async (hasId) => {
  const warn = vi.spyOn(nodePlatform, 'warn').mockReturnValue();
  const add = (name: string, delay: number): Promise<unknown> =>
    app.queue.add(name, {}, { ...(hasId && { jobId: name }), delay, deduplication: { id: 'x', replace: true } });
  await add('first', HOUR_MS);
  await add('old', 500);
  expect(warn).not.toHaveBeenCalled();
  beforeAppend(() => app.take());
  await add('new', HOUR_MS);
  expect(namesOf(await app.queue.getJobs()).sort()).toEqual(['new', 'old']);
  expect(warn.mock.calls).toEqual([[expect.stringMatching(/"bull.mails" started.*both jobs can run/)]]);
});

test('a replacement that outlasts its ttl either drops the earlier job or warns', async () => {
  const warn = vi.spyOn(nodePlatform, 'warn').mockReturnValue();
  const opts = { delay: HOUR_MS, deduplication: { id: 'x', ttl: 1_000, replace: true } };
  await app.queue.add('old', {}, opts);
  beforeAppend(() => sleep(3_000));
  await app.queue.add('new', {}, opts);
  expect(warn).toHaveBeenCalledTimes((await app.queue.getDelayedCount()) - 1);
});

test.for<[string, JobsOptions, JobsOptions, number]>([
  ['an assigned claim', { jobId: 'slow' }, {}, 20_000],
  ['an open claim', {}, { jobId: 'other' }, 20_000],
  ['an unused claim', {}, {}, 70_000],
])('an add() that stalls with %s causes a warning if another call takes over', async ([, slow, other, stallMs]) => {
  const warn = vi.spyOn(nodePlatform, 'warn').mockReturnValue();
  beforeAppend(() => sleep(stallMs));
  await app.queue.add('alone', {}, { deduplication: { id: 'alone' } });
  expect(warn).not.toHaveBeenCalled();
  const deduplication = { id: 'x' };
  beforeAppend(async () => {
    await sleep(stallMs);
    await app.producer().add('other', {}, { ...other, deduplication });
    // The stalled process may die before it can warn.
    expect(warn).toHaveBeenCalledTimes(stallMs < 60_000 ? 1 : 0);
  });
  await app.queue.add('slow', {}, { ...slow, deduplication });
  expect(warn).toHaveBeenCalledWith(expect.stringMatching(/stalled or died in queue "bull.mails"/));
});

test.for([true, false])('a stalled job causes a warning only with keepLastIfActive (%s)', async (keepLastIfActive) => {
  const warn = vi.spyOn(nodePlatform, 'warn').mockReturnValue();
  await app.queue.add('a', {}, { deduplication: { id: 'x', keepLastIfActive } });
  await app.take({ lockDuration: 50 });
  await app.take();
  expect(warn.mock.calls.filter(([line]) => line.includes('has stalled'))).toHaveLength(Number(keepLastIfActive));
});

test('a failed job blocks its jobId after completed jobs have expired', async () => {
  await app.queue.add('old', {}, { jobId: 'one' });
  await (await app.take()).moveToFailed(new Error('no'), TOKEN);
  await broker.advance(29 * 24 * HOUR_MS);
  await app.queue.add('new', {}, { jobId: 'one' });
  expect(namesOf(await app.queue.getJobs())).toEqual(['old']);
});

test('a refused upsert leaves its scheduler running', async () => {
  await app.queue.upsertJobScheduler('tick', { every: 500 });
  for (const times of [{ every: 1_000, startDate: '2199-01-01' }, { every: 1e12 }, { every: -1 }]) {
    await expect(app.queue.upsertJobScheduler('tick', times)).rejects.toMatchObject({ code: 'UNSUPPORTED' });
  }
  app.worker(async () => 1);
  await until(async () => (await app.queue.getCompletedCount()) === 2);
});

test('an abbreviation as tz is refused, unless the scheduler is stored with these times', async () => {
  const times = { pattern: '0 9 * * *', tz: 'BST' };
  const refusal = { code: 'INVALID', message: expect.stringContaining('Area/City') };
  await expect(app.queue.upsertJobScheduler('tick', times)).rejects.toMatchObject(refusal);
  const { swap } = Cells.prototype;
  // The scheduler is stored as 0.11.0 would have stored these times.
  const storing = vi.spyOn(Cells.prototype, 'swap').mockImplementation(function (this: Cells, cell, value) {
    return swap.call(this, cell, value && JSON.parse(JSON.stringify(value).replaceAll('Asia/Dhaka', 'BST')));
  });
  const { id } = await app.queue.upsertJobScheduler('tick', { ...times, tz: 'Asia/Dhaka' });
  storing.mockRestore();
  expect(await app.queue.upsertJobScheduler('tick', times)).toMatchObject({ id });
  await expect(app.queue.upsertJobScheduler('tick', { ...times, pattern: '0 8 * * *' })).rejects.toMatchObject(refusal);
});

test('a fetched job gets its own result, between two other jobs with its id', async () => {
  const add = (): unknown => app.queue.add('a', {}, { jobId: 'one', removeOnComplete: true });
  await add();
  await (await app.take()).moveToCompleted('earlier', TOKEN, false);
  await add();
  const waiting = (await app.queue.getJob('one'))!.waitUntilFinished(app.events(), 5_000);
  await (await app.take()).moveToCompleted('own', TOKEN, false);
  await add();
  expect(await waiting).toBe('own');
});

test.for([1, 3])('a worker with concurrency %i resumes before its pause is complete', async (concurrency) => {
  const worker = app.worker(() => sleep(500), { concurrency });
  await app.reach(await app.queue.add('a', {}), 'active');
  const pausing = worker.pause();
  await sleep(50);
  await worker.resume();
  expect((await app.reach(await app.queue.add('b', {}), 'completed')).name).toBe('b');
  await Promise.all([worker.close(), pausing]);
});

test('removing a scheduler removes a run that has become due', async () => {
  await app.reach(await app.queue.upsertJobScheduler('tick', { every: 500, startDate: Date.now() + 500 }), 'waiting');
  await app.queue.removeJobScheduler('tick');
  expect(await app.queue.count()).toBe(0);
});

test('the lease of a queue follows the longest lockDuration that a worker has announced recently', async () => {
  const start = (lockDuration: number): unknown => app.worker(null, { lockDuration }).getNextJob(TOKEN);
  const holdMs = async () => (await broker.client().admin.describeQueue('bull.mails', 'bull.mails')).holdMs;
  await Promise.all([5_000, 300_000, 2_000].map(start));
  await start(4_000);
  expect(await holdMs()).toBe(480_000);
  await cells.update<object>('hold', (old) => ({ ...old, 480000: Date.now() - 3 * HOUR_MS }));
  await start(4_000);
  expect(await holdMs()).toBe(8_000);
});

test.for([1, 2])('extendLock() keeps a job that blocks the event loop, with concurrency %i', async (concurrency) => {
  const answers: number[] = [];
  app.worker(
    async (job, token) => {
      for (let round = 0; round < 4; round++) {
        block(2_900);
        answers.push(await job.extendLock(token!, 3_000));
      }
    },
    { lockDuration: 3_000, concurrency },
  );
  expect((await app.reach(await app.queue.add('a', {}), 'completed')).attemptsStarted).toBe(1);
  expect(answers).toEqual([1, 1, 1, 1]);
});

test('no lock expires while a worker slowly fills its slots', async () => {
  const keys = [...'abcdefghij'];
  for (const key of keys) await app.queue.upsertJobScheduler(key, { every: HOUR_MS });
  slowDownSchedulers();
  const names: string[] = [];
  app.worker(({ name }) => sleep(500, names.push(name)), { concurrency: 10, lockDuration: 3_000 });
  await until(async () => (await app.queue.getCompletedCount()) === keys.length);
  expect(names.sort()).toEqual(keys);
});

test('a ttl suppresses a slow producer, although the other job is already removed', async () => {
  const opts = { removeOnComplete: true, deduplication: { id: 'x', ttl: HOUR_MS } };
  vi.spyOn(Appender.prototype, 'append').mockImplementationOnce(async function (this: Appender, record) {
    await app.producer().add('fast', {}, opts);
    await (await app.take()).moveToCompleted(1, TOKEN, false);
    return await this.append(record);
  });
  await app.queue.add('slow', {}, opts);
  expect(await app.queue.count()).toBe(0);
});

test('an upsert lifts a limit, although the last run starts meanwhile', async () => {
  await app.queue.upsertJobScheduler('tick', { every: 500, limit: 1 });
  await sleep(10);
  vi.spyOn(Cells.prototype, 'swap').mockImplementationOnce(async (cell, value) => {
    app.worker(() => sleep(300));
    await until(async () => (await app.queue.getActiveCount()) === 1);
    return await cells.swap(cell, value);
  });
  await app.queue.upsertJobScheduler('tick', { every: 500 });
  await until(async () => (await app.queue.getCompletedCount()) === 3);
  expect(await app.queue.count()).toBe(1);
});

test('an update that is retried does not overwrite a later one', async () => {
  await app.queue.add('a', 0);
  const job = await app.take();
  vi.spyOn(Turns.prototype, 'bounded').mockRejectedValueOnce(new LogError('TIMEOUT'));
  await Promise.all([job.updateData(1), job.updateData(2)]);
  expect((await app.queue.getJob(job.id!))?.data).toBe(2);
});

test('a timeout also fails the jobs that have waited behind the list', async () => {
  const enqueue = vi.fn().mockRejectedValue(new LogError('TIMEOUT'));
  const appender = new Appender({ enqueue } as never, new Notices(cells));
  const record = { value: { name: 'a', data: 1, opts: {}, timestamp: 1 } };
  const ends = await Promise.allSettled([1, 2, 3].map(() => appender.append(record, 1_000_000)));
  expect(ends.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'rejected']);
  expect(enqueue).toHaveBeenCalledOnce();
});

test('a debounced job that has started suppresses no update, although its add() was slow', async () => {
  const opts = { delay: 1_000, deduplication: { id: 'x', ttl: 1_000, extend: true, replace: true } };
  const adding = app.queue.add('old', {}, opts);
  block(300);
  await adding;
  await app.take();
  await app.queue.add('new', {}, opts);
  expect(namesOf(await app.queue.getDelayed())).toEqual(['new']);
});

test('jobs with one delay get all of it in every list, and so keep their order', async () => {
  const enqueue = vi.fn((list: { afterMs: number }[]) => sleep(20, list));
  const appender = new Appender({ enqueue } as never, new Notices(cells));
  const record = { value: { name: 'a', data: 1, opts: {}, timestamp: Date.now() }, at: Date.now() + 500 };
  await Promise.all([1, 2].map(() => appender.append(record, 1_000_000)));
  expect(enqueue.mock.calls).toMatchObject([[[{ afterMs: 500 }]], [[{ afterMs: 500 }]]]);
});

test('add() does not overtake a removal', async () => {
  await app.queue.add('old', {}, { jobId: 'one' });
  vi.spyOn(Turns.prototype, 'bounded').mockImplementationOnce((work) => sleep(100).then(work));
  await Promise.all([app.queue.remove('one'), app.queue.add('new', {}, { jobId: 'one' })]);
  expect(namesOf(await app.queue.getWaiting())).toEqual(['new']);
});

test('a completion does not overtake an update', async () => {
  await app.queue.add('a', 0);
  const job = await app.take();
  vi.spyOn(Turns.prototype, 'bounded').mockImplementationOnce((work) => sleep(100).then(work));
  const updating = job.updateData(1);
  await job.moveToCompleted(1, TOKEN, false);
  expect((await app.queue.getJob(job.id!))?.data).toBe(1);
  await updating;
});

test('a flood of progress and log rows takes few requests, and keeps its order', async () => {
  await app.queue.add('a', {});
  const job = await app.take();
  const requests = vi.spyOn(Turns.prototype, 'bounded');
  const rows = Array.from({ length: 2_500 }, (_, at) => at + 1);
  const ends = await Promise.all(rows.map((row) => Promise.all([job.log(`${row}`), job.updateProgress(row)])));
  expect(requests).toHaveBeenCalledTimes(5);
  expect(ends.map(([count]) => count)).toEqual(rows);
  expect((await app.queue.getJobLogs(job.id!)).logs).toEqual(rows.map(String));
  expect((await app.queue.getJob(job.id!))?.progress).toBe(2_500);
});

test.for(['fails', 'is slow'])('a debounce keeps the last update if a replacement %s', async (fault) => {
  const opts = { delay: 1_000, deduplication: { id: 'x', ttl: 1_000, extend: true, replace: true } };
  await app.queue.add('old', {}, opts);
  await sleep(800);
  if (fault === 'fails') {
    vi.spyOn(Appender.prototype, 'append').mockRejectedValueOnce(new Error('crash'));
    await expect(app.queue.add('new', {}, opts)).rejects.toThrow('crash');
    await app.take();
  } else {
    vi.spyOn(Turns.prototype, 'bounded')
      .mockImplementationOnce((readClaim) => readClaim())
      .mockImplementationOnce((findHolder) => app.take().then(findHolder));
  }
  await app.queue.add('new', {}, opts);
  expect(namesOf(await app.queue.getDelayed())).toEqual(['new']);
});

test('no lock expires while a worker waits for its rate limit', async () => {
  for (const ms of [100, 300]) await app.queue.add('plain', { ms });
  await app.queue.upsertJobScheduler('tick', { every: HOUR_MS });
  slowDownSchedulers();
  app.worker(({ data }) => sleep(data.ms), {
    concurrency: 2,
    lockDuration: 3_000,
    limiter: { max: 3, duration: HOUR_MS },
  });
  await until(async () => (await app.queue.getCompletedCount()) === 3);
});

test('a worker is not drained because large jobs have filled a response', async () => {
  for (const name of 'abcd') await app.queue.add(name, 'x'.repeat(600_000));
  const worker = app.worker(null, { concurrency: 10 });
  for (const name of 'abcd') expect((await worker.getNextJob(TOKEN, { block: false }))?.name).toBe(name);
});

test('a log row that is too large fails alone', async () => {
  await app.queue.add('a', {});
  const job = await app.take();
  const ends = await Promise.allSettled([1, 2 ** 21, 1].map((length) => job.log('x'.repeat(length))));
  expect(ends).toMatchObject([{ value: 1 }, { reason: { code: 'TOO_LARGE' } }, { value: 2 }]);
});

test('a jobId that a list repeats runs once, however slow lookups are', async () => {
  const processor = vi.fn(async () => 1);
  app.worker(processor);
  await sleep(100);
  vi.spyOn(Retention.prototype, 'flush').mockImplementationOnce(() => sleep(500));
  await app.queue.addBulk([1, 2].map((data) => ({ name: 'a', data, opts: { jobId: 'one', removeOnComplete: true } })));
  await sleep(500);
  expect(processor).toHaveBeenCalledOnce();
});

test('of the first two debounces, the later arrival wins', async () => {
  const opts = { delay: HOUR_MS, deduplication: { id: 'x', replace: true } };
  vi.spyOn(Appender.prototype, 'append').mockImplementationOnce(async function (this: Appender, record) {
    await app.producer().add('earlier', {}, opts);
    return await this.append(record);
  });
  await app.queue.add('later', {}, opts);
  expect(namesOf(await app.queue.getDelayed())).toEqual(['later']);
});

test('a process that has abandoned a job updates the next one with its id', async () => {
  const add = (): unknown => app.queue.add('a', 1, { jobId: 'one', removeOnComplete: true });
  await add();
  const abandoned = await app.take({ lockDuration: 50 });
  await (await app.take()).moveToCompleted(1, TOKEN, false);
  await add();
  await abandoned.updateData(2);
  expect((await app.take()).data).toBe(2);
});

test('clean() reaches its limit although a worker takes one of its candidates', async () => {
  for (const name of 'abcd') await app.queue.add(name, {});
  vi.spyOn(Journals.prototype, 'notes').mockImplementationOnce(() => app.take().then(() => ({})));
  expect(await app.queue.clean(0, 2, 'wait')).toHaveLength(2);
  expect(namesOf(await app.queue.getWaiting())).toEqual(['d']);
});

test('a worker that closes during a completion is not drained', async () => {
  for (const name of 'ab') await app.queue.add(name, {});
  const onDrained = vi.fn();
  const worker = app.worker(async () => void setImmediate(() => worker.close())).on('drained', onDrained);
  await until(async () => (await app.queue.getCompletedCount()) === 1);
  await worker.close();
  expect(onDrained).not.toHaveBeenCalled();
});
