/** Unfinished jobs under retention and erasing, on a real broker in memory. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type Job, utf8 } from '../../../../src/client/index.ts';
import { DeadLetters } from '../../../../src/features/queues/dead-letters/dead-letters.ts';
import { DeadJobPruner } from '../../../../src/features/queues/retention/dead-job-pruner.ts';
import { LogError } from '../../../../src/protocol/index.ts';
import { testBroker } from '../../../../src/testing/index.ts';
import { listOf } from '../../../support/copies.ts';
import { eventually } from '../../../support/eventually.ts';

const DAY_MS = 86_400_000;

/** The job "book" is dead, and its dead letter is kept for a day. */
async function scene(topic: object = {}, letters: object = { retention: { maxAgeMs: DAY_MS } }) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'orders', ...topic });
  await admin.createTopic({ name: 'failed', ...letters });
  await admin.ensureQueue({ topic: 'orders', name: 'ship', deadLetters: 'failed' });
  const orders = client.topic('orders', utf8);
  /** Handles the jobs that are due. */
  const work = async (handler: (job: Job<string, string>) => unknown = () => undefined) => {
    const jobs: Job<string, string>[] = [];
    const worker = orders.queue('ship').work((job) => jobs.push(job) && handler(job));
    await sleep(1_000);
    await worker.drain();
    return jobs;
  };
  await orders.append({ key: 'ann', value: 'book', headers: { tenant: 'acme' } });
  const [dead] = await work((job) => job.reject('a bug'));
  return {
    broker,
    admin,
    orders,
    work,
    id: dead!.id,
    trim: (name: string) => admin.run('trim', { topic: name, partition: 0, before: 1 }),
    redrive: () => admin.redriveQueue('orders', 'ship'),
    firstLetter: async () => (await admin.describeTopic('failed')).partitions[0]!.earliest,
    async passDays(): Promise<void> {
      for (let day = 0; day < 4; day += 1) await broker.advance(DAY_MS);
      await sleep(5_000);
    },
  };
}

test.each(['failed', 'other'])(
  'a redriven job keeps its letter until it is done, with deadLetters: %s',
  async (name) => {
    const { broker, admin, work, id, trim, redrive, firstLetter, passDays } = await scene();
    await trim('orders');
    await redrive();
    await admin.setQueue('orders', 'ship', { deadLetters: name });
    await broker.kill('n1');
    await broker.restart();
    await passDays();
    expect(await work()).toMatchObject([{ id, value: 'book', headers: [{ key: 'tenant' }] }]);
    await eventually(async () => (await firstLetter()) === 1, { what: 'the letter expires' });
  },
);

test.each([
  ['before', 1],
  ['after', 0],
])('a redrive just %s its letter is released runs as many jobs as it reports', async (when, jobs) => {
  const { work, trim, redrive, firstLetter, passDays } = await scene();
  await trim('orders');
  const { release } = DeadJobPruner.prototype;
  let redriven: number | undefined;
  const spy = vi.spyOn(DeadJobPruner.prototype, 'release');
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(async function (this: DeadJobPruner, leader, request) {
    if (request.before > 0 && when === 'before') redriven ??= await redrive();
    const answer = await release.call(this, leader, request);
    if (request.before > 0) redriven ??= await redrive();
    return answer;
  });
  await passDays();
  expect([redriven, await firstLetter(), (await work()).length]).toEqual([jobs, 1 - jobs, jobs]);
});

test('a redriven job whose record was erased runs from its letter, whose idle stream is kept', async () => {
  const letters = { streams: true, retention: { streamIdleMs: DAY_MS } };
  const { orders, work, id, redrive, passDays } = await scene({ streams: true }, letters);
  await orders.append({ key: 'bob', value: 'pen' });
  await orders.stream('ann').delete();
  await redrive();
  await passDays();
  expect(await work()).toMatchObject([{ id, value: 'book' }, { value: 'pen' }]);
});

