// @module-tag slow
/** A stream name that a node of 0.11.0 forwards is free while that stream has only ordinary records. */

import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Produce } from '../../../../src/broker/appends/produce.ts';
import { utf8 } from '../../../../src/client/index.ts';
import { Partition } from '../../../../src/partition/partition.ts';
import { testBroker } from '../../../../src/testing/index.ts';
import { markedJobsOf } from './stream-names.ts';

const name = 'order-7';

async function setUp({ hasOptions = false, isList = false } = {}) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'mails', streams: true });
  await admin.ensureQueue({ topic: 'mails', name: 'send' });
  const mails = client.topic('mails', utf8);
  /** Runs the jobs that are due. @returns their values. */
  const run = async (): Promise<readonly string[]> => {
    const ran: string[] = [];
    const worker = mails.queue('send').work(({ value }) => void ran.push(value));
    await broker.idle();
    await worker.drain();
    return ran.sort();
  };
  if (hasOptions) {
    await mails.enqueue({ value: 'urgent', priority: 1 });
    await run();
  }
  await mails.append({ key: name, value: 'ordinary' });
  const marked = await markedJobsOf(broker);
  const enqueue = (value: string) => marked({ name, value }, isList ? 'list' : 'job');
  return { admin, mails, marked, run, enqueue };
}

/** Runs `interfere` before each of the first appends that expect a version of their stream. */
function beforeVersionedAppends(times: number, interfere: () => Promise<unknown>): void {
  const { append } = Partition.prototype;
  const spy = vi.spyOn(Partition.prototype, 'append');
  onTestFinished(() => spy.mockRestore());
  let left = times;
  spy.mockImplementation(async function (this: Partition, batch, header, producer, demands) {
    if (typeof demands?.ifVersion === 'number' && left-- > 0) await interfere();
    return await append.call(this, batch, header, producer, demands);
  });
}

describe.each([
  ['one job', {}],
  ['one job in a topic with options', { hasOptions: true }],
  ['a list', { isList: true }],
])('%s', (_, how) => {
  test('takes a name that only ordinary records have as their key, and replaces none of them', async () => {
    const { mails, run, enqueue } = await setUp(how);
    const { id, isNew } = await enqueue('job');
    expect(isNew).toBe(true);
    await mails.append({ key: name, value: 'later' });
    expect(await enqueue('duplicate')).toEqual({ id, isNew: false });
    expect(await run()).toEqual(['job', 'later', 'ordinary']);
    expect(await enqueue('duplicate')).toEqual({ id, isNew: false });
  });

  test('is added once by concurrent calls', async () => {
    const { run, enqueue } = await setUp(how);
    const all = await Promise.all(Array.from({ length: 10 }, () => enqueue('job')));
    expect(new Set(all.map(({ id }) => id)).size).toBe(1);
    expect(all.filter(({ isNew }) => isNew)).toHaveLength(1);
    expect(await run()).toEqual(['job', 'ordinary']);
  });

  test.each(['trim of the topic', 'trim of the stream', 'deletion of the stream'])(
    'takes the name of a job that a %s has removed',
    async (removal) => {
      const { admin, mails, run, enqueue } = await setUp(how);
      await enqueue('first');
      await run();
      if (removal === 'deletion of the stream') await mails.stream(name).delete();
      const { offset } = await mails.append({ key: name, value: 'later' });
      if (removal === 'trim of the topic') await admin.trim('mails', offset!);
      if (removal === 'trim of the stream') await mails.stream(name).trim(offset!);
      expect(await enqueue('second')).toMatchObject({ isNew: true });
      expect(await run()).toEqual(['later', 'second']);
    },
  );

  test('takes a name that was kept apart from the stream only once that is free', async () => {
    const { mails, run, enqueue } = await setUp(how);
    const { id } = await mails.enqueue({ name, value: 'kept', keepNameMs: 0 });
    expect(await enqueue('duplicate')).toEqual({ id, isNew: false });
    await run();
    expect(await enqueue('job')).toMatchObject({ isNew: true });
    expect(await run()).toEqual(['job']);
  });

  test('finds the name taken while its stream has a job that was replaced from outside', async () => {
    const { mails, run, enqueue } = await setUp(how);
    await enqueue('replaced');
    const { id } = await mails.enqueue({ name, value: 'kept', keepNameMs: 0, replace: true });
    expect(await run()).toEqual(['kept', 'ordinary']);
    expect(await enqueue('duplicate')).toEqual({ id, isNew: false });
  });
});

test('such a job does not switch its topic to options', async () => {
  const { admin, enqueue } = await setUp();
  await enqueue('job');
  expect((await admin.describeTopic('mails')).hasJobOptions).not.toBe(true);
});

test.each([1, 4])('a job is added although %i ordinary records overtake it', async (count) => {
  const { mails, run, enqueue } = await setUp();
  beforeVersionedAppends(count, () => mails.append({ key: name, value: 'ordinary' }));
  expect(await enqueue('job')).toMatchObject({ isNew: true });
  expect(await run()).toEqual(['job', ...Array(count + 1).fill('ordinary')]);
});

test('a job that ordinary records keep overtaking is refused with an error that its sender retries', async () => {
  const { mails, enqueue } = await setUp();
  beforeVersionedAppends(20, () => mails.append({ key: name, value: 'ordinary' }));
  await expect(enqueue('job')).rejects.toMatchObject({ code: 'NOT_YET', retriable: true });
});

test('a job that overtakes it keeps the name', async () => {
  const { marked, run, enqueue } = await setUp();
  beforeVersionedAppends(1, () => marked({ name, value: 'faster' }));
  expect(await enqueue('job')).toMatchObject({ isNew: false });
  expect(await run()).toEqual(['faster', 'ordinary']);
});

test('a repeated request does not take its own job for the holder of the name', async () => {
  const { mails, run, enqueue } = await setUp();
  const { append } = Partition.prototype;
  const requests = vi.spyOn(Produce.prototype, 'append');
  const appends = vi.spyOn(Partition.prototype, 'append');
  onTestFinished(() => void [requests, appends].map((spy) => spy.mockRestore()));
  // The other copy of the request adds the job just after this one was refused.
  appends.mockImplementationOnce(async function (this: Partition, ...args) {
    const refused = await append.apply(this, args);
    await (requests.mock.contexts[0] as Produce).append(...requests.mock.calls[0]!);
    return refused;
  });
  expect(await enqueue('job')).toMatchObject({ isNew: true });
  await mails.enqueue({ name: 'other', value: 'next' });
  expect(await run()).toEqual(['job', 'next', 'ordinary']);
});
