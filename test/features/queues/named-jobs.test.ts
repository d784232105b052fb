// @module-tag slow
/** enqueue() with names, delays and `replace`, the calls that take a name, and named records in an outbox. */
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { type Job, Reject, utf8 } from '../../../src/client/index.ts';
import { JobOperations } from '../../../src/features/queues/jobs/job-operations.ts';
import { LogError, type QueueSettings } from '../../../src/protocol/index.ts';
import { type TestBrokerOptions, testBroker } from '../../../src/testing/index.ts';
import { examplesOf, runExample } from '../../client/support/document-examples.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';

const DAY_MS = 86_400_000;
const name = 'order-7';
const replace = true;

async function setUp(settings: Partial<QueueSettings> = {}, options: TestBrokerOptions = {}, streams = true) {
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'mails', streams });
  await admin.ensureQueue({ topic: 'mails', name: 'send', steps: true, backoffMs: [DAY_MS], ...settings });
  const mails = client.topic('mails', utf8);
  const queue = mails.queue('send');
  const ran: string[] = [];
  const work = (handler?: (job: Job<string, string>) => unknown) =>
    queue.work(
      (job) => {
        ran.push(job.value);
        return handler?.(job);
      },
      { onFailed: () => {} },
    );
  const get = () => admin.getJob('mails', 'send', { name });
  const unfinished = async () => (await listOf(admin.listJobs('mails', 'send'))).map(({ job }) => job);
  const counts = async () => Object.values((await admin.describeQueue('mails', 'send')).partitions[0]!.jobs!);
  const drained = () =>
    eventually(async () => (await counts()).every((count) => count === 0), { what: 'an empty queue' });
  return { broker, client, admin, mails, queue, ran, work, get, unfinished, drained };
}

describe('a name', () => {
  test('gives one job to concurrent calls, and is free after the job has finished', async () => {
    const { mails, work, drained } = await setUp();
    const seen: unknown[] = [];
    const all = await Promise.all(Array.from({ length: 10 }, () => mails.enqueue({ name, value: 'a' })));
    const { id } = all[0]!;
    expect(all.map((one) => one.id)).toEqual(Array(10).fill(id));
    expect(all.filter(({ isNew }) => isNew)).toHaveLength(1);
    work(({ id, name, key, headers }) => void seen.push({ id, name, key, headers }));
    await drained();
    expect(seen).toEqual([{ id, name, key: undefined, headers: [] }]);
    expect(await mails.enqueue({ name, value: 'b' })).toMatchObject({ isNew: true });
  });

  test('outlasts retention and the idle limit while its job waits, and is free afterward', async () => {
    const { broker, admin, mails, work, drained, ran } = await setUp();
    await admin.setRetention('mails', { maxAgeMs: DAY_MS, streamIdleMs: DAY_MS });
    await mails.enqueue({ name, value: 'a' }, { afterMs: 3 * DAY_MS });
    await broker.advance(2 * DAY_MS);
    expect(await mails.enqueue({ name, value: 'b' })).toMatchObject({ isNew: false });
    await broker.advance(2 * DAY_MS);
    work();
    await drained();
    expect(ran).toEqual(['a']);
    await broker.advance(2 * DAY_MS);
    expect(await mails.enqueue({ name, value: 'c' })).toMatchObject({ isNew: true });
  });

  test('finds and answers its job', async () => {
    const { mails, queue, work, get, drained } = await setUp();
    await expect(get()).rejects.toMatchObject({ code: 'NOT_FOUND' });
    const { id } = await mails.enqueue({ name, value: 'a' });
    expect(await get()).toMatchObject({ job: id, name, state: 'waiting' });
    const answers: unknown[] = [];
    work(async (job) => void answers.push(await job.waitFor('approval')));
    await queue.answer({ name }, 'approval', 5);
    await drained();
    expect(answers).toEqual([5]);
  });

  test('does not pass a retried answer to the job that has replaced the answered one', async () => {
    const { mails, queue, work, drained } = await setUp();
    await mails.enqueue({ name, value: 'a' });
    const { answer } = JobOperations.prototype;
    const spy = vi.spyOn(JobOperations.prototype, 'answer');
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementationOnce(async function (this: JobOperations, fields) {
      await answer.call(this, fields, undefined);
      await mails.enqueue({ name, value: 'b' }, { replace });
      throw new LogError('TIMEOUT');
    });
    await expect(queue.answer({ name }, 'approval', 'for a')).rejects.toMatchObject({ code: 'NOT_FOUND' });
    await queue.answer({ name }, 'approval', 'for b');
    const answers: unknown[] = [];
    work(async (job) => void answers.push(await job.waitFor('approval')));
    await drained();
    expect(answers).toEqual(['for b']);
  });

  test('cancels its job without reviving the one that it replaced', async () => {
    const { admin, mails, unfinished } = await setUp();
    expect(await admin.dropJobs('mails', 'send', { name })).toBe(0);
    await mails.enqueue({ name, value: 'a' }, { afterMs: DAY_MS });
    await mails.enqueue({ name, value: 'b' }, { afterMs: DAY_MS, replace });
    expect(await admin.dropJobs('mails', 'send', { name })).toBe(1);
    expect(await unfinished()).toEqual([]);
  });

  test('stays with a job that is redriven from its dead letter, however often it dies', async () => {
    const { broker, admin, mails, work } = await setUp();
    const seen: unknown[] = [];
    work(({ name, headers }) => {
      if (seen.push({ name, headers }) < 3) throw new Reject('no address');
    });
    await mails.enqueue({ name, value: 'a' });
    await broker.idle();
    await admin.trim('mails', 1);
    for (const _ of [1, 2]) {
      expect(await admin.redriveQueue('mails', 'send')).toBe(1);
      await broker.idle();
    }
    expect(seen).toEqual(Array(3).fill({ name, headers: [] }));
  });

  test('needs append on the stream of its key to enqueue, and work to cancel', async () => {
    const { broker, admin } = await setUp();
    await admin.setUser({ name: 'web', append: ['mails/u42~*'] });
    const { token } = await admin.createToken('web');
    const web = broker.client({ auth: { token } });
    const enqueue = (key: string) => web.topic('mails', utf8).enqueue({ key, name, value: 'a' });
    const { id } = await enqueue('u42~a');
    expect(await enqueue('u42~a')).toEqual({ id, isNew: false });
    await expect(enqueue('u43~a')).rejects.toMatchObject({ code: 'FORBIDDEN' });
    await expect(web.admin.dropJobs('mails', 'send', { key: 'u42~a', name })).rejects.toMatchObject({
      code: 'FORBIDDEN',
    });
  });
});

