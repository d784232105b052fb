// @module-tag slow
/** Names of the released form, and jobs whose keys are streams, in a partition that admits options. */

import { expect, onTestFinished, test, vi } from 'vitest';
import { utf8 } from '../../../../src/client/index.ts';
import { encodeQueueCommand } from '../../../../src/features/queues/machine/index.ts';
import { Partition } from '../../../../src/partition/partition.ts';
import { testBroker } from '../../../../src/testing/index.ts';
import { eventually } from '../../../support/eventually.ts';
import { markedJobsOf, markedRecord } from './stream-names.ts';

const DAY_MS = 86_400_000;
const name = 'order-7';

async function setUp() {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  await client.admin.createTopic({ name: 'mails', streams: true });
  await client.admin.ensureQueue({ topic: 'mails', name: 'send' });
  const mails = client.topic('mails', utf8);
  const ran: string[] = [];
  const runAll = async (): Promise<readonly string[]> => {
    mails.queue('send').work(({ value }) => void ran.push(value));
    await broker.advance(2 * DAY_MS);
    await broker.idle();
    return ran;
  };
  return { broker, client, admin: client.admin, mails, marked: await markedJobsOf(broker), ran, runAll };
}

/** Keeps the scanner from admitting jobs. @returns the function that ends this. */
function stallAdmission(): () => void {
  const [tag] = encodeQueueCommand({ kind: 'admit', secret: [0, 0, 0, 0], before: 0, namesMax: 0, jobs: [] });
  const { proposeCommand } = Partition.prototype;
  const spy = vi.spyOn(Partition.prototype, 'proposeCommand');
  spy.mockImplementation(function (this: Partition, command, isFreeing) {
    const isAdmit = command instanceof Uint8Array && command[0] === tag;
    return isAdmit ? Promise.resolve({ kind: 'overloaded' }) : proposeCommand.call(this, command, isFreeing);
  });
  onTestFinished(() => spy.mockRestore());
  return () => spy.mockRestore();
}

test('a stream name that waits since before the first option collides with the new form', async () => {
  const { mails, marked, runAll } = await setUp();
  const { id } = await marked({ name, value: 'old', afterMs: DAY_MS });
  expect(await mails.enqueue({ name, value: 'duplicate', keepNameMs: 1 })).toEqual({ id, isNew: false });
  await mails.enqueue({ name, value: 'new', keepNameMs: 1, replace: true });
  expect(await runAll()).toEqual(['new']);
});

test('deleting a stream frees the stream name at once, and no name of the new form', async () => {
  const { mails, marked, runAll } = await setUp();
  await mails.enqueue({ name: 'other', value: 'kept', keepNameMs: 1, afterMs: DAY_MS });
  await mails.append({ key: 'other', value: 'deleted' });
  await marked({ name, value: 'deleted', afterMs: DAY_MS });
  for (const stream of [name, 'other']) await mails.stream(stream).delete();
  expect(await marked({ name, value: 'new' })).toMatchObject({ isNew: true });
  expect(await mails.enqueue({ name: 'other', value: 'duplicate', keepNameMs: 1 })).toMatchObject({ isNew: false });
  expect(await runAll()).toEqual(['new', 'kept']);
});

test('a job with a delay or a priority does not start after its stream is deleted, like any other', async () => {
  const { mails, runAll } = await setUp();
  await mails.enqueue([
    { key: 'gone', value: 'urgent', priority: 1 },
    { key: 'gone', value: 'delayed', afterMs: 1_000 },
    { key: 'kept', value: 'kept', priority: 1 },
  ]);
  await mails.stream('gone').delete();
  expect(await runAll()).toEqual(['kept']);
});

test.each([
  ['a delay', { afterMs: DAY_MS }],
  ['no delay', {}],
])('deleting the stream of a key frees the name of its job with %s for the next job', async (_, options) => {
  const { mails, runAll } = await setUp();
  const enqueue = (key: string, value: string) => mails.enqueue({ key, name, value, ...options });
  for (const key of ['ada', 'bob', 'eve']) await enqueue(key, `old ${key}`);
  for (const key of ['ada', 'bob']) await mails.stream(key).delete();
  await mails.append({ key: 'bob', value: 'plain' });
  const results = [];
  for (const key of ['ada', 'bob', 'eve', 'ada']) results.push((await enqueue(key, `new ${key}`)).isNew);
  expect(results).toEqual([true, true, false, false]);
  expect((await runAll()).toSorted()).toEqual(['new ada', 'new bob', 'old eve', 'plain']);
});

