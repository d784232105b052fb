/** A held job says why it waits: in getJob(), in lists and on the command line. idle() reads the same value. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { type Job, type QueueSpec, utf8 } from '../../../src/client/index.ts';
import type { JobBlocker } from '../../../src/protocol/index.ts';
import { type TestBrokerOptions, testBroker } from '../../../src/testing/index.ts';
import { logdrive } from '../../support/command.ts';
import { listOf } from '../../support/copies.ts';

const DAY_MS = 86_400_000;
const forever = (): Promise<never> => new Promise(() => {});

async function scene(settings: Partial<QueueSpec>, options?: TestBrokerOptions) {
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  const { id } = await admin.createTopic({ name: 'orders' });
  await admin.ensureQueue({ topic: 'orders', name: 'ship', backoffMs: [DAY_MS], ...settings });
  const orders = client.topic('orders', utf8);
  return {
    broker,
    admin,
    append: async (key: string, value = '', partition = 0) =>
      `${id}-${partition}-${(await orders.append({ key, value, partition })).offset}`,
    work: (handler: (job: Job<string, string>) => unknown, concurrency = 10) =>
      orders.queue('ship').work(handler, { concurrency }),
    waitOf: async (job: string) => (await admin.getJob('orders', 'ship', job)).waitsFor,
    blockers: async () =>
      (await listOf(admin.listJobs('orders', 'ship', { state: 'waiting' }))).map((job) => job.blockedBy),
  };
}

test.each<[JobBlocker, Partial<QueueSpec>]>([
  ['order', { order: 'key' }],
  ['per-key', { perKey: 1 }],
  ['concurrency', { concurrency: 1 }],
  ['rate', { ratePerSecond: 1 }],
  ['rate-per-key', { ratePerKey: 1 }],
])('the limit %s names itself, and does not make the queue blocked', async (blockedBy, settings) => {
  const { broker, admin, append, work, waitOf, blockers } = await scene(settings, { listen: true, nodes: 3 });
  const [first, second] = [await append('k'), await append('k'), await append('k')];
  work(forever);
  await sleep(400);
  expect(await waitOf(second)).toEqual({
    ...{ kind: 'worker', workers: 1, ahead: 0, isPaused: false, blockedBy, reason: expect.any(String) },
    behind: blockedBy === 'order' ? first : undefined,
  });
  expect(await blockers()).toEqual([blockedBy, blockedBy]);
  expect((await admin.describeQueue('orders', 'ship')).partitions[0]!.blocked).toBeUndefined();
  const { stdout } = await logdrive(['queue', 'job', 'orders', 'ship', second, '-s', broker.url!]);
  expect(stdout.toString()).toContain(`${blockedBy === 'order' ? `job ${first}` : 'its turn'} (${blockedBy}: `);
});

test('a job that lacks only a free handler has no blocker, until the queue is paused', async () => {
  const { admin, append, work, waitOf, blockers } = await scene({ order: 'key', concurrency: 5 });
  const [, free, held] = [await append('a'), await append('b'), await append('b')];
  work(forever, 1);
  await sleep(400);
  expect(await blockers()).toEqual([undefined, 'order']);
  expect(await waitOf(held)).toMatchObject({ behind: free });
  await admin.setQueue('orders', 'ship', { paused: true });
  expect(await blockers()).toEqual(['paused', 'paused']);
});

test('a queue without workers names the job in front', async () => {
  const { append, waitOf } = await scene({ order: 'key' });
  const [first, second] = [await append('k'), await append('k')];
  await sleep(400);
  expect(await waitOf(second)).toMatchObject({ workers: 0, blockedBy: 'order', behind: first });
});

test('HTTP responses name blockers, with or without the parameter that released clients send', async () => {
  const { broker, append } = await scene({ paused: true }, { listen: true });
  const job = await append('k');
  const jobs = new URL('/v1/topics/orders/queues/ship/jobs', broker.url!.replace(/^ws/, 'http'));
  const get = async (rest: string): Promise<unknown> => (await fetch(`${jobs}${rest}`)).json();
  expect(await get(`/${job}`)).toHaveProperty('waitsFor.blockedBy', 'paused');
  const list = await get('?state=waiting');
  expect(list).toMatchObject({ jobs: [{ job, blockedBy: 'paused' }] });
  expect(await get('?state=waiting&blockers=true')).toEqual(list);
});

test('asking requests no time slot', async () => {
  const { append, blockers } = await scene({ ratePerSecond: 1 });
  await append('a');
  await append('b');
  expect([await blockers(), await blockers()].flat()).toEqual([undefined, undefined, undefined, undefined]);
});

test('a due retry names the limit of its key', async () => {
  const { admin, append, work, waitOf } = await scene({ perKey: 1 });
  const [failing] = [await append('k', 'fail'), await append('k')];
  work((job) => (job.value === 'fail' ? job.retry() : forever()));
  await sleep(400);
  await admin.runJob('orders', 'ship', failing);
  expect(await waitOf(failing)).toMatchObject({ blockedBy: 'per-key' });
});

test('a due retry names the older one of its key after the queue has become ordered', async () => {
  const { broker, admin, append, work, waitOf } = await scene({});
  const [older, newer] = [await append('k'), await append('k')];
  work((job) => job.retry());
  await broker.idle();
  await admin.setQueue('orders', 'ship', { order: 'key' });
  await admin.runJob('orders', 'ship', newer);
  await broker.idle();
  expect(await waitOf(newer)).toMatchObject({ blockedBy: 'order', behind: older });
});

test('idle() resolves while a job waits behind a redriven job that a new leader has inherited', async () => {
  const { broker, admin, append, work, waitOf } = await scene({ order: 'key' }, { nodes: 3 });
  const redriven = await append('k');
  let runs = 0;
  work((job) => (++runs === 1 ? job.reject('broken') : job.retry()));
  await broker.idle();
  await admin.redriveQueue('orders', 'ship');
  await broker.idle();
  await broker.kill('leader', 'orders');
  const held = await append('k');
  await broker.idle();
  expect(await waitOf(held)).toMatchObject({ blockedBy: 'order', behind: redriven });
});

test('a job in an added partition is held by a retry of its key, and idle() waits for it only afterward', async () => {
  const { broker, admin, append, work, blockers } = await scene({ order: 'key' });
  const older = await append('k', 'older');
  const done: string[] = [];
  work((job) => (job.id === older && job.deliveries === 1 ? job.retry() : done.push(job.value)));
  await broker.idle();
  await admin.setPartitions('orders', 2);
  await append('k', 'newer', 1);
  await broker.idle();
  expect(await blockers()).toEqual(['added-partition']);
  await admin.runJob('orders', 'ship', older);
  await broker.idle();
  expect(done).toEqual(['older', 'newer']);
});