describe('a delayed job', () => {
  test('starts on time, as its first delivery, and holds back no other job', async () => {
    const { mails, work, ran } = await setUp({ maxDeliveries: 1 });
    work();
    await mails.enqueue({ value: 'late' }, { afterMs: 2_000 });
    await mails.enqueue({ value: 'now' });
    await sleep(1_900);
    expect(ran).toEqual(['now']);
    await sleep(200);
    expect(ran).toEqual(['now', 'late']);
  });

  test('keeps its due time across a failover, and runJob() ends the delay', async () => {
    const { broker, admin, mails, work, get, drained, ran } = await setUp({ order: 'key' }, { nodes: 3 });
    const { id } = await mails.enqueue({ name, value: 'a' }, { afterMs: DAY_MS });
    const { dueMs } = await get();
    await broker.kill('leader', 'mails');
    await mails.append({ key: name, value: 'plain' });
    work();
    await eventually(() => ran.length > 0, { what: 'the plain job' });
    expect(await get()).toMatchObject({ state: 'postponed', dueMs, deliveries: 0 });
    expect(await admin.runJob('mails', 'send', id)).toBe(true);
    await drained();
    expect(ran).toEqual(['plain', 'a']);
  });

  test('does not start early right after its topic was switched to streams', async () => {
    const { admin, mails, work, ran, drained } = await setUp({}, {}, false);
    work();
    await admin.enableStreams('mails');
    await mails.enqueue({ value: 'a' }, { afterMs: 2_000 });
    await sleep(1_500);
    expect(ran).toEqual([]);
    await drained();
    expect(ran).toEqual(['a']);
  });
});

describe('replace', () => {
  test('debounces, and drops the earlier jobs while there is no worker', async () => {
    const { mails, work, ran, unfinished, drained } = await setUp();
    await mails.enqueue({ name, value: 'a' }, { afterMs: DAY_MS, replace });
    await sleep(500);
    await mails.enqueue({ name, value: 'b' }, { replace });
    const { id } = await mails.enqueue({ name, value: 'c' }, { afterMs: 1_000, replace });
    await sleep(500);
    expect(await unfinished()).toEqual([id]);
    work();
    await drained();
    expect(ran).toEqual(['c']);
  });

  test('lets a running job continue across a failover, and does not retry it', async () => {
    const { broker, admin, mails, work, ran, drained } = await setUp({ order: 'key' }, { nodes: 3 });
    const key = 'ann';
    let running: { readonly signal: AbortSignal; fail(error: Error): void } | undefined;
    work(
      ({ value, signal }) =>
        value === 'b' ||
        new Promise((_, fail) => {
          running = { signal, fail };
        }),
    );
    await mails.enqueue({ key, name, value: 'a' });
    await eventually(() => running !== undefined, { what: 'the first job' });
    await mails.enqueue({ key, name, value: 'b' }, { afterMs: 200, replace });
    expect((await admin.getJob('mails', 'send', { key, name })).state).toBe('postponed');
    await broker.kill('leader', 'mails');
    await sleep(1_000);
    expect([ran, running!.signal.aborted]).toEqual([['a'], false]);
    running!.fail(new Error('no connection'));
    await drained();
    expect(ran).toEqual(['a', 'b']);
  });
});

