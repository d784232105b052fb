/** A steps topic frees the steps of finished jobs, and keeps those of all others. */
// @module-tag slow

import { expect, onTestFinished, test, vi } from 'vitest';
import { type Job, json, type RetentionSpec, utf8 } from '../../../src/client/index.ts';
import { Partition } from '../../../src/partition/index.ts';
import { wholeOf } from '../../../src/protocol/hollow-batch.ts';
import { MARKER_HEADER } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { COARSE_TICKS, startNodesWith } from '../support/node-options.ts';

const DAY = 86_400_000;

/** A queue whose jobs charge once. Some values then make a job sleep, wait, die or keep running. */
async function shop({ retention, nodes, queue }: { retention?: RetentionSpec; nodes?: 3; queue?: object } = {}) {
  startNodesWith(COARSE_TICKS);
  const broker = await testBroker({ nodes: nodes ?? 1 });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.ensureTopic({ name: 'orders' });
  await admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true, ...queue });
  if (retention !== undefined) await admin.setRetention('orders.steps', retention);
  const orders = client.topic('orders', json<string>());
  const [runs, done]: [string[], unknown[][]] = [[], []];
  const state: { isFixed?: boolean; release?: (value?: unknown) => void } = {};
  const handler = async (job: Job<string, unknown>) => {
    const kind = job.value;
    await job.step('charge', () => void runs.push(kind));
    for (let page = 0; kind === 'large' && page < 6; page += 1) {
      await job.step(`page ${page}`, () => runs.push(`page ${page}`) && 'x'.repeat(900_000));
    }
    if (kind === 'sleeper') await job.sleep('later', 200 * DAY);
    if (kind === 'dead' && !state.isFixed) return job.reject('broken');
    if (kind === 'running') await new Promise((resolve) => (state.release = resolve));
    const answers = ['waiter', 'large'].includes(kind) ? [await job.waitFor('boss'), await job.waitFor('early')] : [];
    await job.step('ship', () => (kind === 'bulk' ? 'x'.repeat(900_000) : 'sent'));
    if (kind !== 'plain' && kind !== 'bulk') done.push([kind, ...answers]);
  };
  orders.queue('ship').work(handler, { concurrency: 4, onFailed: () => undefined });
  const add = async (value: string) => {
    const { id } = await orders.enqueue({ value });
    await broker.idle();
    return id;
  };
  const steps = () => client.topic('orders.steps').tail(0);
  /** Completes some jobs on each of these days. */
  const pass = async (days: number, kind = 'plain') => {
    for (let day = 0; day < days; day += 1) {
      await orders.appendBatch(Array.from({ length: kind === 'plain' ? 8 : 20 }, () => ({ value: kind })));
      await broker.idle();
      await broker.advance(DAY);
    }
  };
  const special = () => runs.filter((kind) => kind !== 'plain' && kind !== 'bulk');
  return { broker, client, admin, queue: orders.queue('ship'), add, pass, steps, special, done, state };
}

/** Waits until the log begins at or after the offset that is its tail now. */
async function untilTrimmed({ pass, steps }: Awaited<ReturnType<typeof shop>>, days = 6) {
  const { offset } = await steps();
  await pass(days);
  await eventually(async () => (await steps()).earliest >= offset, { what: 'the trim' });
}

test('the log of completed jobs is trimmed within days, although their streams may be idle for 90', async () => {
  const it = await shop();
  await it.pass(1);
  await untilTrimmed(it);
});

test.each([
  ['the default retention', undefined],
  ['an age limit', { maxAgeMs: DAY }],
  ['a count limit', { maxRecords: 10 }],
])('unfinished jobs keep their steps and answers under %s, and do not pin the log', async (_, retention) => {
  const it = await shop({ ...(retention && { retention }), nodes: 3 });
  await it.add('sleeper');
  await it.add('dead');
  const waiter = await it.add('waiter');
  await it.queue.answer(waiter, 'early', 'first');
  const { steps: before } = await it.admin.getJob('orders', 'ship', waiter);
  await untilTrimmed(it);
  await it.broker.kill('leader', 'orders.steps');
  await it.broker.restart();
  await untilTrimmed(it);

  expect((await it.admin.getJob('orders', 'ship', waiter)).steps).toEqual(before);
  await it.queue.answer(waiter, 'early', 'first');
  await expect(it.queue.answer(waiter, 'early', 'second')).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  await it.queue.answer(waiter, 'boss', 'yes');
  it.state.isFixed = true;
  await it.admin.redriveQueue('orders', 'ship');
  await it.broker.idle();
  await it.broker.advance(200 * DAY);
  await it.broker.idle();
  expect(it.done.toSorted()).toEqual([['dead'], ['sleeper'], ['waiter', 'yes', 'first']]);
  expect(it.special()).toEqual(['sleeper', 'dead', 'waiter']);
});

