/** client.queue(): what it creates, what it leaves alone, and the calls of the queue that it returns. */
// @module-tag slow
import { describe, expect, expectTypeOf, onTestFinished, test, vi } from 'vitest';
import { workerRightsOn } from '../../../bin/cli/rights.ts';
import { Requests } from '../../../src/client/connection/requests.ts';
import {
  type Client,
  LogError,
  type Rights,
  type ScheduledRecord,
  utf8,
  type WorkQueue,
} from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';

const DAY_MS = 86_400_000;
const DEFAULTS = {
  topics: {
    mails: { maxAgeMs: 7 * DAY_MS },
    'mails.dead': { maxAgeMs: 30 * DAY_MS },
    'mails.steps': { streamIdleMs: 7 * DAY_MS },
  },
  queue: { history: true, retries: 'step', maxCrashes: 5, maxDeliveries: 8, deadLetters: 'mails.dead' },
};

async function start(): Promise<{ broker: TestBroker; client: Client }> {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  return { broker, client: broker.client() };
}

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

async function stateOf({ admin }: Client) {
  const topics = await all(admin.listTopics({ prefix: 'mails' }));
  const [queue] = await all(admin.listQueues('mails'));
  return { topics: Object.fromEntries(topics.map(({ name, retention }) => [name, retention])), queue };
}

/** Records the operations of all clients. The one with the index `failAt` is not sent. */
function watchOperations(failAt = -1): { names: string[]; stop(): void } {
  const names: string[] = [];
  const { run } = Requests.prototype;
  const spy = vi.spyOn(Requests.prototype, 'run').mockImplementation(function (this: Requests, ...given) {
    return names.push(given[0]) === failAt + 1 ? Promise.reject(new LogError('CLOSED')) : run.apply(this, given);
  });
  onTestFinished(() => spy.mockRestore());
  return { names, stop: () => spy.mockRestore() };
}

function watchWarnings(): string[] {
  const lines: string[] = [];
  const spy = vi.spyOn(process.stderr, 'write').mockImplementation((line) => lines.push(String(line)) > 0);
  onTestFinished(() => spy.mockRestore());
  return lines;
}

