/** What the client does with the options of jobs: lists, lookups with a key, outboxes and schedules. */
// @module-tag slow
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Connection } from '../../src/client/connection/connection.ts';
import { type Codec, type Job, LogError, type NewJob, PartlyEnqueued, Reject, utf8 } from '../../src/client/index.ts';
import { partitionOfKey, RECORD_BYTES_MAX, RECORD_HEADERS_MAX } from '../../src/protocol/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { listOf } from '../support/copies.ts';
import { outcomeOf, scene } from './support/setup.ts';

const DAY_MS = 86_400_000;
const value = 'a';

async function setUp(spec: { readonly partitions?: number; readonly streams?: boolean } = {}) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'mails', ...spec });
  await admin.ensureQueue({ topic: 'mails', name: 'send', history: true });
  const count = async (): Promise<number> => (await listOf(admin.listJobs('mails', 'send'))).length;
  return { broker, client, admin, mails: client.topic('mails', utf8), count };
}

function keyIn(partition: number, count: number): string {
  return [...'abcdefghijklmnop'].find((key) => partitionOfKey(Buffer.from(key), count) === partition)!;
}

type Append = (send: Connection['append'], ...call: Parameters<Connection['append']>) => void;

function interceptAppends(intercept: Append): void {
  const { append } = Connection.prototype;
  const spy = vi.spyOn(Connection.prototype, 'append').mockImplementation(function (this: Connection, ...call) {
    intercept(append.bind(this), ...call);
  });
  onTestFinished(() => spy.mockRestore());
}

/** Loses the first response to each list of jobs. */
function loseFirstResponses(): void {
  const seen = new Set<Uint8Array>();
  interceptAppends((send, message, batch, handler) => {
    const isFirst = message.isJobList === true && !seen.has(batch);
    seen.add(batch);
    const lose = (): void => handler.onNack(new LogError('CONNECTION', undefined, { outcome: 'unknown' }));
    send(message, batch, isFirst ? { ...handler, onAck: lose } : handler);
  });
}

describe('a list', () => {
  test('has one result for each job in its order, and gets its first answers after lost responses', async () => {
    const { admin, mails, count } = await setUp({ partitions: 3 });
    const taken = await mails.enqueue({ name: 'n2', value });
    loseFirstResponses();
    const named = Array.from({ length: 6 }, (_, at) => ({ name: `n${at}`, value: String(at) }));
    const results = await mails.enqueue([...named, { value: '6' }, { name: 'n0', value }]);
    expect(results.map(({ isNew }) => isNew)).toEqual([true, true, false, true, true, true, true, false]);
    expect([results[2]!.id, results[7]!.id]).toEqual([taken.id, results[0]!.id]);
    const jobs = await Promise.all(results.map(({ id }) => admin.getJob('mails', 'send', id)));
    expect(jobs.map(({ record }) => record!.value).join('')).toBe('01a34560');
    expect(await count()).toBe(7);
  });

  test.each<[object | undefined, string]>([
    [{ value, priority: 32 }, 'priority'],
    [{ value, afterMs: 1, at: 1 }, 'afterMs or at'],
    [{ value, at: new Date(Number.NaN) }, 'at is'],
    [{ value, keepNameMs: 1 }, 'needs the name'],
    [{ value, delay: 1 }, '"delay"'],
    [{ value: 5 }, 'codec'],
    [{ value, timestamp: -1 }, 'timestamp'],
    [{ value, partition: 9 }, 'partition 9'],
    [undefined, 'is an object'],
  ])('with the job %j is refused before anything is sent', async (job, message) => {
    const { world, cluster, client } = await scene({ partitions: 2 });
    const list = [{ key: 'k', value }, job as NewJob<string, string>];
    const error = await world.run(
      client
        .topic('orders', utf8)
        .enqueue(list)
        .catch((caught: unknown) => caught),
    );
    expect(error).toMatchObject({ outcome: 'none', details: { records: '1' } });
    expect((error as Error).message).toMatch(new RegExp(`^Job 1 of the list: .*${message}`));
    expect(cluster.received.filter(({ frame }) => frame.message.kind === 'append')).toEqual([]);
  });

  test('may be empty, and is refused as a whole if it is too long, or too large for one partition', async () => {
    const { mails, count } = await setUp({ partitions: 2 });
    expect(await mails.enqueue([])).toEqual([]);
    expect(await outcomeOf(mails.enqueue(Array(1_001).fill({ value })))).toBe('TOO_LARGE none');
    const large = Array(5).fill({ partition: 1, value: 'x'.repeat(1_000_000) });
    expect(await outcomeOf(mails.enqueue([{ partition: 0, value }, ...large]))).toBe('TOO_LARGE none');
    expect(await count()).toBe(0);
    expect(await mails.enqueue(Array(1_000).fill({ value }))).toHaveLength(1_000);
  });

  test('that fails in one partition says which jobs were enqueued', async () => {
    const { mails, count } = await setUp({ partitions: 2 });
    interceptAppends((send, message, batch, handler) => {
      if (message.partition === 0) send(message, batch, handler);
      else queueMicrotask(() => handler.onNack(new LogError('FORBIDDEN')));
    });
    const jobs = [1, 0, 1].map((partition) => ({ key: keyIn(partition, 2), value }));
    const error = await mails.enqueue(jobs).catch((caught: unknown) => caught);
    expect(error).toBeInstanceOf(PartlyEnqueued);
    const enqueued = [undefined, { isNew: true }, undefined];
    expect(error).toMatchObject({ code: 'FORBIDDEN', outcome: 'unknown', enqueued });
    expect(await count()).toBe(1);
  });

  test('is routed again if the topic has grown', async () => {
    const { broker, admin, mails } = await setUp();
    await mails.enqueue({ value });
    await broker.client().admin.setPartitions('mails', 2);
    const name = keyIn(1, 2);
    const [{ id } = { id: '' }] = await mails.enqueue([{ name, value }]);
    expect(await admin.getJob('mails', 'send', { name })).toMatchObject({ job: id, partition: 1 });
  });
});