test('the steps of a canceled job do not pin the log, and end when they have been idle for long enough', async () => {
  const it = await shop({ retention: { streamIdleMs: 12 * DAY } });
  const id = await it.add('sleeper');
  await it.admin.dropJobs('orders', 'ship', { job: id });
  const stream = it.client.topic('orders.steps').stream(`ship/${id}`);
  await untilTrimmed(it);
  await it.pass(5);
  expect(await stream.info()).toMatchObject({ records: 3 });
  await it.pass(6);
  expect(await stream.info().catch(() => ({ isDeleted: true }))).toMatchObject({ isDeleted: true });
});

test('the steps of a deleted queue do not pin the log', async () => {
  const it = await shop();
  const stream = it.client.topic('orders.steps', utf8).stream(`old/${await it.add('plain')}`);
  await stream.append('a step');
  await untilTrimmed(it);
  expect(await stream.info()).toMatchObject({ records: 1 });
});

test('a create marker that a trim has hidden does not pin the log', async () => {
  const it = await shop();
  const key = `old/${await it.add('plain')}`;
  const steps = it.client.topic('orders.steps', utf8);
  await steps.append({ key, value: '', headers: { [MARKER_HEADER]: 'create' } });
  await steps.append({ key, value: 'a step' });
  await untilTrimmed(it);
});

test('a history stays for its retention, and its log is trimmed after that', async () => {
  const it = await shop({ queue: { history: true } });
  const id = await it.add('plain');
  await it.pass(6);
  expect((await it.admin.getJob('orders', 'ship', id)).steps).toHaveLength(3);
  await untilTrimmed(it, 20);
});

test('the steps of a running job stay in place, so that its attempt continues', async () => {
  const it = await shop({ retention: { streamIdleMs: 2_000 }, queue: { maxDeliveries: 1 } });
  await it.client.topic('orders', json()).append({ value: 'running' });
  await eventually(() => it.state.release !== undefined, { what: 'the start' });
  for (let second = 0; second < 10; second += 1) {
    await it.client.topic('orders', json()).appendBatch(Array.from({ length: 20 }, () => ({ value: 'plain' })));
    await it.broker.advance(1_000);
  }
  expect((await it.steps()).earliest).toBe(0);
  it.state.release!();
  await it.broker.idle();
  expect(it.done).toEqual([['running']]);
  await untilTrimmed(it);
});

test('steps that exceed a batch survive an interrupted relocation, each once', async () => {
  const it = await shop();
  const id = await it.add('large');
  const { steps: before } = await it.admin.getJob('orders', 'ship', id);
  const { append } = Partition.prototype;
  let interruptions = 0;
  const spy = vi.spyOn(Partition.prototype, 'append').mockImplementation(function (this: Partition, batch, ...rest) {
    if (interruptions > 0 || !Buffer.from(wholeOf(batch)).includes('logdrive-relocated-last')) {
      return append.call(this, batch, ...rest);
    }
    interruptions += 1;
    return Promise.resolve({ kind: 'not-leader' });
  });
  onTestFinished(() => spy.mockRestore());
  const stream = it.client.topic('orders.steps').stream(`ship/${id}`);
  const { records } = await stream.info();
  // Large steps are worth copying only if that frees more, so these results are trimmed before they are erased.
  await it.client.topic('orders', json()).appendBatch(Array.from({ length: 25 }, () => ({ value: 'bulk' })));
  await it.broker.idle();
  const { offset } = await it.steps();
  await it.admin.setRetention('orders.steps', { streamIdleMs: 4_000 });
  await eventually(() => interruptions > 0, { what: 'the interruption', timeoutMs: 120_000 });
  expect((await stream.info()).records).toBeGreaterThan(records);
  expect((await it.admin.getJob('orders', 'ship', id)).steps).toEqual(before);
  await eventually(async () => (await it.steps()).earliest >= offset, {
    what: 'the trim',
    timeoutMs: 120_000,
    pollMs: 500,
  });
  expect((await it.admin.getJob('orders', 'ship', id)).steps).toEqual(before);
  expect([interruptions, (await stream.info()).records]).toEqual([1, records]);
  await it.queue.answer(id, 'boss', 1);
  await it.queue.answer(id, 'early', 2);
  await it.broker.idle();
  expect([it.done, it.special().length]).toEqual([[['large', 1, 2]], 7]);
});

