/** One job as on-call sees it: getJob(), findJobs(), runJob(), and the keys and counts of lists. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type Admin, type Client, type Job, type JobSearch, Reject, utf8 } from '../../../src/client/index.ts';
import { JOB_STATES, type JobDetails, type Rights } from '../../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';

const DAY_MS = 24 * 3_600_000;
let broker: TestBroker;
let client: Client;
let admin: Admin;
let topicId: number;

beforeEach(async () => {
  broker = await testBroker();
  client = broker.client();
  admin = client.admin;
  topicId = Number((await admin.createTopic({ name: 'orders' })).id);
  await admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true, backoffMs: [DAY_MS] });
});
afterEach(() => broker.stop());

const orders = () => client.topic('orders', utf8);
const get = (job: Parameters<Admin['getJob']>[2]): Promise<JobDetails> => admin.getJob('orders', 'ship', job);
const find = async (key: string): Promise<readonly string[]> =>
  (await listOf(admin.findJobs('orders', 'ship', key))).map(({ job, state }) => `${job} ${state}`);

async function append(key: string | undefined, value = 'a book', partition = 0): Promise<string> {
  const { offset } = await orders().append({ ...(key !== undefined && { key }), value, partition });
  return `${topicId}-${partition}-${offset}`;
}

/** Runs a worker until the job satisfies a condition. */
async function workUntil(
  id: string,
  isReached: (job: JobDetails) => boolean,
  handler: (job: Job<string, string>) => unknown,
): Promise<JobDetails> {
  const worker = orders()
    .queue('ship')
    .work(handler, { onFailed: () => {} });
  await eventually(async () => isReached(await get(id)), { what: `the expected state of job ${id}` });
  await worker.drain();
  return await get(id);
}

const complete = (id: string): Promise<JobDetails> =>
  workUntil(
    id,
    ({ state }) => state === 'completed',
    () => {},
  );
const kill = (id: string): Promise<JobDetails> =>
  workUntil(
    id,
    ({ deadLetter }) => deadLetter !== undefined,
    () => Promise.reject(new Reject('no address')),
  );
const fail = (id: string): Promise<JobDetails> =>
  workUntil(
    id,
    ({ state }) => state === 'postponed',
    () => Promise.reject(new Error('timeout')),
  );

async function userWith(name: string, rights: Rights): Promise<Admin> {
  await admin.setUser({ name, ...rights });
  return broker.client({ auth: { token: (await admin.createToken(name)).token } }).admin;
}

