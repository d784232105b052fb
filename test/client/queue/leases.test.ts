/** queue.leases(), with discarded jobs and freed names. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { LeaseSettlement, QueueOptions } from '../../../src/client/index.ts';
import { Queues } from '../../../src/features/queues/index.ts';
import { block } from '../../support/virtual/block.ts';
import { connect, shareBroker } from '../support/shared-broker.ts';

shareBroker();

const NAMED = { name: 'ann', value: 1, keepNameMs: 86_400_000 };
const NOT_HELD = { code: 'NOT_HELD' };
let queues = 0;

async function setUp(options: QueueOptions = {}) {
  queues += 1;
  const client = connect();
  const queue = await client.queue(`mail-${queues}`, { holdMs: 2_000, maxCrashes: 5, ...options });
  const leases = queue.leases();
  const next = async (leaseMs?: number) => (await leases.take({ waitMs: 5_000, leaseMs }))[0]!;
  const isFree = async (): Promise<boolean> => (await queue.enqueue(NAMED)).isNew;
  return { client, queue, leases, next, isFree };
}

function spyOnTakes() {
  const spy = vi.spyOn(Queues.prototype, 'take');
  onTestFinished(() => spy.mockRestore());
  return spy;
}

test.each([0, 31])('a take without a wait finds each job of priority %i that was enqueued', async (priority) => {
  const { queue, leases } = await setUp();
  for (const value of [1, 2, 3]) {
    const { id } = await queue.enqueue({ value, priority });
    expect(await leases.take({ max: 5 })).toMatchObject([{ id, value, deliveries: 1, failures: 0, crashes: 0 }]);
    expect(await leases.take()).toEqual([]);
  }
});

test.each([{}, { concurrency: 10 }])('concurrent settlements and takes share one request: %o', async (options) => {
  const { queue, leases } = await setUp(options);
  await queue.enqueue(Array.from({ length: 20 }, (_, value) => ({ value })));
  const jobs = await leases.take({ max: 10 });
  const takes = spyOnTakes();
  const later = await Promise.all(jobs.map((job) => Promise.all([leases.take(), leases.settle(job, { how: 'ack' })])));
  expect(later.map(([[job]]) => job?.value)).toEqual([10, 11, 12, 13, 14, 15, 16, 17, 18, 19]);
  expect(takes).toHaveBeenCalledTimes(1);
});

test('a take counts failures, crashes and postponements apart, until a redrive', async () => {
  const { queue, leases, next } = await setUp({ maxDeliveries: 2 });
  const { id } = await queue.enqueue(NAMED);
  await leases.settle(await next(), { how: 'return' });
  await leases.settle(await next(), { how: 'postpone', afterMs: 0 });
  await leases.settle(await next(), { how: 'postpone', afterMs: 50 });
  await leases.settle(await next(), { how: 'retry', error: new RangeError('no stamps') });
  expect(await next(50)).toMatchObject({ name: 'ann', deliveries: 4, failures: 1, crashes: 0, isStalled: false });
  const last = await next();
  expect(last).toMatchObject({ deliveries: 5, failures: 1, crashes: 1, isStalled: true, isRedriven: false });
  await leases.settle(last, { how: 'retry' });
  const { attempts } = await queue.getJob(id);
  expect(attempts?.map(({ error }) => error.name)).toEqual(['RangeError', 'LeaseExpired', 'Error']);
  expect(await queue.redrive()).toBe(1);
  await queue.enqueue({ value: 2 });
  const fresh = { deliveries: 1, failures: 0, crashes: 0 };
  expect(await leases.take({ max: 2 })).toMatchObject([true, false].map((isRedriven) => ({ ...fresh, isRedriven })));
});

test('a job is held for as long as it is renewed, and until it is dropped', async () => {
  const { queue, leases, next } = await setUp();
  await queue.enqueue([{ value: 1 }, { value: 2 }]);
  const [kept, forgotten] = [await next(), await next()];
  expect(leases.renew(kept, { leaseMs: 10_000 })).toBe(true);
  await sleep(9_000);
  expect([leases.renew(kept), leases.renew(forgotten)]).toEqual([true, false]);
  expect(await queue.leases().take({ max: 2 })).toMatchObject([{ value: 2, crashes: 1 }]);
  await queue.dropJobs({ job: kept.id });
  await sleep(1_200);
  expect(leases.renew(kept)).toBe(false);
  await expect(leases.settle(kept, { how: 'ack' })).rejects.toMatchObject(NOT_HELD);
});

test.each(['retry', 'postpone'] as const)('%s can be repeated, but fails after the lease has expired', async (how) => {
  const { queue, leases, next } = await setUp();
  await queue.enqueue({ value: 1 });
  const [expired, delay] = [await next(50), { how, afterMs: 60_000 }];
  await sleep(400);
  await expect(leases.settle(expired, delay)).rejects.toMatchObject(NOT_HELD);
  const job = await next();
  for (const _ of [1, 2]) await leases.settle(job, delay);
  expect(await leases.take()).toEqual([]);
});

test('another client settles a job by its id and grant, but none of another topic', async () => {
  const { queue, next } = await setUp();
  await queue.enqueue({ value: 1 });
  const { id, grant } = await next();
  const other = (await connect().queue(queue.name)).leases();
  await expect(other.settle({ id: '1-0-0', grant }, { how: 'ack' })).rejects.toMatchObject(NOT_HELD);
  for (const result of ['sent', 'again']) await other.settle({ id, grant }, { how: 'ack', result });
  expect(await queue.result(id)).toBe('sent');
});

test.each([
  ['ack', 'completed'],
  ['reject', 'dropped'],
] as const)('%s with discard stores nothing, and keeps the name', async (how, state) => {
  const { client, queue, leases, next, isFree } = await setUp();
  const { id } = await queue.enqueue(NAMED);
  await leases.settle(await next(), { how, discard: true });
  await sleep(2_000);
  const job = await queue.getJob(id);
  expect([job.state, job.finishedMs, job.attempts ?? []]).toEqual([state, undefined, []]);
  for (const suffix of ['steps', 'dead']) expect((await client.topic(`${queue.name}.${suffix}`).tail()).offset).toBe(0);
  expect(await isFree()).toBe(false);
  expect(await queue.dropJobs({ job: id, state: 'dead', freeName: true })).toBe(0);
  expect(await isFree()).toBe(false);
  expect(await queue.dropJobs({ job: id, freeName: true })).toBe(0);
  expect(await isFree()).toBe(true);
  await leases.settle(await next(), { how });
  await queue.dropJobs({ job: id, freeName: true });
  expect(await isFree()).toBe(false);
});

test.each(['ack', 'reject'] as const)('%s frees a name only under the current grant', async (how) => {
  const { queue, leases, next, isFree } = await setUp();
  await queue.enqueue(NAMED);
  await leases.settle(await next(), { how, freeName: true });
  expect(await isFree()).toBe(true);
  const [outdated, current] = [await next(50), await next()];
  await expect(leases.settle(outdated, { how, discard: true, freeName: true })).rejects.toMatchObject(NOT_HELD);
  await leases.settle(current, { how });
  expect(await isFree()).toBe(false);
});

test('drops and removals free names on request, once all queues have ended the job', async () => {
  const { client, queue, leases, next, isFree } = await setUp();
  await queue.enqueue(NAMED);
  expect([await queue.dropJobs({ state: 'waiting', freeName: true }), await isFree()]).toEqual([1, true]);
  await leases.settle(await next(), { how: 'reject' });
  expect([await queue.dropJobs({ state: 'dead', freeName: true }), await isFree()]).toEqual([1, true]);
  await leases.settle(await next(), { how: 'ack' });
  await client.admin.ensureQueue({ topic: queue.name, name: 'audit', from: 'latest' });
  expect([await queue.removeCompletedJobs({ all: true, freeName: true }), await isFree()]).toEqual([1, true]);
  expect([await queue.dropJobs({ name: 'ann', freeName: true }), await isFree()]).toEqual([1, false]);
  expect([await client.admin.dropJobs(queue.name, 'audit', { name: 'ann' }), await isFree()]).toEqual([1, true]);
});

test('a waiting take does not delay a settlement, and strands no job when it is aborted', async () => {
  const { queue, leases, next } = await setUp({ holdMs: 60_000 });
  await queue.enqueue({ value: 1 });
  const [job, stop] = [await next(), new AbortController()];
  const waiting = leases.take({ waitMs: 60_000, signal: stop.signal });
  await sleep(100);
  const beganMs = performance.now();
  await leases.settle(job, { how: 'ack' });
  await sleep(100);
  const enqueued = queue.enqueue({ value: 2 });
  stop.abort();
  expect(await waiting).toEqual([]);
  expect(await queue.leases().take({ waitMs: 500 })).toMatchObject([{ id: (await enqueued).id, deliveries: 1 }]);
  expect(performance.now() - beganMs).toBeLessThan(500);
});

test('a handle with 1,000 jobs waits for room without polling', async () => {
  const { queue, leases, next } = await setUp({ holdMs: 60_000 });
  for (const length of [1_000, 1]) await queue.enqueue(Array.from({ length }, () => ({ value: length })));
  const jobs = await leases.take({ max: 1_000 });
  const [takes, waiting] = [spyOnTakes(), next()];
  expect(await leases.take({ waitMs: 500 })).toEqual([]);
  expect(takes).not.toHaveBeenCalled();
  await leases.settle(jobs[0]!, { how: 'ack' });
  expect(await waiting).toMatchObject({ value: 1 });
});

test.each([false, true])('close() awaits settlements, and gives up the other jobs: abandon %s', async (abandon) => {
  const { queue, leases, next } = await setUp();
  await queue.enqueue([{ value: 1 }, { value: 2 }]);
  const [done] = [await next(), await next()];
  const results = await Promise.all([next(), leases.settle(done, { how: 'ack' }), leases.close({ abandon })]);
  expect(results[0]).toBeUndefined();
  expect(await queue.leases().take({ max: 2, waitMs: 5_000 })).toMatchObject([{ value: 2, crashes: abandon ? 1 : 0 }]);
  await expect(leases.take()).rejects.toMatchObject({ code: 'CLOSED' });
});

test('the drain of the client waits for the leased jobs', async () => {
  const { client, queue, leases, next } = await setUp();
  const { id } = await queue.enqueue({ value: 1 });
  const job = await next();
  await Promise.all([client.drain(), sleep(1_000).then(() => leases.settle(job, { how: 'ack', result: 7 }))]);
  expect(await (await connect().queue(queue.name)).result(id)).toBe(7);
});

test('a handle rejects unreadable jobs, fails without its queue, and works again with a new one', async () => {
  const { client, queue, leases, next } = await setUp();
  await client.topic(queue.name).append({ value: new TextEncoder().encode('{') });
  expect([await leases.take(), (await queue.counts()).dead]).toEqual([[], 1]);
  await client.admin.deleteQueue(queue.name, queue.name);
  for (const _ of [1, 2]) await expect(next()).rejects.toMatchObject({ code: 'QUEUE_NOT_FOUND' });
  await client.admin.ensureQueue({ topic: queue.name, name: queue.name, from: 'latest' });
  await queue.enqueue({ value: 2 });
  expect(await next()).toMatchObject({ value: 2 });
});

test('invalid calls are refused, and leave the job leased', async () => {
  const { queue, leases, next } = await setUp();
  await queue.enqueue({ value: 1 });
  const job = await next();
  const wide = (await setUp({ partitions: 2 })).leases;
  const settlements = [
    undefined,
    { how: 'done' },
    { how: 'retry', discard: true },
    { how: 'ack', freeName: 1 },
    { how: 'postpone' },
  ];
  const calls = [
    ...settlements.map((settlement) => () => leases.settle(job, settlement as LeaseSettlement)),
    ...[{ max: 0 }, { waitMs: -1 }, { leaseMs: 0 }].map((options) => () => leases.take(options)),
    ...[{ id: 'ann' }, { grant: 0 }].map((wrong) => () => leases.settle({ ...job, ...wrong }, { how: 'ack' })),
    () => wide.take(),
  ];
  for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'INVALID' });
  expect(leases.renew(job)).toBe(true);
});

test('confirm() keeps a job through blocked event loops, but does not revive it', async () => {
  const { queue, leases, next } = await setUp();
  await queue.enqueue(NAMED);
  const job = await next();
  for (const blockedMs of [1_500, 1_500, 1_500, 2_000]) {
    block(blockedMs);
    expect(await leases.confirm(job)).toBe(blockedMs < 2_000);
  }
});
