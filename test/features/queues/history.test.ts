/** Outcomes, results, progress and the history of finished jobs, through the client and HTTP. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Broker, type BrokerOptions } from '../../../src/api/index.ts';
import { type Job, type QueueSpec, Reject, utf8 } from '../../../src/client/index.ts';
import type { Rights } from '../../../src/protocol/index.ts';
import { type TestBrokerOptions, testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';

const DAY_MS = 24 * 3_600_000;
const RECORDED_MS = 1_000;
const codeOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(
    () => 'no error',
    ({ code }) => code,
  );

function startNodesWith(changes: Partial<BrokerOptions>): void {
  const { start } = Broker;
  const spy = vi
    .spyOn(Broker, 'start')
    .mockImplementation((options, ...rest) => start({ ...options, ...changes }, ...rest));
  onTestFinished(() => spy.mockRestore());
}

async function setUp(settings: Partial<QueueSpec> = { history: true }, options: TestBrokerOptions = {}) {
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  const { id } = await admin.createTopic({ name: 'mails', streams: true });
  await admin.ensureQueue({ topic: 'mails', name: 'send', ...settings });
  const mails = client.topic('mails', utf8);
  const queue = mails.queue('send');
  return {
    broker,
    admin,
    mails,
    queue,
    append: async (value = 'hello') => `${id}-0-${(await mails.append({ value })).offset}`,
    /** The topic must be empty. */
    fill: async (length: number) => {
      await mails.appendBatch(Array.from({ length }, (_, at) => ({ value: String(at) })));
      return Array.from({ length }, (_, at) => `${id}-0-${at}`);
    },
    get: (job: string) => admin.getJob('mails', 'send', job),
    finished: () => listOf(admin.listJobs('mails', 'send', { state: 'finished' })),
    work: (handler: (job: Job<string, string>) => unknown) =>
      queue.work(handler, { concurrency: 200, onFailed: () => undefined }),
    userWith: async (name: string, rights: Rights) => {
      await admin.setUser({ name, ...rights });
      return broker.client({ auth: { token: (await admin.createToken(name)).token } });
    },
  };
}

describe.each([false, true])('with history %s, a job without success', (history) => {
  test('reads as dropped after a drop, and after a rejection without dead letters', async () => {
    const { admin, queue, append, get, work } = await setUp({ history, deadLetters: false });
    const [dropped, rejected, done] = [await append(), await append('bad'), await append()];
    const waits = [dropped, rejected].map((id) => codeOf(queue.result(id)));
    await admin.dropJobs('mails', 'send', { job: dropped });
    work(({ value }) => (value === 'bad' ? Promise.reject(new Reject('no address')) : 7));
    expect(await Promise.all(waits)).toEqual(['JOB_FAILED', 'JOB_FAILED']);
    expect(await queue.result(done)).toBe(history ? 7 : undefined);
    await sleep(RECORDED_MS);
    expect(await Promise.all([dropped, rejected, done].map(get))).toMatchObject([
      { state: 'dropped', ...(history && { outcome: 'dropped', deliveries: 0 }) },
      { state: 'dropped', ...(history && { outcome: 'rejected', deliveries: 1, error: 'no address' }) },
      { state: 'completed' },
    ]);
  });

  test('reads as dropped after its dead letter is gone', async () => {
    const { broker, admin, queue, append, get, work } = await setUp({ history });
    const id = await append();
    work((job) => job.reject('no address'));
    await expect(queue.result(id)).rejects.toThrow('is dead');
    await sleep(RECORDED_MS);
    await admin.trim('mails.dead', 1);
    await broker.advance(DAY_MS);
    await eventually(async () => (await get(id)).state === 'dropped', { what: 'the expiry' });
    await sleep(RECORDED_MS);
    expect((await get(id)).isExpired).toBe(history || undefined);
  });

  test('reads as dropped after a redrive into another queue', async () => {
    const { admin, append, get, work } = await setUp({ history });
    const id = await append();
    await admin.ensureQueue({ topic: 'mails', name: 'audit' });
    work((job) => job.reject('no address'));
    await eventually(async () => (await admin.redriveQueue('mails', 'send', { to: 'audit' })) === 1, {
      what: 'a redrive',
    });
    // The leader has the history at first, and then the steps topic.
    for (const pauseMs of [0, RECORDED_MS]) {
      await sleep(pauseMs);
      const { state, isMoved, isExpired } = await get(id);
      expect([state, isMoved, isExpired]).toEqual(['dropped', history || undefined, undefined]);
    }
  });

  test('ends a wait when it is trimmed, or its queue is deleted', async () => {
    const { admin, queue, fill } = await setUp({ history });
    const [trimmed, orphaned] = (await fill(2)).map((id) => codeOf(queue.result(id)));
    await sleep(100);
    const beganMs = Date.now();
    await admin.trim('mails', 1);
    expect(await trimmed).toBe('JOB_FAILED');
    await admin.deleteQueue('mails', 'send');
    expect(await orphaned).toBe('QUEUE_NOT_FOUND');
    expect(Date.now() - beganMs).toBeLessThan(1_000);
  });
});