test('a redrive drops a dead job with a stream name after its replacement has completed', async () => {
  const { broker, admin, mails, marked } = await setUp();
  const ran: string[] = [];
  mails.queue('send').work(
    ({ value }) => {
      if (ran.push(value) === 1) throw new Error('no such mailbox');
    },
    { onFailed: () => undefined },
  );
  await marked({ name, value: 'old', maxDeliveries: 1 });
  await broker.idle();
  const { id } = await marked({ name, value: 'new', replace: true });
  await broker.idle();
  await admin.redriveQueue('mails', 'send');
  await broker.idle();
  expect(ran).toEqual(['old', 'new']);
  expect(await admin.getJob('mails', 'send', { name })).toMatchObject({ job: id });
  expect(await marked({ name, value: 'duplicate' })).toEqual({ id, isNew: false });
});

test('a duplicate from an outbox replaces no job while it waits for its admission', async () => {
  const { broker, client, admin, mails, marked, runAll } = await setUp();
  await marked({ name, value: 'first', afterMs: DAY_MS, priority: 1 });
  const outbox = client.outbox('orders', { check: () => 'rollback' });
  const prepared = await outbox.prepare({
    topic: mails,
    // With its time, prepare() would refuse the stored form as a copy of a job.
    ...markedRecord({ name, value: 'duplicate', replace: false, askedMs: 0 }, 'outbox'),
  });
  const resume = stallAdmission();
  await prepared.commit();
  expect((await mails.tail(0)).offset).toBe(2);
  await Promise.all([admin.describeQueue('mails', 'send'), broker.advance(1_000)]);
  resume();
  expect(await runAll()).toEqual(['first']);
});

test.each([
  ['in the log', false],
  ['carried', true],
])('a job that is %s does not start after a released replacement is acknowledged', async (_, isCarried) => {
  const { broker, admin, mails, marked, ran, runAll } = await setUp();
  await marked({ name, value: 'old', afterMs: 30 * DAY_MS, priority: 1 });
  if (isCarried) {
    await admin.setRetention('mails', { maxAgeMs: 7 * DAY_MS });
    for (let left = 2; left > 0; left -= 1) await broker.advance(8 * DAY_MS);
    await eventually(async () => (await mails.tail(0)).earliest > 0, { what: 'the trim' });
  }
  await runAll();
  const resume = stallAdmission();
  await marked({ name, value: 'new', replace: true });
  await broker.advance(30 * DAY_MS);
  await broker.advance(1_000);
  resume();
  await broker.advance(1_000);
  await broker.idle();
  expect(ran).toEqual(['new']);
});

test('a released call does not replace a job of the new form after a stream of that name is deleted', async () => {
  const { broker, mails, marked, runAll } = await setUp();
  await mails.append({ key: name, value: 'deleted' });
  const { id } = await mails.enqueue({ name, value: 'first', keepNameMs: 0, afterMs: DAY_MS });
  await mails.stream(name).delete();
  expect(await marked({ name, value: 'duplicate' })).toEqual({ id, isNew: false });
  // The queue reads the deletion before a worker asks for the ordinary record.
  await broker.advance(1_000);
  expect(await runAll()).toEqual(['first']);
});

test('a released call does not replace a job that was redriven after its stream was deleted', async () => {
  const { broker, admin, mails, marked, runAll } = await setUp();
  const worker = mails.queue('send').work(() => Promise.reject(new Error('no such mailbox')), {
    onFailed: () => undefined,
  });
  const { id } = await marked({ name, value: 'old', maxDeliveries: 1 });
  await broker.idle();
  await worker.drain();
  await mails.stream(name).delete();
  await broker.advance(1_000);
  await admin.redriveQueue('mails', 'send');
  const answer = await marked({ name, value: 'new' });
  expect([answer, await runAll()]).toEqual([{ id, isNew: false }, ['old']]);
});