describe('getJob()', () => {
  test('follows a job from waiting to completed', async () => {
    await append('earlier');
    const id = await append('order-7');
    expect(await get(id)).toMatchObject({
      job: id,
      key: 'order-7',
      state: 'waiting',
      record: { encoding: 'utf8', key: 'order-7', value: 'a book', valueBytes: 6, headers: [] },
      waitsFor: { kind: 'worker', workers: 0, ahead: 1, isPaused: false },
      steps: [],
    });
    await admin.setQueue('orders', 'ship', { paused: true });
    expect((await get(id)).waitsFor).toMatchObject({ isPaused: true });
    await admin.setQueue('orders', 'ship', { paused: false });
    const states: string[] = [];
    const done = await workUntil(
      id,
      ({ state }) => state === 'completed',
      async (job) => {
        if (job.id === id) states.push((await get(id)).state);
      },
    );
    expect(states).toEqual(['running']);
    expect(done.record?.value).toBe('a book');
    expect([done.waitsFor, done.missing]).toEqual([undefined, undefined]);
  });

  test('shows every failed attempt with its whole error, also after the job has completed', async () => {
    const id = await append('order-7');
    await fail(id);
    await admin.runJob('orders', 'ship', id);
    const thrown = new TypeError('fetch failed', { cause: new Error('connection refused') });
    await workUntil(
      id,
      ({ attempts, state }) => attempts?.length === 2 && state === 'postponed',
      () => Promise.reject(thrown),
    );
    await admin.runJob('orders', 'ship', id);
    expect((await complete(id)).attempts).toMatchObject([
      { delivery: 1, error: { message: 'timeout' } },
      { delivery: 2, error: { name: 'TypeError', stack: thrown.stack, cause: { message: 'connection refused' } } },
    ]);
  });

  test('shows sleeps and timeouts, and takes no timeout for an answer', async () => {
    const id = await append('order-7');
    const handler = async (job: Job<string, string>): Promise<void> => {
      await job.waitFor('approval', { timeoutMs: DAY_MS });
      await job.sleep('cool down', 30 * DAY_MS);
    };
    const waiting = await workUntil(id, ({ waitsFor }) => waitsFor?.kind === 'answer', handler);
    expect(waiting.waitsFor).toEqual({ kind: 'answer', names: ['approval'], untilMs: expect.any(Number) });
    await broker.advance(DAY_MS + 60_000);
    const { steps } = await workUntil(id, ({ waitsFor }) => waitsFor?.kind === 'time', handler);
    expect(steps?.filter(({ kind }) => kind !== 'attempt')).toMatchObject([
      { kind: 'wait', name: 'approval', untilMs: expect.any(Number) },
      { kind: 'wait', name: 'approval', end: 'timed-out' },
      { kind: 'sleep', name: 'cool down', untilMs: expect.any(Number) },
    ]);
  });

  test('refuses ids that name no job', async () => {
    await expect(get(`${topicId}-0-0`)).rejects.toMatchObject({ code: 'NOT_FOUND' });
    await expect(get({ key: 'none' })).rejects.toMatchObject({ code: 'NOT_FOUND' });
    for (const id of ['seven', `${topicId}-1-0`, `${topicId + 1}-0-0`])
      await expect(get(id)).rejects.toMatchObject({ code: 'INVALID' });
  });

  test('takes no marker of a stream for a job', async () => {
    const { id } = await admin.createTopic({ name: 'carts', streams: true });
    await admin.ensureQueue({ topic: 'carts', name: 'ship' });
    const cart = client.topic('carts', utf8).stream('ann');
    await cart.append('a book');
    await cart.close();
    await expect(admin.getJob('carts', 'ship', `${id}-0-1`)).rejects.toMatchObject({ code: 'NOT_FOUND' });
    expect(await listOf(admin.findJobs('carts', 'ship', 'ann'))).toMatchObject([{ offset: 0 }]);
  });

  test('encodes binary records, and cuts large ones between characters', async () => {
    await client.topic('orders').append({ key: Uint8Array.of(0xff), value: Uint8Array.of(1, 2) });
    expect((await get(`${topicId}-0-0`)).record).toMatchObject({ encoding: 'base64', key: '/w==', value: 'AQI=' });
    const { key, record } = await get(await append('k'.repeat(300), '€'.repeat(30_000)));
    expect(key).toBe(`${'k'.repeat(200)}…`);
    expect(record).toMatchObject({ value: '€'.repeat(21_845), valueBytes: 90_000, isCut: true });
  });

  test('shows the steps, what the job waits for, and the answer', async () => {
    const id = await append('order-7');
    const handler = async (job: Job<string, string>): Promise<void> => {
      await job.step('charge', () => ({ cents: 500 }));
      await job.step('long', () => 'x'.repeat(5_000));
      await job.waitFor('approval');
      await job.waitFor('parcel');
    };
    const waitsFor = (name: string) => (job: JobDetails) =>
      job.waitsFor?.kind === 'answer' && job.waitsFor.names.includes(name);
    const { steps } = await workUntil(id, waitsFor('approval'), handler);
    expect(steps?.slice(0, 3)).toMatchObject([
      { kind: 'attempt', delivery: 1 },
      { kind: 'step', name: 'charge', result: '{"cents":500}' },
      { kind: 'step', name: 'long', result: `"${'x'.repeat(1_999)}`, isCut: true },
    ]);
    await orders().queue('ship').answer(id, 'approval', { by: 'ann' });
    const later = await workUntil(id, waitsFor('parcel'), handler);
    expect(later.steps?.filter(({ kind }) => kind === 'answer')).toMatchObject([
      { name: 'approval', result: '{"by":"ann"}' },
    ]);
  });

  test('skips foreign records among the steps, and says when it leaves out events', async () => {
    const id = await append('order-7');
    const key = `ship/${id}`;
    const steps = Array.from({ length: 300 }, (_, at) => `{"step":"s${at}"}`);
    const values = ['no json', 'null', '{"waits":[null,{"kind":7}]}', ...steps];
    await client.topic('orders.steps', utf8).appendBatch(values.map((value) => ({ key, value })));
    const job = await get(id);
    expect([job.steps?.length, job.steps?.at(-1)?.name]).toEqual([250, 's299']);
    expect(job.missing).toEqual([{ part: 'steps', reason: 'only the last 250 events are shown' }]);
  });

  test('finds a dead job through its dead letter after its record is gone', async () => {
    const done = await append('order-7', 'a pen');
    await complete(done);
    const dead = await append('order-7');
    await kill(dead);
    await admin.redriveQueue('orders', 'ship');
    await workUntil(
      dead,
      ({ deadLetter }) => deadLetter?.offset === 1,
      () => Promise.reject(new Reject('again')),
    );
    expect(await find('order-7')).toEqual([`${dead} dead`, `${done} completed`]);
    await admin.trim('orders', 2);
    expect(await get({ key: 'order-7' })).toMatchObject({ job: dead, error: 'again', record: { value: 'a book' } });
    expect(await find('order-7')).toEqual([`${dead} dead`]);
    expect(await listOf(admin.listJobs('orders', 'ship'))).toMatchObject([{ job: dead, key: 'order-7' }]);
    await expect(get(done)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  });
});

describe('findJobs()', () => {
  test('finds each job of a key once, across pages, among records of very different sizes', async () => {
    const keyOf = (at: number): string => (at % 7 === 0 ? 'wanted' : `other-${at}`);
    for (let first = 0; first < 1_500; first += 100) {
      const value = 'x'.repeat(first % 500 === 300 ? 7_000 : 1);
      await orders().appendBatch(Array.from({ length: 100 }, (_, at) => ({ key: keyOf(first + at), value })));
    }
    const wanted = Array.from({ length: 1_500 }, (_, at) => 1_499 - at).filter((at) => at % 7 === 0);
    expect(await find('wanted')).toEqual(wanted.map((offset) => `${topicId}-0-${offset} waiting`));
    expect((await get({ key: 'other-1' })).offset).toBe(1);
  });

  test('finds jobs by any combination of name and key', async () => {
    await admin.setPartitions('orders', 3, { anyOrder: true });
    for (const job of [{ name: 'a', key: 'x' }, { name: 'a', key: 'y' }, { name: 'a' }, { name: 'b', key: 'a' }, {}])
      await orders().enqueue({ value: 'a book', ...job });
    const found = async (search: JobSearch): Promise<readonly string[]> =>
      (await listOf(admin.findJobs('orders', 'ship', search))).map(({ name, key = '-' }) => `${name} ${key}`).sort();
    expect(await found({ name: 'a' })).toEqual(['a -', 'a x', 'a y']);
    expect(await found({ name: 'a', key: 'y' })).toEqual(['a y']);
    expect(await found({ name: 'b', key: 'y' })).toEqual([]);
    expect(await found({ key: 'a' })).toEqual(['b a']);
    await expect(found({})).rejects.toMatchObject({ code: 'INVALID' });
  });

  test('searches partitions that the key does not hash to, and refuses a cursor from before they were added', async () => {
    const first = await append('order-7');
    const fields = { topic: 'orders', queue: 'ship', key: 'order-7' };
    const { next: after } = await admin.run('findJobs', { ...fields, max: 1 });
    await admin.setPartitions('orders', 3, { anyOrder: true });
    await expect(admin.run('findJobs', { ...fields, after })).rejects.toMatchObject({ code: 'INVALID' });
    const ids = [first, await append('order-7', 'a pen', 1), await append('order-7', 'a pen', 2)];
    expect([...(await find('order-7'))].sort()).toEqual(ids.map((id) => `${id} waiting`));
  });
});

test('runJob() ends the backoff of a postponed job, and changes no other', async () => {
  const dead = await append('dead');
  await kill(dead);
  const id = await append('order-7');
  expect([await admin.runJob('orders', 'ship', dead), await admin.runJob('orders', 'ship', id)]).toEqual([
    false,
    false,
  ]);
  const failed = await fail(id);
  expect(failed).toMatchObject({ error: 'timeout', waitsFor: { kind: 'time', untilMs: failed.dueMs } });
  expect(await admin.runJob('orders', 'ship', id)).toBe(true);
  await complete(id);
  expect((await get(dead)).state).toBe('dead');
});

test('the counts of a queue equal its lists, which show keys', async () => {
  await kill(await append('dead'));
  const [due, late] = [await append('due'), await append('late')];
  await fail(due);
  await fail(late);
  await admin.runJob('orders', 'ship', due);
  await append(undefined);
  const keys = JOB_STATES.map(async (state) =>
    (await listOf(admin.listJobs('orders', 'ship', { state }))).map((job) => job.key ?? job.isKeyUnknown),
  );
  expect(await Promise.all(keys)).toEqual([['due', undefined], [], ['late'], ['dead']]);
  const [counts] = (await admin.describeQueue('orders', 'ship')).partitions;
  expect(counts).toMatchObject({ lag: 1, waiting: 2, jobs: { waiting: 2, running: 0, postponed: 1, dead: 1 } });
});

test('a list has the timestamp of each job, also when only its dead letter is left', async () => {
  const dead = await append('dead');
  await kill(dead);
  const jobs = [await get(dead), await get(await append('waiting'))];
  await admin.trim('orders', 1);
  const listed = await listOf(admin.listJobs('orders', 'ship'));
  expect(listed.map(({ createdMs }) => createdMs)).toEqual(jobs.map(({ record }) => record!.timestampMs));
});

test('a job and its list are shown without the record when that is gone', async () => {
  const id = await append('order-7');
  await kill(id);
  await admin.trim('orders', 1);
  await admin.redriveQueue('orders', 'ship');
  await admin.deleteTopic('orders.dead');
  expect(await get(id)).toMatchObject({ state: 'waiting', isKeyUnknown: true, missing: [{ part: 'record' }] });
  expect(await listOf(admin.listJobs('orders', 'ship'))).toMatchObject([{ job: id, isKeyUnknown: true }]);
});

describe('permissions', () => {
  test('`work` reveals no record from before a queue that starts at the latest record', async () => {
    await admin.deleteQueue('orders', 'ship');
    const earlier = await append('order-7', 'never a job');
    await admin.ensureQueue({ topic: 'orders', name: 'ship', from: 'latest' });
    const first = await append('order-7');
    await admin.setPartitions('orders', 2);
    const added = await append('order-7', 'a pen', 1);
    await complete(first);
    await complete(added);
    const oncall = await userWith('oncall', { work: ['orders'] });
    await expect(oncall.getJob('orders', 'ship', earlier)).rejects.toMatchObject({ code: 'NOT_FOUND' });
    expect([...(await find('order-7'))].sort()).toEqual([`${first} completed`, `${added} completed`]);
  });

  test('the results of steps need `read` on the steps topic', async () => {
    const id = await append('order-7');
    await workUntil(
      id,
      ({ state }) => state === 'postponed',
      async (job) => {
        await job.step('charge', () => 'card 4242');
        throw new Error('timeout');
      },
    );
    const hidden = await (await userWith('oncall', { work: ['orders'] })).getJob('orders', 'ship', id);
    expect(hidden).toMatchObject({ areResultsHidden: true, steps: [{ kind: 'attempt' }, { name: 'charge' }] });
    expect(JSON.stringify(hidden)).not.toContain('card 4242');
    const auditor = await userWith('auditor', { work: ['orders'], read: ['orders.steps'] });
    expect((await auditor.getJob('orders', 'ship', id)).steps?.[1]?.result).toBe('"card 4242"');
  });

  test('`work` retries a dead job in its own queue, and only `manage` goes beyond that', async () => {
    const job = await append('order-7');
    await kill(job);
    const oncall = await userWith('oncall', { work: ['orders'] });
    for (const beyond of [{ to: 'ship' }, { offset: 0 }, { partition: 0 }])
      await expect(oncall.redriveQueue('orders', 'ship', beyond)).rejects.toMatchObject({ code: 'FORBIDDEN' });
    expect(await oncall.redriveQueue('orders', 'ship', { job })).toBe(1);
    await workUntil(
      job,
      ({ deadLetter }) => deadLetter?.offset === 1,
      () => Promise.reject(new Reject('again')),
    );
    const owner = await userWith('owner', { manage: ['orders'] });
    expect(await owner.redriveQueue('orders', 'ship', { offset: 1 })).toBe(1);
  });
});