describe('result()', () => {
  test('returns without a timer after the completion, however long it has waited', async () => {
    const { queue, append, work } = await setUp({ history: true }, { nodes: 3 });
    work(() => sleep(61_234).then(() => performance.now()));
    const doneMs = await queue.result<number>(await append());
    expect(performance.now() - doneMs).toBeLessThan(10);
  });

  test('has the same value before and after the history is written, and reports an omitted one', async () => {
    const { queue, fill, work } = await setUp();
    const values = [undefined, null, 'too large', { a: [0, null] }, 'ü'.repeat(8_191), { id: 2n ** 63n + 1n }];
    const omitted = ['ü'.repeat(8_192), new Set([1]), [Number.NaN], JSON.parse(`${'['.repeat(600)}${']'.repeat(600)}`)];
    const ids = await fill(values.length + omitted.length);
    work(({ offset }) => [...values, ...omitted][offset]);
    for (const pauseMs of [0, RECORDED_MS]) {
      await sleep(pauseMs);
      const results = await Promise.all(ids.map((id) => queue.result(id).catch(({ code }) => code)));
      expect(results).toEqual([...values, ...omitted.map(() => 'RESULT_UNAVAILABLE')]);
    }
  });

  test('gets large results of many jobs that complete at once', async () => {
    const { queue, fill, work } = await setUp();
    const ids = await fill(200);
    work(({ id }) => id.padEnd(16_000));
    expect(await Promise.all(ids.map((id) => queue.result(id)))).toEqual(ids.map((id) => id.padEnd(16_000)));
  });

  test('omits a result that does not fit into a batch, and writes the others', async () => {
    startNodesWith({ batchBytesMax: 4_096 });
    const { fill, work, finished, get } = await setUp();
    const ids = await fill(10);
    work(({ offset }) => 'x'.repeat(offset === 0 ? 5_000 : 2_000));
    await sleep(RECORDED_MS);
    expect(await finished()).toHaveLength(10);
    expect(await get(ids[0]!)).toMatchObject({ state: 'completed', resultOmitted: 'too large' });
  });

  test('reports progress, which survives a failover', async () => {
    const { broker, queue, append, get } = await setUp({ history: true }, { nodes: 3 });
    const id = await append();
    const seen: unknown[] = [];
    const result = queue.result(id, { onProgress: (progress) => seen.push(progress) });
    for await (const job of queue.jobs()) {
      expect(() => job.progress('x'.repeat(1_024))).toThrow('at most 1024 bytes');
      job.progress(0);
      await sleep(200);
      expect(seen).toEqual([0]);
      await broker.kill('leader', 'mails');
      await sleep(11_000);
      expect(await get(id)).toMatchObject({ state: 'running', progress: 0 });
      job.progress({ done: 1 });
      await job.ack('sent');
      break;
    }
    expect([await result, seen]).toEqual(['sent', [0, { done: 1 }]]);
  });

  test('ends with its signal or its client, and refuses an unknown job', async () => {
    const { broker, queue, append } = await setUp();
    const id = await append();
    const [stop, other] = [new AbortController(), broker.client()];
    const waits = [
      queue.result(id, { signal: stop.signal }),
      other.topic('mails').queue('send').result(id),
      queue.result(`${id}9`),
    ].map(codeOf);
    await sleep(100);
    stop.abort();
    await other.drain();
    expect(await Promise.all(waits)).toEqual(['ABORTED', 'CLOSED', 'NOT_FOUND']);
  });

  test('follows a name to the job that replaces it, with permission to read only that stream', async () => {
    const { mails, work, userWith } = await setUp();
    const browser = (await userWith('u42', { read: ['mails/u42~*'] })).topic('mails').queue('send');
    const name = 'u42~export';
    const { id } = await mails.enqueue({ name, value: 'old' }, { afterMs: DAY_MS });
    const result = browser.result({ name });
    work(({ value }) => value);
    await sleep(100);
    await mails.enqueue({ name, value: 'new' }, { replace: true });
    expect(await result).toBe('new');
    for (const job of [id, { name: 'u43~export' }]) expect(await codeOf(browser.result(job))).toBe('FORBIDDEN');
  });

  test('shows a job with a key only to a reader of the stream of that key', async () => {
    const { mails, work, userWith } = await setUp();
    const browser = await userWith('u42', { read: ['mails/u42~*'] });
    const own = { key: 'u42~a', name: 'export' };
    const foreign = { key: 'u43~a', name: 'u42~export' };
    for (const job of [own, foreign]) await mails.enqueue({ ...job, value: job.key });
    work(({ value }) => value);
    const byBytes = browser.topic('mails', utf8).queue('send');
    const byText = (job: object) => browser.admin.run('jobResult', { topic: 'mails', queue: 'send', ...job });
    const refused = [
      byBytes.result(foreign),
      byText(foreign),
      byText({ ...foreign, key: undefined, keyBase64: '/w==' }),
    ];
    expect(await Promise.all(refused.map(codeOf))).toEqual(['FORBIDDEN', 'FORBIDDEN', 'FORBIDDEN']);
    expect(await byBytes.result(own)).toBe('u42~a');
    expect(await byText(own)).toMatchObject({ result: 'u42~a' });
  });

  test('gets the result of a job that was running when history was enabled', async () => {
    const { admin, queue, append } = await setUp({}, { nodes: 3 });
    const [before, id] = [await append(), await append('enable')];
    const toJSON = vi.fn();
    const deliveries: number[] = [];
    const handler = async (job: Job<string, string>): Promise<unknown> => {
      if (job.id === before) return { toJSON };
      deliveries.push(job.deliveries);
      await queue.result(before);
      await admin.setQueue('mails', 'send', { history: true });
      return 'receipt';
    };
    queue.work(handler, { concurrency: 1 });
    expect(await queue.result(id)).toBe('receipt');
    expect(deliveries).toEqual([1]);
    expect(toJSON).not.toHaveBeenCalled();
  });

  test('makes an HTTP worker send a result that it has withheld, only if the queue has history', async () => {
    const { broker, admin, queue, fill } = await setUp({}, { listen: true });
    const ids = await fill(2);
    const url = new URL('/v1/topics/mails/queues/send/take', broker.url!.replace(/^ws/, 'http'));
    const take = (body: object) => fetch(url, { method: 'POST', body: JSON.stringify({ worker: 'w', ...body }) });
    const { jobs } = (await (await take({ max: 2 })).json()) as { jobs: { offset: number; grant: number }[] };
    const [first, second] = jobs.map(({ offset, grant }) => ({ partition: 0, offset, grant }));
    expect((await take({ held: [second], settle: [{ ...first, resultWithheld: true }] })).status).toBe(200);
    await admin.setQueue('mails', 'send', { history: true });
    expect((await take({ settle: [{ ...second, resultWithheld: true }] })).status).toBe(412);
    await take({ settle: [{ ...second, result: 'receipt' }] });
    expect(await queue.result(ids[1]!)).toBe('receipt');
  });

  test('works over HTTP, for the worker and for the waiter', async () => {
    const { broker, append } = await setUp({ history: true }, { listen: true });
    const id = await append();
    const route = `${broker.url!.replace(/^ws/, 'http').replace(/\/v1\/ws$/, '')}/v1/topics/mails/queues/send`;
    const take = (body: object) =>
      fetch(`${route}/take`, { method: 'POST', body: JSON.stringify({ worker: 'w', ...body }) });
    const status = async (query: string) =>
      (await (await fetch(`${route}/result?job=${id}${query}`)).json()) as { cursor: string };
    const { jobs, history } = (await (await take({})).json()) as { jobs: { grant: number }[]; history: boolean };
    expect(history).toBe(true);
    const job = { partition: 0, offset: 0, grant: jobs[0]!.grant };
    const { cursor } = await status('&waitMs=50');
    const [changed, ended] = [status(`&waitMs=9000&after=${cursor}`), status('&waitMs=9000')];
    await take({ held: [{ ...job, progress: 0.5 }] });
    expect(await changed).toMatchObject({ state: 'running', progress: 0.5 });
    expect((await take({ settle: [{ ...job, how: 'retry', result: 1 }] })).status).toBe(400);
    await take({ settle: [{ ...job, result: { ok: true } }] });
    expect(await ended).toEqual({
      job: id,
      state: 'completed',
      progress: 0.5,
      result: { ok: true },
      cursor: expect.any(String),
    });
  });
});

