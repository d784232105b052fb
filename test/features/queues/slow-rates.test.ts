/** Rates that are fractions, such as one job a minute. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type QueueSpec, utf8 } from '../../../src/client/index.ts';
import { SlowSlots } from '../../../src/features/queues/rates/slow-slots.ts';
import { type TestBrokerOptions, testBroker } from '../../../src/testing/index.ts';
import { COARSE_TICKS, startNodesWith } from '../support/node-options.ts';

const INTERVAL_MS = 20_000;
const RATE = 1_000 / INTERVAL_MS;

async function setUp(settings: Partial<QueueSpec>, partitions: number, options: TestBrokerOptions = {}) {
  startNodesWith(COARSE_TICKS);
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'calls', partitions });
  await admin.ensureQueue({ topic: 'calls', name: 'run', ...settings });
  const calls = client.topic('calls', utf8);
  const starts: { readonly key: string | undefined; readonly partition: number; readonly timeMs: number }[] = [];
  const work = () =>
    calls.queue('run').work(({ key, partition }) => void starts.push({ key, partition, timeMs: Date.now() }));
  const gapsOf = (key?: string): number[] => {
    const times = starts.filter((start) => start.key === key).map(({ timeMs }) => timeMs);
    return times.slice(1).map((timeMs, at) => timeMs - times[at]!);
  };
  /** An election and then a restart of all nodes from their snapshots, each early in an interval. */
  const disturb = async (): Promise<void> => {
    await broker.kill('leader', 'calls');
    await broker.restart();
    const { length } = starts;
    while (starts.length === length) await sleep(500);
    await sleep(1_000);
    for (let partition = 0; partition < partitions; partition += 1) await admin.snapshot('calls', partition);
    for (const node of ['n1', 'n2', 'n3']) await broker.kill(node);
    await broker.restart();
  };
  return { broker, admin, calls, starts, work, gapsOf, disturb };
}

test('a slow rate holds across partitions, elections and restarts, and serves each partition', async () => {
  const it = await setUp({ ratePerSecond: RATE }, 3, { nodes: 3 });
  await it.calls.enqueue(Array.from({ length: 30 }, (_, at) => ({ value: 'call', partition: at % 3 })));
  it.work();
  await sleep(3.1 * INTERVAL_MS);
  expect(it.starts).toHaveLength(4);
  expect(new Set(it.starts.map(({ partition }) => partition)).size).toBe(3);
  await it.disturb();
  await sleep(2 * INTERVAL_MS);
  expect(it.starts.length).toBeGreaterThanOrEqual(6);
  expect(Math.min(...it.gapsOf())).toBeGreaterThan(INTERVAL_MS - 1_000);
});

test('an idle queue saves up nothing, and a new rate applies at once', async () => {
  const it = await setUp({ ratePerSecond: RATE }, 4);
  it.work();
  await sleep(5 * INTERVAL_MS);
  await it.calls.enqueue(Array.from({ length: 40 }, (_, at) => ({ value: 'call', partition: at % 4 })));
  await sleep(INTERVAL_MS / 2);
  expect(it.starts).toHaveLength(1);
  await it.admin.setQueue('calls', 'run', { ratePerSecond: 2.5 });
  await sleep(10_000);
  expect(it.starts.length).toBeGreaterThan(20);
  expect(it.starts.length).toBeLessThan(29);
});

test('a busy worker wastes no slot, and a worker that does not wait gets one', async () => {
  const it = await setUp({ ratePerSecond: RATE, holdMs: 3_000 }, 1, { listen: true });
  await it.calls.enqueue([{ value: 'long' }, { value: 'next' }, { value: 'last' }]);
  const startsMs: number[] = [];
  const handler = ({ value }: { readonly value: string }) => {
    startsMs.push(Date.now());
    return sleep(value === 'long' ? 1.5 * INTERVAL_MS : 0);
  };
  const worker = it.calls.queue('run').work(handler, { concurrency: 1 });
  await sleep(1.6 * INTERVAL_MS);
  await worker.drain();
  expect(startsMs).toHaveLength(2);
  const take = async (): Promise<unknown> => {
    const url = new URL('/v1/topics/calls/queues/run/take', it.broker.url!.replace(/^ws/, 'http'));
    const request = { method: 'POST', body: '{"worker":"cron"}', headers: { 'content-type': 'application/json' } };
    return await (await fetch(url, request)).json();
  };
  expect(await take()).toMatchObject({ jobs: [] });
  await sleep(INTERVAL_MS);
  expect(await take()).toMatchObject({ jobs: [{ offset: 2 }] });
});