test('a released replacement of a job with keepNameMs is acknowledged only after its admission', async () => {
  const { broker, mails, marked, runAll } = await setUp();
  await mails.enqueue({ name, value: 'old', keepNameMs: 0, afterMs: DAY_MS });
  const resume = stallAdmission();
  const onAcknowledged = vi.fn();
  const replacing = marked({ name, value: 'new', replace: true }).then(onAcknowledged);
  await eventually(async () => (await mails.tail(0)).offset === 2, { what: 'the append' });
  await broker.advance(1_000);
  expect(onAcknowledged).not.toHaveBeenCalled();
  resume();
  await Promise.all([replacing, broker.advance(1_000)]);
  expect(await runAll()).toEqual(['new']);
});

test.each([
  ['the new form', { name, value: 'new', replace: true }],
  ['the released form', markedRecord({ name, value: 'new' }, 'outbox')],
])('a replacement from an outbox in %s is delivered only after its admission', async (_, record) => {
  const { broker, client, mails, runAll } = await setUp();
  await mails.enqueue({ name, value: 'old', keepNameMs: 0, afterMs: DAY_MS });
  const outbox = client.outbox('orders', { check: () => 'rollback' });
  const prepared = await outbox.prepare({ topic: mails, ...record });
  const resume = stallAdmission();
  const committing = prepared.commit();
  await eventually(async () => (await mails.tail(0)).offset === 2, { what: 'the append' });
  // The sender times out, and repeats the append.
  for (let left = 4; left > 0; left -= 1) await broker.advance(5_000);
  expect(await committing).toBe('pending');
  const next = await outbox.prepare({ topic: mails, value: 'next' });
  resume();
  await Promise.all([next.commit(), broker.advance(20_000)]);
  expect(await runAll()).toEqual(['new', 'next']);
});

test('a job that died before the first option keeps its name when it is redriven and carried', async () => {
  const { broker, admin, mails, marked } = await setUp();
  await admin.setQueue('mails', 'send', { maxDeliveries: 1 });
  let attempts = 0;
  mails.queue('send').work(
    async (job) => {
      attempts += 1;
      if (attempts === 1) throw new Error('no such mailbox');
      await job.postpone({ afterMs: 60 * DAY_MS });
    },
    { onFailed: () => undefined },
  );
  const { id } = await marked({ name, value: 'old' });
  await broker.idle();
  await mails.enqueue({ value: 'other', priority: 1, afterMs: 300 * DAY_MS });
  await admin.redriveQueue('mails', 'send');
  await broker.idle();
  await admin.setRetention('mails', { maxAgeMs: 7 * DAY_MS });
  for (let left = 2; left > 0; left -= 1) await broker.advance(8 * DAY_MS);
  await eventually(async () => (await mails.tail(0)).earliest > 0, { what: 'the trim' });
  expect(await marked({ name, value: 'duplicate' })).toEqual({ id, isNew: false });
  expect(await admin.getJob('mails', 'send', { name })).toMatchObject({ job: id, state: 'postponed' });
  await marked({ name, value: 'new', replace: true, afterMs: DAY_MS, priority: 1 });
  expect(await admin.getJob('mails', 'send', id).catch(() => undefined)).not.toMatchObject({ state: 'postponed' });
});

test('a released replacement waits for an earlier job with keepNameMs that is not admitted yet', async () => {
  const { broker, client, mails, marked, runAll } = await setUp();
  await mails.enqueue({ value: 'other', priority: 1 });
  const outbox = client.outbox('orders', { check: () => 'rollback' });
  const prepared = await outbox.prepare({ topic: mails, name, value: 'old', keepNameMs: 0 });
  const resume = stallAdmission();
  expect(await prepared.commit()).toBe('delivered');
  const onAcknowledged = vi.fn();
  const replacing = marked({ name, value: 'new', replace: true }).then(onAcknowledged);
  await eventually(async () => (await mails.tail(0)).offset === 3, { what: 'the append' });
  await broker.advance(1_000);
  expect(onAcknowledged).not.toHaveBeenCalled();
  resume();
  await Promise.all([replacing, broker.advance(1_000)]);
  expect(await runAll()).toEqual(['other', 'new']);
});

test.each([
  ['turns away', false, 'old'],
  ['is replaced by', true, 'new'],
])('a redriven job that died before the first option %s a job with keepNameMs', async (_, replace, expected) => {
  const { broker, admin, mails, marked, runAll } = await setUp();
  await admin.setQueue('mails', 'send', { maxDeliveries: 1 });
  const worker = mails.queue('send').work(() => Promise.reject(new Error('no such mailbox')), {
    onFailed: () => undefined,
  });
  await marked({ name, value: 'old' });
  await broker.idle();
  await worker.drain();
  await mails.enqueue({ value: 'other', priority: 1, afterMs: 300 * DAY_MS });
  await admin.redriveQueue('mails', 'send');
  const { isNew } = await mails.enqueue({ name, value: 'new', keepNameMs: 0, replace });
  expect([isNew, await runAll()]).toEqual([replace, [expected]]);
});