test('the second argument applies to every job, unless it contradicts one', async () => {
  const { admin, mails } = await setUp();
  const results = await mails.enqueue([{ value }, { value, afterMs: DAY_MS }], { afterMs: DAY_MS });
  for (const { id } of results) expect(await admin.getJob('mails', 'send', id)).toMatchObject({ state: 'postponed' });
  expect(await outcomeOf(mails.enqueue({ value, afterMs: 1 }, { afterMs: 2 }))).toBe('INVALID none');
  expect(await outcomeOf(mails.enqueue({ value, at: 1 }, { afterMs: 2 }))).toBe('INVALID none');
  expect(await outcomeOf(mails.enqueue({ value, name: 'n', replace: false }, { replace: true }))).toBe('INVALID none');
});

test('a name is found with a key that the codec encodes, and handlers get both, also after a redrive', async () => {
  const { broker, client, admin } = await setUp({ partitions: 3 });
  const codec: Codec<string, number> = { ...utf8, encodeKey: (key) => Uint8Array.of(key), decodeKey: ([key]) => key! };
  const mails = client.topic('mails', codec);
  const [queue, name] = [mails.queue('send'), 'welcome'];
  await mails.enqueue([255, 254, 253].map((key) => ({ key, name, value, at: new Date(0) })));
  expect(await admin.dropJobs('mails', 'send', { name, key: Uint8Array.of(253) })).toBe(1);
  await queue.answer({ name, key: 255 }, 'approval', true);
  let isBroken = true;
  const handler = (job: Job<string, number>): unknown => {
    if (isBroken && job.key === 254) throw new Reject('not yet');
    return [job.name, job.key];
  };
  queue.work(handler, { onFailed: () => {} });
  expect(await queue.result({ name, key: 255 })).toEqual([name, 255]);
  await broker.idle();
  isBroken = false;
  await admin.redriveQueue('mails', 'send');
  expect(await queue.result({ name, key: 254 })).toEqual([name, 254]);
  expect(await outcomeOf(queue.result({ name }))).toBe('NOT_FOUND none');
});

test('on a topic with streams, a name is no key, and is free once its job has ended', async () => {
  const { broker, mails } = await setUp({ streams: true });
  await mails.enqueue({ name: 'n', value });
  await mails.enqueue({ key: 'k', value });
  const jobs: unknown[] = [];
  mails.queue('send').work(({ name, key }) => void jobs.push([name, key]));
  await broker.idle();
  expect(jobs).toEqual([
    ['n', undefined],
    [undefined, 'k'],
  ]);
  expect(await mails.enqueue({ name: 'n', value })).toMatchObject({ isNew: true });
});

test.each([undefined, DAY_MS])('a single job with afterMs %s may reach the limits of a record', async (afterMs) => {
  const { mails, count } = await setUp();
  const headers = Object.fromEntries(Array.from({ length: RECORD_HEADERS_MAX }, (_, at) => [`h${at}`, 'x']));
  await mails.enqueue({ value, headers, afterMs });
  await mails.enqueue({ value: 'x'.repeat(RECORD_BYTES_MAX), afterMs });
  expect(await count()).toBe(2);
});