test.each([
  ['ratePerSecond', 5, 5_500],
  ['ratePerSecond', 5, 6_000],
  ['ratePerSecond', 5, 7_000],
  ['ratePerSecond', 100, 5_500],
  ['ratePerKey', 5, 6_000],
])('gone jobs cost no interval of %s: %i of them, and a job after %i ms', async (name, length, afterMs) => {
  const { broker, admin } = await setUp({}, 1);
  await admin.createTopic({ name: 'chats', streams: true });
  await admin.ensureQueue({ topic: 'chats', name: 'remind', [name]: RATE });
  const chats = broker.client().topic('chats', utf8);
  await chats.enqueue(Array.from({ length }, () => ({ key: 'ada', value: 'gone', afterMs: 5_000, priority: 1 })));
  await admin.run('deleteStream', { topic: 'chats', stream: 'ada' });
  await chats.enqueue({ key: 'ada', value: 'left', afterMs });
  const values: string[] = [];
  chats.queue('remind').work(({ value }) => void values.push(value));
  await sleep(INTERVAL_MS / 2);
  expect(values).toEqual(['left']);
});

test.each([0, 2])(
  'a slot that partition %i cannot use, because its worker has left, is not lost',
  async (partition) => {
    const it = await setUp({ ratePerSecond: RATE }, 3, { nodes: 3 });
    await it.calls.enqueue({ value: 'call', partition });
    const { allocate } = SlowSlots.prototype;
    const spy = vi.spyOn(SlowSlots.prototype, 'allocate');
    onTestFinished(() => spy.mockRestore());
    // The slot arrives after the only worker has left.
    spy.mockImplementationOnce(async function (this: SlowSlots, ...args) {
      await sleep(1_500);
      return await allocate.apply(this, args);
    });
    const worker = it.work();
    await sleep(1_200);
    await worker.drain();
    await sleep(3_000);
    expect(spy.mock.settledResults).toMatchObject([{ value: { count: 1 } }]);
    expect(it.starts).toEqual([]);
    it.work();
    await sleep(2_000);
    expect(it.starts).toHaveLength(1);
  },
);

test.each([{}, { order: 'key' as const }])('a slow rate per key outlasts elections and restarts: %o', async (rules) => {
  const it = await setUp({ ratePerKey: RATE, ...rules }, 2, { nodes: 3 });
  const jobs = Array.from({ length: 9 }, () => [
    { value: 'call', key: 'ada' },
    { value: 'call', key: 'bob', priority: 1 },
  ]);
  await it.calls.enqueue([...jobs.flat(), { value: 'call', key: 'cy' }]);
  it.work();
  await sleep(2_000);
  // This key has no job left, so it rests outside the index.
  await it.calls.enqueue({ value: 'call', key: 'cy' });
  await sleep(INTERVAL_MS);
  await it.disturb();
  await it.calls.enqueue({ value: 'call', key: 'new' });
  await sleep(8_000);
  expect(it.starts.at(-1)!.key).toBe('new');
  await sleep(2 * INTERVAL_MS);
  for (const key of ['ada', 'bob', 'cy']) {
    expect(it.gapsOf(key).length, key).toBeGreaterThanOrEqual(key === 'cy' ? 1 : 4);
    expect(Math.min(...it.gapsOf(key)), key).toBeGreaterThan(INTERVAL_MS - 1_000);
  }
});

test('a rate may be a fraction, and must be positive', async () => {
  const { admin } = await setUp({ ratePerSecond: 2, ratePerKey: 1 }, 1);
  for (const ratePerKey of [0, -1, 1e-9, Number.NaN])
    await expect(admin.setQueue('calls', 'run', { ratePerKey })).rejects.toThrow('must be a number from 0.000001');
  expect(await admin.setQueue('calls', 'run', { ratePerKey: 1 / 3_600 })).toMatchObject({ ratePerKey: 1 / 3_600 });
});

test.each([
  ['ratePerSecond', 4],
  ['ratePerKey', 1],
])('%s holds for a worker that is sometimes busy, with %i partitions', async (name, partitions) => {
  const it = await setUp({ [name]: RATE }, partitions);
  await it.calls.enqueue(Array.from({ length: 48 }, (_, at) => ({ value: 'call', key: `key-${at % 6}` })));
  const startsMs = new Map<string | undefined, number[]>();
  let jobs = 0;
  const handler = ({ key }: { readonly key: string | undefined }) => {
    const limited = name === 'ratePerKey' ? key : undefined;
    startsMs.set(limited, [...(startsMs.get(limited) ?? []), Date.now()]);
    jobs += 1;
    return sleep(jobs % 4 === 0 ? (0.7 + (jobs % 3) / 2) * INTERVAL_MS : 0);
  };
  it.calls.queue('run').work(handler, { concurrency: 1 });
  await sleep(14 * INTERVAL_MS);
  const gaps = [...startsMs.values()].flatMap((times) => times.slice(1).map((timeMs, at) => timeMs - times[at]!));
  expect(jobs).toBeGreaterThanOrEqual(10);
  expect(Math.min(...gaps)).toBeGreaterThanOrEqual(INTERVAL_MS - 1_000);
});