test('a named record of an outbox replaces at the commit, and its delay counts from the prepare', async () => {
  const { client, admin, mails, get, unfinished } = await setUp();
  const { id } = await mails.enqueue({ name, value: 'a' });
  const outbox = client.outbox('orders', { check: () => 'rollback' });
  const prepared = await outbox.prepare({ topic: mails, name, value: 'b', afterMs: DAY_MS, replace });
  const dueMs = Date.now() + DAY_MS;
  await sleep(5_000);
  expect((await get()).job).toBe(id);
  expect(await prepared.commit()).toBe('delivered');
  const job = await get();
  expect(job).toMatchObject({ state: 'postponed', record: { value: 'b' } });
  expect(Math.abs(job.dueMs! - dueMs)).toBeLessThan(2_000);
  expect(await admin.dropJobs('mails', 'send', { name })).toBe(1);
  expect(await unfinished()).toEqual([]);
});

test('enqueue() refuses what it cannot honor', async () => {
  const { client, admin, mails } = await setUp();
  const { id } = await admin.createTopic({ name: 'plain' });
  const [plain, value] = [client.topic('plain', utf8), 'a'];
  for (const [call, message] of [
    [() => mails.enqueue({ value }, { replace }), 'needs the name'],
    [() => mails.enqueue({ name: '', value }), 'non-empty'],
    [() => mails.enqueue({ name: 'n'.repeat(513), value }), '512 bytes'],
    [() => mails.enqueue({ value }, { afterMs: 3_654 * DAY_MS }), 'ten years'],
  ] as const) {
    await expect(call()).rejects.toMatchObject({ code: 'INVALID', message: expect.stringContaining(message) });
  }
  expect(await plain.enqueue({ key: 'k', value })).toEqual({ id: `${id}-0-0`, isNew: true });
});

test('HTTP enqueues, replaces once for a repeated request, finds and cancels', async () => {
  const { broker } = await setUp({}, { listen: true });
  const base = `http://${new URL(broker.url!).host}/v1/topics/mails`;
  const post = async (path: string, body: string, headers = {}) =>
    (await (await fetch(base + path, { method: 'POST', body, headers })).json()) as { readonly id: string };
  const first = await post('/jobs?name=a%2Fb', 'a');
  expect(await post('/jobs?name=a%2Fb', 'b')).toEqual({ id: first.id, isNew: false });
  const producer = { 'producer-id': 'shop', 'producer-epoch': '0', 'producer-seq': '0' };
  const move = () => post('/jobs?name=a%2Fb&replace=true&afterMs=60000', 'c', producer);
  const { id } = await move();
  expect(await move()).toEqual({ id, isNew: true });
  const job = await (await fetch(`${base}/queues/send/jobs/a%2Fb?byName=true`)).json();
  expect(job).toMatchObject({ job: id, state: 'postponed' });
  const json = { 'content-type': 'application/json' };
  const answer = '{"job":"a/b","byName":true,"name":"approval","value":true}';
  expect(await post('/queues/send/answers', answer, json)).toMatchObject({ job: id });
  expect(await post('/queues/send/drop', '{"name":"a/b"}', json)).toMatchObject({ records: 1 });
  expect(await post('/jobs?name=', 'a')).toMatchObject({ code: 'INVALID' });
  expect(await post('/jobs', '{"records":[{"value":"a"},{"value":"b"}]}', json)).toMatchObject({ code: 'INVALID' });
});

test('the examples of docs/named-jobs.md leave a receipt and a reminder', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  const [basics, transaction] = examplesOf('docs/named-jobs.md');
  await runExample(basics!.code, { client });
  const outbox = client.outbox('shop', { check: () => 'rollback' });
  await runExample(transaction!.code, { outbox, mails: await client.queue('mails') });
  await sleep(500);
  expect(await listOf(client.admin.listJobs('mails', 'mails'))).toMatchObject([
    { state: 'postponed' },
    { key: 'customer-3', state: 'waiting' },
  ]);
});