test.each(['an append', 'a deletion'])('a relocation yields to %s that overtakes it', async (change) => {
  const it = await shop();
  const stream = it.client.topic('orders.steps', utf8).stream(`ship/${await it.add('sleeper')}`);
  const values = async () => {
    const read: string[] = [];
    for await (const { value } of stream.read({ follow: false })) read.push(value);
    return read;
  };
  const before = await values();
  const { append } = Partition.prototype;
  const spy = vi.spyOn(Partition.prototype, 'append').mockImplementation(async function (this: Partition, ...args) {
    if (Buffer.from(wholeOf(args[0])).includes('logdrive-relocated-last')) {
      spy.mockRestore();
      await (change === 'an append' ? stream.append('late') : stream.delete());
    }
    return await append.apply(this, args);
  });
  onTestFinished(() => spy.mockRestore());
  await untilTrimmed(it);
  expect(await values()).toEqual(change === 'an append' ? [...before, 'late'] : []);
});

test('many sleeping jobs are not copied while that frees little', async () => {
  const it = await shop();
  await it.pass(1, 'sleeper');
  const { offset } = await it.steps();
  for (let day = 0; day < 100; day += 10) await it.broker.advance(10 * DAY);
  expect(await it.steps()).toMatchObject({ earliest: 0, offset });
});

test('a closed stream is relocated as a closed stream', async () => {
  const it = await shop();
  const stream = it.client.topic('orders.steps').stream(`ship/${await it.add('sleeper')}`);
  await stream.close();
  await untilTrimmed(it);
  expect(await stream.info()).toMatchObject({ records: 3, isClosed: true });
});

test('other records in a steps topic stay for their retention', async () => {
  const it = await shop();
  await it.client.topic('orders.steps', utf8).append({ value: 'without a key' });
  await it.pass(6);
  expect((await it.steps()).earliest).toBe(0);
});

test('nothing is relocated or trimmed while a backup holds the retention', async () => {
  const it = await shop({ retention: { streamIdleMs: 60_000 } });
  await it.add('sleeper');
  await it.client.topic('orders', json()).appendBatch(Array.from({ length: 50 }, () => ({ value: 'plain' })));
  await it.broker.idle();
  await it.admin.run('holdRetention', { topic: 'orders.steps', holder: 1, leaseMs: 3_600_000 });
  const { offset } = await it.steps();
  for (let minutes = 0; minutes < 50; minutes += 5) await it.broker.advance(300_000);
  expect(await it.steps()).toMatchObject({ earliest: 0, offset });
  await untilTrimmed(it);
});

test("a user's topic with only streamIdleMs is not trimmed", async () => {
  const it = await shop();
  await it.admin.ensureTopic({ name: 'chats.steps', streams: true, retention: { streamIdleMs: DAY } });
  const chats = it.client.topic('chats.steps', utf8);
  await chats.stream('ann').append('hello');
  await it.pass(6);
  expect(await chats.tail(0)).toMatchObject({ earliest: 0, offset: 2 });
});

test('a schedule that is not due for years does not pin the log of the others', async () => {
  const it = await shop();
  const runs: string[] = [];
  await it.client.schedule('rare', { everyMs: 300 * DAY }, () => void runs.push('rare'));
  const often = await it.client.schedule('often', { everyMs: DAY / 24, missed: 'all' }, () => undefined);
  const schedules = it.client.topic('.schedules');
  const { offset } = await schedules.tail(0);
  await it.pass(7);
  expect((await schedules.tail(0)).earliest).toBeGreaterThan(offset);
  expect(await schedules.stream('rare').info()).toMatchObject({ records: 1 });
  await often.stop();
  await it.broker.advance(300 * DAY);
  await eventually(() => runs.length > 0, { what: 'the run' });
});