describe('creation', () => {
  test('gives a queue JSON values, string keys, steps, results and bounded retention', async () => {
    const { client } = await start();
    const mails = await client.queue<{ to: string }>('mails');
    expectTypeOf(mails).toEqualTypeOf<WorkQueue<{ to: string }, string>>();
    expect(await stateOf(client)).toMatchObject(DEFAULTS);
    mails.work((job) => job.step('send', () => `${job.key} ${job.value.to}`));
    await mails.enqueue({ value: { to: 'ada' }, key: 'c7', name: 'receipt' });
    expect(await mails.result({ name: 'receipt', key: 'c7' })).toBe('c7 ada');
  });

  test.each([1, 2, 3, 4])('is finished by the next call if request %i was never sent', async (failAt) => {
    const { client } = await start();
    const operations = watchOperations(failAt);
    await expect(client.queue('mails')).rejects.toMatchObject({ code: 'CLOSED' });
    operations.stop();
    await client.queue('mails');
    expect(await stateOf(client)).toMatchObject(DEFAULTS);
  });

  test('succeeds in processes that start at once, even if only one overrides a default', async () => {
    await using broker = await testBroker({ nodes: 3 });
    const client = broker.client();
    const calls = [{ maxCrashes: 2 }, {}, {}].map((options) => broker.client().queue('mails', options));
    const [first, ...others] = await Promise.allSettled(calls);
    expect(others.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled']);
    const { topics, queue } = await stateOf(client);
    expect(topics).toMatchObject(DEFAULTS.topics);
    expect(first!.status).toBe(queue!.maxCrashes === 2 ? 'fulfilled' : 'rejected');
  });

  test('takes settings that replace or turn off its defaults', async () => {
    const { client } = await start();
    const off = { history: false, retries: 'job', maxCrashes: null, deadLetters: false } as const;
    const options = { ...off, partitions: 2, keepFinishedMs: 1_000, codec: utf8 };
    const mails = await client.queue('mails', options);
    expectTypeOf(mails).toEqualTypeOf<WorkQueue<string, string>>();
    await client.queue('mails', options);
    const { topics, queue } = await stateOf(client);
    expect(topics).toEqual({ mails: { maxAgeMs: 1_000 }, 'mails.steps': { streamIdleMs: 1_000 } });
    expect([queue!.history, queue!.retries, queue!.maxCrashes]).toEqual([undefined, undefined, undefined]);
    expect((await client.admin.describeTopic('mails.steps')).partitions).toHaveLength(2);
  });

  test.each([
    ['mails', { perkey: 2 }, 'no option "perkey"'],
    ['mails', { keepDeadMs: 0 }, 'keepDeadMs is an integer from 1000'],
    ['mails', { keepDeadMs: 1_000, deadLetters: false }, 'needs dead letters'],
    ['m'.repeat(196), {}, 'characters'],
  ])('refuses invalid input before it creates anything: %#', async (name, options, message) => {
    const { client } = await start();
    await expect(client.queue(name, options as object)).rejects.toThrow(message);
    expect(await all(client.admin.listTopics({ prefix: 'm' }))).toEqual([]);
  });

  test('keeps unfinished and dead jobs beyond the retention of finished ones', async () => {
    const { broker, client } = await start();
    const mails = await client.queue<string>('mails', { keepFinishedMs: 3_600_000, maxDeliveries: 1 });
    const failing = mails.work((job) => Promise.reject(new Error(job.value)), { onFailed: () => undefined });
    await mails.enqueue({ value: 'dead' });
    await broker.idle();
    await failing.drain();
    await mails.enqueue([{ value: 'delayed', afterMs: 5 * 3_600_000 }, { value: 'waiting' }]);
    for (let hour = 0; hour < 6; hour++) await broker.advance(3_600_000);
    expect(await mails.redrive()).toBe(1);
    const values: string[] = [];
    mails.work((job) => void values.push(job.value));
    await broker.idle();
    expect(values.sort()).toEqual(['dead', 'delayed', 'waiting']);
  });

  test.each([true, false])('keeps the steps of sleeping and dead jobs (history: %s)', async (history) => {
    const { broker, client } = await start();
    const mails = await client.queue<string>('mails', { keepFinishedMs: 1_000, history });
    const steps: string[] = [];
    let isFixed = false;
    mails.work(async (job) => {
      await job.step('charge', () => void steps.push(`charge ${job.value}`));
      if (job.value === 'asleep') await job.sleep('grace', 5 * DAY_MS);
      else if (!isFixed) return await job.reject('no stamps');
      steps.push(`send ${job.value}`);
    });
    await mails.enqueue([{ value: 'asleep' }, { value: 'dead' }]);
    for (let day = 0; day < 6; day++) await broker.idle().then(() => broker.advance(DAY_MS));
    isFixed = true;
    await mails.redrive();
    await broker.idle();
    expect(steps.sort()).toEqual(['charge asleep', 'charge dead', 'send asleep', 'send dead']);
  });
});

describe('what exists', () => {
  test('keeps its settings, and is found with one request once its retention has been checked', async () => {
    const { client } = await start();
    await client.admin.ensureTopic({ name: 'mails' });
    await client.admin.ensureQueue({ topic: 'mails', name: 'mails', perKey: 2 });
    const before = await stateOf(client);
    const operations = watchOperations();
    await client.queue('mails', { perKey: 2, order: 'none' });
    await client.queue('mails');
    expect(operations.names).toEqual(['listQueues', 'describeTopic', 'describeTopic', 'listQueues']);
    expect(await stateOf(client)).toEqual(before);
  });

  test.each([
    [{ ratePerSecond: 5 }, { ratePerSecond: 50 }, true],
    [{ ratePerKey: 5 }, { ratePerKey: null }, true],
    [{ concurrency: 2 }, { concurrency: 3 }, true],
    [{ concurrency: 2 }, { concurrency: null }, true],
    [{}, { concurrency: 2 }, false],
    [{}, { ratePerSecond: 50 }, false],
    [{ ratePerSecond: 5 }, { ratePerSecond: 50, maxDeliveries: 2 }, false],
  ])('with %j and a caller that asks for %j, starts with a warning: %s', async (stored, given, isKept) => {
    const { client } = await start();
    const warnings = watchWarnings();
    await client.queue('mails', stored);
    const before = await stateOf(client);
    for (let call = 0; call < 2; call++) {
      if (isKept) await client.queue('mails', given);
      else await expect(client.queue('mails', given)).rejects.toMatchObject({ code: 'QUEUE_EXISTS' });
    }
    expect(await stateOf(client)).toEqual(before);
    expect(warnings).toEqual(isKept ? [expect.stringContaining('keeps its stored limits')] : []);
    await client.queue('mails', { ...given, update: true });
    expect(await stateOf(client)).not.toEqual(before);
  });

  test.for([false, true, { addPartitions: true }])('keeps added partitions with update: %j', async (update) => {
    const { client } = await start();
    const warnings = watchWarnings();
    await client.queue('mails', { partitions: 2 });
    await client.admin.setPartitions('mails', 4);
    await client.queue('mails', { partitions: 2, update });
    expect((await client.admin.describeTopic('mails')).partitions).toHaveLength(4);
    expect(warnings).toEqual([]);
    for (const other of [{ partitions: 8 }, { partitions: 0 }, { partitions: 2, keepFinishedMs: 1_000 }]) {
      await expect(client.queue('mails', other)).rejects.toMatchObject({ code: 'TOPIC_EXISTS' });
    }
  });

  test('causes one warning if it lacks history, and one for its topics without retention', async () => {
    const { broker, client } = await start();
    const warnings = watchWarnings();
    await client.admin.ensureTopic({ name: 'mails', retention: { settled: true } });
    await client.admin.ensureQueue({ topic: 'mails', name: 'mails', steps: true });
    await Promise.all([client.queue('mails'), client.queue('mails')]);
    expect(warnings.splice(0)).toEqual([
      expect.stringContaining('keeps no results'),
      expect.stringContaining('no retention on "mails.dead".'),
    ]);
    await client.admin.setRetention('mails.dead', { maxAgeMs: DAY_MS });
    await broker.client().queue('mails', { history: false });
    await client.admin.ensureTopic({ name: 'bills' });
    await client.queue('bills');
    expect(warnings).toEqual([expect.stringContaining('no retention on "bills".')]);
  });

  test('is refused if it differs from a given setting, unless update allows the change', async () => {
    const { client } = await start();
    await client.queue('mails', { perKey: 2 });
    await expect(client.queue('mails', { perKey: 3 })).rejects.toThrow('perKey is 2, not 3. Pass update: true.');
    await expect(client.queue('mails', { from: 'latest', update: true })).rejects.toThrow('from cannot be changed');
    await expect(client.queue('mails', { keepDeadMs: 60 * DAY_MS })).rejects.toMatchObject({ code: 'TOPIC_EXISTS' });
    await expect(client.queue('mails', { keepFinishedMs: DAY_MS, update: true })).rejects.toThrow('lowerRetention');
    expect(await stateOf(client)).toMatchObject(DEFAULTS);
    await client.queue('mails', { perKey: null, keepDeadMs: 60 * DAY_MS, update: true });
    await client.queue('mails', { keepFinishedMs: DAY_MS, update: { lowerRetention: true } });
    const { topics, queue } = await stateOf(client);
    expect(queue).toMatchObject(DEFAULTS.queue);
    expect(queue!.perKey).toBeUndefined();
    expect(topics).toEqual({
      mails: { maxAgeMs: DAY_MS },
      'mails.dead': { maxAgeMs: 60 * DAY_MS },
      'mails.steps': { streamIdleMs: DAY_MS },
    });
  });

  test('gets bounded retention for the topics that an update starts to use, also at the next start', async () => {
    const { client } = await start();
    await client.admin.ensureTopic({ name: 'mails', retention: { maxAgeMs: DAY_MS } });
    await client.admin.ensureQueue({ topic: 'mails', name: 'mails', deadLetters: false });
    await client.queue('mails', { history: true, keepFinishedMs: DAY_MS, update: true });
    await client.queue('mails', { deadLetters: 'mails.dead', update: true });
    const moved = { deadLetters: 'mails.failed', keepDeadMs: DAY_MS, update: true };
    await client.queue('mails', moved);
    expect((await stateOf(client)).topics).toEqual({
      mails: { maxAgeMs: DAY_MS },
      'mails.dead': { maxAgeMs: 30 * DAY_MS },
      'mails.failed': { maxAgeMs: DAY_MS },
      'mails.steps': { streamIdleMs: DAY_MS },
    });
    await client.queue('mails', moved);
  });

  test('gets bounded retention for a dead-letter topic that set() starts to use', async () => {
    const { client } = await start();
    await (await client.queue('mails', { deadLetters: false })).set({ deadLetters: 'mails.dead' });
    expect(await stateOf(client)).toMatchObject(DEFAULTS);
    const mails = await client.queue('mails', { keepDeadMs: 60 * DAY_MS, update: true });
    await client.admin.ensureTopic({ name: 'mails.kept' });
    for (const deadLetters of ['mails.kept', 'mails.failed']) await mails.set({ deadLetters });
    const { topics } = await stateOf(client);
    expect([topics['mails.kept'], topics['mails.failed']]).toEqual([{}, { maxAgeMs: 60 * DAY_MS }]);
  });

  test('serves a producer and a worker with only the permissions of their roles', async () => {
    const { broker, client } = await start();
    const options = { keepFinishedMs: DAY_MS, keepDeadMs: DAY_MS };
    await client.queue('mails', options);
    const queueOf = async (name: string, rights: Rights) => {
      await client.admin.setUser({ name, ...rights });
      return await broker
        .client({ auth: { token: (await client.admin.createToken(name)).token } })
        .queue('mails', options);
    };
    const web = await queueOf('web', { append: ['mails'], jobs: ['mails'] });
    const mailer = await queueOf('mailer', workerRightsOn('mails'));
    mailer.work((job) => job.waitFor('approval').then((answer) => job.step('send', () => answer)));
    await web.enqueue(['receipt', 'reminder'].map((name) => ({ name, value: name })));
    expect(await web.dropJobs({ name: 'reminder' })).toBe(1);
    await web.answer({ name: 'receipt' }, 'approval', 'yes');
    expect(await web.result({ name: 'receipt' })).toBe('yes');
    for (const queue of [web, mailer]) expect(await queue.counts()).toMatchObject({ completed: 1 });
    expect(await mailer.getJob({ name: 'receipt' })).toMatchObject({ value: 'receipt', result: 'yes' });
  });

  test.each<Rights>([{ append: ['mails'] }, { work: ['mails'] }])('needs no more than %j', async (rights) => {
    const { broker, client } = await start();
    await client.admin.setUser({ name: 'app', ...rights });
    const app = broker.client({ auth: { token: (await client.admin.createToken('app')).token } });
    const options = { perKey: 2, keepFinishedMs: DAY_MS, keepDeadMs: DAY_MS, deadLetters: 'failures', update: true };
    await expect(app.queue('mails', options)).rejects.toMatchObject({ code: 'FORBIDDEN' });
    await client.queue('mails', options);
    await app.queue('mails', options);
  });
});

describe('the queue', () => {
  test('frees a name when its job ends, also on a topic with streams', async () => {
    const { broker, client } = await start();
    await client.admin.ensureTopic({ name: 'mails', streams: true });
    const mails = await client.queue<number>('mails');
    const first = await mails.enqueue({ name: 'sync', value: 1 });
    expect(await mails.enqueue([{ name: 'sync', value: 2 }])).toEqual([{ id: first.id, isNew: false }]);
    mails.work((job) => [job.key ?? null, job.value]);
    expect(await mails.result({ name: 'sync' })).toEqual([null, 1]);
    await broker.idle();
    const [second] = await mails.enqueue([{ name: 'sync', value: 3, afterMs: DAY_MS }]);
    expect(await mails.getJob({ name: 'sync' })).toMatchObject({ job: second!.id, state: 'postponed' });
    expect(await mails.runJob({ name: 'sync' })).toBe(true);
    expect(await mails.result({ name: 'sync' })).toEqual([null, 3]);
  });

  test('stands for its topic, codec and rule of names in outboxes and schedules', async () => {
    const { broker, client } = await start();
    await client.admin.ensureTopic({ name: 'mails', streams: true });
    const mails = await client.queue<{ from: string }>('mails');
    const seen: unknown[] = [];
    mails.work((job) => void seen.push([job.value.from, job.key]));
    const outbox = client.outbox('shop', { check: () => 'commit' });
    await (await outbox.prepare({ topic: mails, name: 'sync', value: { from: 'outbox' } })).commit();
    await broker.idle();
    expectTypeOf<ScheduledRecord<typeof mails>['value']>().toEqualTypeOf<{ from: string }>();
    await client.schedule('sync', { everyMs: DAY_MS }, { topic: mails, name: 'sync', value: { from: 'schedule' } });
    await client.runSchedule('sync');
    await broker.advance(5_000, { stepwise: true });
    expect(seen.at(0)).toEqual(['outbox', undefined]);
    expect(seen.at(-1)).toEqual(['schedule', undefined]);
  });

  test('decodes the values of listed jobs, and says why it cannot', async () => {
    const { broker, client } = await start();
    const mails = await client.queue<string>('mails');
    const large = 'ä'.repeat(40_000);
    const [, big] = await mails.enqueue([{ value: 'small' }, { value: large }]);
    await client.topic('mails').append({ value: Uint8Array.of(0xff) });
    expect(await all(mails.listJobs({ state: 'waiting', values: true }))).toMatchObject([
      { value: 'small' },
      { value: large },
      { missing: [{ part: 'record', reason: expect.stringContaining('not JSON') }] },
    ]);
    expect(await mails.getJob(big!.id)).toMatchObject({ missing: [{ reason: expect.stringContaining('too large') }] });
    await mails.dropJobs({ job: big!.id.replace(/1$/, '2') });
    mails.work((job) => job.value.length);
    await broker.idle();
    expect(await mails.counts()).toEqual({ waiting: 0, running: 0, postponed: 0, dead: 0, completed: 2 });
    expect(await mails.removeCompletedJobs({ job: big!.id })).toBe(1);
    expect(await all(mails.listJobs({ state: 'completed', values: true }))).toMatchObject([
      { value: 'small', result: 5 },
    ]);
  });

  test('counts, lists, finds and drops the jobs of all partitions', async () => {
    const { client } = await start();
    const mails = await client.queue<number>('mails', { partitions: 3 });
    await mails.enqueue(['a', 'b', 'c', 'd'].map((key, value) => ({ key, value, name: 'n' })));
    await mails.enqueue({ value: 4, afterMs: DAY_MS });
    expect(await mails.counts()).toMatchObject({ waiting: 4, running: 0, postponed: 1, dead: 0 });
    expect(await mails.dropJobs({ name: 'n', key: 'b' })).toBe(1);
    const waiting = await all(mails.listJobs({ state: 'waiting' }));
    expect(waiting.map(({ key }) => key).sort()).toEqual(['a', 'c', 'd']);
    expect(await all(mails.findJobs('b'))).toMatchObject([{ state: 'dropped' }]);
    expect(await mails.set({ paused: true })).toMatchObject({ paused: true });
  });
});