/** A job with a stream name dies, by default before the first option. */
async function withDeadJob(isAdmitted = false) {
  const made = await setUp();
  const { broker, admin, mails, marked } = made;
  await admin.setQueue('mails', 'send', { maxDeliveries: 1 });
  const worker = mails.queue('send').work(() => Promise.reject(new Error('no such mailbox')), {
    onFailed: () => undefined,
  });
  const useOption = () => mails.enqueue({ value: 'other', priority: 1, afterMs: 300 * DAY_MS });
  if (isAdmitted) await useOption();
  await marked({ name, value: 'old' });
  await broker.idle();
  await worker.drain();
  return { ...made, useOption, redrive: () => admin.redriveQueue('mails', 'send') };
}

type DeadJob = Awaited<ReturnType<typeof withDeadJob>>;

const LOSSES: readonly (readonly [string, (it: DeadJob) => Promise<unknown>])[] = [
  ['its stream has a later record', ({ mails }) => mails.append({ key: name, value: 'plain' })],
  ['its stream is deleted', ({ mails }) => mails.stream(name).delete()],
  ['its record is trimmed', ({ admin }) => admin.trim('mails', 1)],
];

test.each(LOSSES)('a redriven job that died before the first option has its name although %s', async (_, lose) => {
  for (const [replace, isRedrivenFirst] of [
    [false, false],
    [false, true],
    [true, false],
  ] as const) {
    const it = await withDeadJob();
    await lose(it);
    for (const step of isRedrivenFirst ? [it.redrive, it.useOption] : [it.useOption, it.redrive]) await step();
    const { isNew } = await it.mails.enqueue({ name, value: 'new', keepNameMs: 0, replace });
    const ran = (await it.runAll()).filter((value) => value !== 'plain');
    expect([isNew, ran]).toEqual([replace, [replace ? 'new' : 'old']]);
  }
});

test.each([
  ['before', false],
  ['after', true],
])('a redriven job that its stream has replaced %s the first option turns away no job', async (_, isAdmitted) => {
  const { broker, mails, marked, useOption, redrive, runAll } = await withDeadJob(isAdmitted);
  await marked({ name, value: 'second', replace: true });
  const worker = mails.queue('send').work(() => undefined);
  await broker.idle();
  await worker.drain();
  await useOption();
  await redrive();
  expect(await mails.enqueue({ name, value: 'new', keepNameMs: 0 })).toMatchObject({ isNew: true });
  expect(await runAll()).toEqual(['new']);
});

test('the redrive of a replaced job turns away no job that waits for its admission', async () => {
  const { broker, mails, marked, redrive, runAll } = await withDeadJob(true);
  await marked({ name, value: 'second', replace: true });
  const worker = mails.queue('send').work(() => undefined);
  await broker.idle();
  await worker.drain();
  const { offset } = await mails.tail(0);
  const resume = stallAdmission();
  const enqueuing = mails.enqueue({ name, value: 'new', keepNameMs: 0 });
  await eventually(async () => (await mails.tail(0)).offset > offset, { what: 'the append' });
  await redrive();
  resume();
  const [{ isNew }] = await Promise.all([enqueuing, broker.advance(1_000)]);
  expect([isNew, await runAll()]).toEqual([true, ['new']]);
});

test('a released replacement of a redriven job without a stream is acknowledged only after its admission', async () => {
  const { broker, mails, marked, useOption, redrive, runAll } = await withDeadJob();
  await mails.stream(name).delete();
  await useOption();
  await redrive();
  const { offset } = await mails.tail(0);
  const resume = stallAdmission();
  const onAcknowledged = vi.fn();
  const replacing = marked({ name, value: 'new', replace: true }).then(onAcknowledged);
  await eventually(async () => (await mails.tail(0)).offset > offset, { what: 'the append' });
  await broker.advance(1_000);
  expect(onAcknowledged).not.toHaveBeenCalled();
  resume();
  await Promise.all([replacing, broker.advance(1_000)]);
  expect(await runAll()).toEqual(['new']);
});