describe('the history', () => {
  test('keeps steps and answers for seven days from the end of the job, even without its record', async () => {
    const { broker, admin, queue, append, get, work, finished } = await setUp({ history: true, from: 'latest' });
    const id = await append();
    const worker = work(async (job) => {
      await job.step('check', () => 'valid');
      await job.waitFor('approval');
      await job.postpone({ afterMs: 5 * DAY_MS });
    });
    await sleep(RECORDED_MS);
    await queue.answer(id, 'approval', true);
    await sleep(RECORDED_MS);
    await worker.drain();
    await broker.advance(5 * DAY_MS);
    work((job) => job.step('check', () => 'again'));
    expect(await queue.result(id)).toBe('valid');
    await admin.trim('mails', 1);
    const pass = async (days: number): Promise<void> => {
      await sleep(RECORDED_MS);
      await broker.advance(days * DAY_MS);
      await sleep(130_000);
    };
    await pass(6);
    expect((await get(id)).missing).toBeUndefined();
    const { steps, result } = await get(id);
    expect([result, steps!.flatMap((step) => step.result ?? [])]).toEqual(['valid', ['"valid"', 'true']]);
    expect(await finished()).toMatchObject([{ job: id, state: 'completed' }]);
    await pass(2);
    expect((await admin.run('listStreams', { topic: 'mails.steps' })).streams).toEqual([]);
    await expect(queue.result(id)).rejects.toThrow('not retained');
  });

  test('is listed newest first over several pages, for one queue', async () => {
    const { admin, fill, finished } = await setUp();
    await admin.ensureQueue({ topic: 'mails', name: 'other', history: true });
    const ids = await fill(230);
    for (const name of ['send', 'other']) await admin.dropJobs('mails', name, { state: 'waiting' });
    await sleep(RECORDED_MS);
    expect((await finished()).map(({ job }) => job)).toEqual(ids.toReversed());
    await admin.setQueue('mails', 'send', { history: false });
    await expect(finished()).rejects.toThrow('keeps no finished jobs');
  });

  test('pauses deliveries while it cannot be written, and loses nothing in a restart', async () => {
    const { broker, admin, queue, fill, work } = await setUp();
    await admin.deleteTopic('mails.steps');
    const ids = await fill(1_700);
    work(({ id }) => sleep(100, id.padEnd(16_000)));
    await sleep(5_000);
    const [partition] = (await admin.describeQueue('mails', 'send')).partitions;
    expect(partition).toMatchObject({ held: 0, blocked: expect.stringContaining('TOPIC_NOT_FOUND') });
    expect((await admin.getJob('mails', 'send', ids.at(-1)!)).waitsFor).toMatchObject({ blockedBy: 'history' });
    expect(partition!.lag).toBeGreaterThan(0);
    await admin.snapshot('mails', 0);
    await broker.kill('n1');
    await broker.restart();
    await admin.setQueue('mails', 'send', { history: true });
    for (const id of [ids.at(-1)!, ids[0]!]) expect(await queue.result(id)).toBe(id.padEnd(16_000));
  });

  test('passes a closed stream, and ignores foreign records', async () => {
    const { broker, fill, work, finished } = await setUp();
    const ids = await fill(2);
    const steps = broker.client().topic('mails.steps', utf8);
    for (const id of ids) await steps.stream(`send/~${id}`).append('{"outcome":', { close: id === ids[0] });
    work(() => 1);
    await sleep(RECORDED_MS);
    expect(await finished()).toMatchObject([{ job: ids[1] }]);
  });

  test('loses its oldest jobs beyond a quarter of the memory for streams, but no steps of open jobs', async () => {
    startNodesWith({ streamsBytesMax: 4 * 42 * 2_000 });
    const { queue, fill, work, get } = await setUp();
    const ids = await fill(2_500);
    work(async (job) => {
      if (job.offset < 2) await job.step('check', () => 1);
      else await sleep(100);
      return job.offset === 0 ? job.waitFor('approval') : 'sent';
    });
    await sleep(10_000);
    expect((await get(ids[0]!)).steps).toContainEqual(expect.objectContaining({ name: 'check' }));
    expect(await get(ids[1]!)).toMatchObject({ state: 'completed', resultOmitted: 'not retained', steps: [] });
    expect(await codeOf(queue.result(ids[450]!))).toBe('RESULT_UNAVAILABLE');
    expect(await queue.result(ids[550]!)).toBe('sent');
  });

  test('needs manage on the steps topic to be enabled, and only work to be used', async () => {
    const { admin, append, userWith } = await setUp({});
    const owner = await userWith('owner', { manage: ['mails', 'mails.dead'] });
    expect(await codeOf(owner.admin.setQueue('mails', 'send', { history: true }))).toBe('FORBIDDEN');
    expect(await codeOf(owner.admin.ensureQueue({ topic: 'mails', name: 'other', history: true }))).toBe('FORBIDDEN');
    await admin.setQueue('mails', 'send', { history: true });
    const queue = (await userWith('worker', { work: ['mails'] })).topic('mails').queue('send');
    queue.work(() => 'sent');
    expect(await queue.result(await append())).toBe('sent');
  });

  test('records drops, also in a queue that has dropped jobs and reported progress before', async () => {
    const { admin, append, get, work } = await setUp({});
    await admin.dropJobs('mails', 'send', { job: await append() });
    const worker = work((job) => job.progress(1));
    await append();
    await sleep(RECORDED_MS);
    await worker.drain();
    await admin.setQueue('mails', 'send', { history: true });
    const job = await append();
    await admin.dropJobs('mails', 'send', { job });
    expect(await get(job)).toMatchObject({ state: 'dropped', outcome: 'dropped' });
  });
});