test.each([
  [0, {}],
  [9_000, {}],
  [0, { order: 'key' }],
  [9_000, { order: 'key' }],
] as const)('a letter whose read fails after %i ms holds back only its own job, with %o', async (ms, settings) => {
  const { admin, orders, id, trim, redrive } = await scene();
  await admin.setQueue('orders', 'ship', { holdMs: 1_000, ...settings });
  await trim('orders');
  await redrive();
  await orders.appendBatch(['bob', 'cyd'].map((key) => ({ key, value: key })));
  const { readRecord } = DeadLetters.prototype;
  const spy = vi.spyOn(DeadLetters.prototype, 'readRecord');
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(() => sleep(ms).then(() => Promise.reject(new LogError('NO_LEADER'))));
  const done: Job<string, string>[] = [];
  orders.queue('ship').work((job) => sleep(2_000).then(() => done.push(job)), { concurrency: 10 });
  await sleep(4_000);
  expect(done).toMatchObject(['bob', 'cyd'].map((value) => ({ value, deliveries: 1 })));
  expect(JSON.stringify(await admin.describeQueue('orders', 'ship'))).toContain('until their dead letters can be read');
  // The partition returns, but stays slow.
  spy.mockImplementation(function (this: DeadLetters, copy) {
    return sleep(300).then(() => readRecord.call(this, copy));
  });
  await sleep(ms + 5_000);
  expect(done.slice(2)).toMatchObject([{ id, value: 'book', deliveries: 1 }]);
});

test('a large redrive from letters does not outlast the shortest lease', async () => {
  const { admin, orders, work, redrive } = await scene();
  await orders.appendBatch(Array.from({ length: 199 }, () => ({ value: 'pen' })));
  await work((job) => job.reject('a bug'));
  await admin.setQueue('orders', 'ship', { holdMs: 1_000 });
  await admin.run('trim', { topic: 'orders', partition: 0, before: 200 });
  expect(await redrive()).toBe(200);
  const { readRecord } = DeadLetters.prototype;
  const spy = vi.spyOn(DeadLetters.prototype, 'readRecord');
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(function (this: DeadLetters, copy) {
    return sleep(8).then(() => readRecord.call(this, copy));
  });
  const deliveries: number[] = [];
  orders.queue('ship').work((job) => deliveries.push(job.deliveries), { concurrency: 200 });
  await sleep(10_000);
  expect(deliveries).toEqual(Array(200).fill(1));
});

test('a new leader does not skip a dead job with the erased records around it', async () => {
  const { broker, admin, orders, work, redrive, passDays } = await scene({ streams: true }, {});
  await admin.setQueue('orders', 'ship', { order: 'key' });
  await orders.appendBatch(['bob', 'bob', 'cyd'].map((key) => ({ key, value: key })));
  await work((job) => (job.key === 'bob' ? job.postpone({ afterMs: 100 * DAY_MS }) : job.reject('a bug')));
  await orders.stream('cyd').delete();
  await passDays();
  await broker.kill('n1');
  await broker.restart();
  expect(await work()).toEqual([]);
  expect(await redrive()).toBe(2);
  expect(await work()).toMatchObject([{ value: 'book' }, { value: 'cyd' }]);
});

test('an idle stream is deleted only once its jobs are finished', async () => {
  const { admin, orders, work, passDays } = await scene({ streams: true, retention: { streamIdleMs: DAY_MS } });
  const streams = async () => (await listOf(admin.listStreams('orders'))).map(({ stream }) => stream).sort();
  await orders.appendBatch(['postponed', 'done'].map((key) => ({ key, value: key })));
  await work((job) => job.key === 'postponed' && job.postpone({ afterMs: DAY_MS }));
  await orders.append({ key: 'waiting', value: 'waiting' });
  await passDays();
  expect(await streams()).toEqual(['postponed', 'waiting']);
  expect(await work()).toHaveLength(2);
  await passDays();
  expect(await streams()).toEqual([]);
});

test('a job that 0.2.0 has redriven keeps its id, but does not pass it on in its headers', async () => {
  const { orders, work, id } = await scene();
  await orders.append({ value: 'book', headers: { 'logdrive-origin': id, 'logdrive-queue': 'ship', tenant: 'acme' } });
  expect(await work()).toMatchObject([{ id, headers: [{ key: 'tenant' }] }]);
});

test('a dead job is found once and listed with its key, before and after its record is erased', async () => {
  const { admin, orders, id, passDays } = await scene({ streams: true }, {});
  const find = async () => (await admin.run('findJobs', { topic: 'orders', queue: 'ship', key: 'ann' })).jobs;
  const dead = [{ job: id, state: 'dead', key: 'ann' }];
  expect(await find()).toMatchObject(dead);
  await orders.append({ key: 'bob', value: 'pen' });
  await orders.stream('ann').delete();
  await passDays();
  expect((await orders.read({ from: 'earliest' })).records.map(({ value }) => value)).not.toContain('book');
  expect(await find()).toMatchObject(dead);
  expect(await listOf(admin.listJobs('orders', 'ship', { state: 'dead' }))).toMatchObject(dead);
});