test('an outbox takes the options of a job', async () => {
  const { client, admin, mails } = await setUp();
  const options = { name: 'n', priority: 2, maxDeliveries: 3, backoffMs: [5_000] };
  const at = new Date(Date.now() + 400 * DAY_MS);
  const outbox = client.outbox('shop', { check: () => 'commit' });
  await (await outbox.prepare({ topic: mails, key: 'k', value, at, keepNameMs: 1, ...options })).commit();
  expect(await admin.getJob('mails', 'send', { name: 'n', key: 'k' })).toMatchObject({ ...options, dueMs: +at });
});

describe('a schedule', () => {
  test.each([false, true])('with a fixed name adds one job each night (streams: %s)', async (streams) => {
    const { broker, client, mails } = await setUp({ partitions: 3, streams });
    loseFirstResponses();
    const names: unknown[] = [];
    mails.queue('send').work(({ name }) => void names.push(name));
    for (const each of [client, broker.client()]) {
      await each.schedule('nightly', { everyMs: DAY_MS }, { topic: 'mails', value, name: 'report', priority: 1 });
    }
    await broker.advance(3 * DAY_MS, { stepwise: true });
    expect(names).toEqual(['report', 'report', 'report']);
  });

  test('adds no job while that of an earlier run is unfinished', async () => {
    const { broker, client, count } = await setUp();
    const record = { topic: 'mails', value, name: 'report' };
    await client.schedule('nightly', { everyMs: DAY_MS }, record);
    await broker.advance(3 * DAY_MS, { stepwise: true });
    expect(await count()).toBe(1);
    expect(await listOf(client.schedules())).toMatchObject([{ runs: 3 }]);
  });

  test.each([
    [{ priority: -1 }, 'priority is a whole number from 0 to 31'],
    [{ keepNameMs: 1 }, 'keepNameMs needs the name'],
    [{ name: '' }, 'The name of a job'],
  ])('with the invalid job options %j is refused, and nothing is stored', async (options, cause) => {
    const { client, admin } = await setUp();
    const record = { topic: 'mails', value, ...options };
    const refusal = { code: 'INVALID', message: expect.stringContaining(cause) };
    await expect(client.schedule('nightly', { everyMs: DAY_MS }, record)).rejects.toMatchObject(refusal);
    await expect(admin.storeSchedule('nightly', { everyMs: DAY_MS }, record)).rejects.toMatchObject(refusal);
    expect([await listOf(client.schedules()), await listOf(admin.listSchedules())]).toEqual([[], []]);
  });

  test('with job options is refused on a compacted topic, and fails if that topic is created later', async () => {
    const warn = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    onTestFinished(() => warn.mockRestore());
    const { broker, client, admin } = await setUp();
    const record = { topic: 'states', key: 'k', value, name: 'report' };
    await client.schedule('early', { everyMs: 60_000 }, record);
    await admin.createTopic({ name: 'states', compaction: {} });
    const cause = expect.stringContaining('is compacted');
    const late = client.schedule('late', { everyMs: 60_000 }, record);
    await expect(late).rejects.toMatchObject({ code: 'INVALID', message: cause });
    await broker.advance(70_000, { stepwise: true });
    expect(await client.topic('states').tail()).toMatchObject({ offset: 0 });
    expect(await listOf(client.schedules())).toMatchObject([{ name: 'early', runs: 0, failure: cause }]);
  });
});

test('a test broker waits for prioritized jobs, and stops at a delay of years and at each own backoff', async () => {
  const { broker, mails } = await setUp();
  await mails.enqueue([
    { value: 'far', key: 'k', afterMs: 800 * DAY_MS, maxDeliveries: 2, backoffMs: [DAY_MS] },
    { value: 'plain' },
    { value: 'urgent', priority: 1 },
  ]);
  const ran: string[] = [];
  const handler = (job: Job<string, string>): void => {
    ran.push(job.value);
    if (job.value === 'far') throw new Error('no answer');
  };
  mails.queue('send').work(handler, { concurrency: 1, onFailed: () => {} });
  await broker.idle();
  expect(ran).toEqual(['urgent', 'plain']);
  await broker.advance(810 * DAY_MS, { stepwise: true });
  expect(ran).toEqual(['urgent', 'plain', 'far', 'far']);
});
