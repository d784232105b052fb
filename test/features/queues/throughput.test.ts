/** Counts of completed and dead jobs per interval. */
import { expect, test } from 'vitest';
import { Reject } from '../../../src/client/index.ts';
import { SortedRows } from '../../../src/features/queues/history/sorted-rows.ts';
import { JobTable } from '../../../src/features/queues/machine/job-table.ts';
import { completedIn, deadIn } from '../../../src/features/queues/pages/intervals.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';

const SLOW = { tags: 'slow' };
const MINUTE_MS = 60_000;
const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0);

function countsOf(timesMs: readonly number[], fromMs: number, intervalMs: number, length: number): number[] {
  const indexes = timesMs.map((ms) => Math.floor((ms - fromMs) / intervalMs));
  return Array.from({ length }, (_, at) => indexes.filter((index) => index === at).length);
}

test('a partition counts each job in one interval, across chunks and yields', async () => {
  const timesMs = Array.from({ length: 25_000 }, (_, offset) => (offset * 7_919) % 1_000);
  const [completed, dead] = [new SortedRows(2), new JobTable()];
  for (const [offset, timeMs] of timesMs.entries()) {
    completed.add([timeMs, offset]);
    dead.set({ offset, timeMs, grant: 0, deliveries: 1, losses: 0, keyHash: 0, copy: undefined });
  }
  const cases = [
    [-50, 30, 40],
    [100, 8, 100],
    [999, 1, 3],
    [1_000, 10, 2],
  ] as const;
  for (const [fromMs, intervalMs, count] of cases) {
    const intervals = { fromMs, intervalMs, count };
    const expected = countsOf(timesMs, fromMs, intervalMs, count).flatMap((jobs, at) => (jobs > 0 ? [[at, jobs]] : []));
    expect(completedIn(completed, intervals)).toEqual(expected.flat());
    let yields = 0;
    const nextTick = async (): Promise<void> => {
      yields += 1;
    };
    const pairs = await deadIn(() => dead, intervals, nextTick);
    const found = pairs.flatMap((index, at) => (at % 2 === 0 ? [[index, pairs[at + 1]!]] : []));
    expect(found.sort(([a], [b]) => a! - b!)).toEqual(expected);
    expect(yields).toBeGreaterThan(sum(expected.map(([, jobs]) => jobs!)) / 10_000);
  }
});

test('the counts agree with the lists of all partitions, and fall with removals and redrives', SLOW, async () => {
  await using broker = await testBroker({ nodes: 3 });
  const queue = await broker.client().queue<string>('mails', { partitions: 2 });
  const run = async (...values: string[]): Promise<void> => {
    await queue.enqueue(values.map((value, at) => ({ value, key: String(at) })));
    const handle = ({ value }: { value: string }) => (value === 'bad' ? Promise.reject(new Reject('bad')) : value);
    const worker = queue.work(handle, { onFailed: () => undefined });
    await broker.idle();
    await worker.drain();
  };
  await run('a', 'b', 'c', 'bad');
  await broker.advance(120 * MINUTE_MS);
  await run('d', 'e', 'bad', 'bad', 'bad');
  const canceled = await queue.enqueue({ value: 'canceled' });
  await queue.dropJobs({ job: canceled.id });

  const { fromMs, ...counts } = await queue.throughput({ intervals: 20_160 });
  const completedMs = (await listOf(queue.listJobs({ state: 'completed' }))).map((job) => job.finishedMs!);
  const deadMs = (await listOf(queue.listJobs({ state: 'dead' }))).map((job) => job.deadSinceMs!);
  const [completed, dead] = [completedMs, deadMs].map((timesMs) => countsOf(timesMs, fromMs, MINUTE_MS, 20_160));
  expect(counts).toEqual({ intervalMs: MINUTE_MS, completed, dead });
  expect([fromMs % MINUTE_MS, sum(counts.completed), sum(counts.dead)]).toEqual([0, 5, 4]);
  const hour = await queue.throughput();
  expect([hour.completed.length, sum(hour.completed), sum(hour.dead)]).toEqual([60, 2, 3]);

  await queue.removeCompletedJobs({ all: true, count: 1 });
  await queue.redrive({ count: 1 });
  const days = await queue.throughput({ intervals: 2, intervalMs: 86_400_000 });
  expect([sum(days.completed), sum(days.dead)]).toEqual([4, 3]);
});

test('it needs any permission on the topic, refuses bad intervals, and counts 0 without history', SLOW, async () => {
  await using broker = await testBroker();
  const client = broker.client();
  const { admin } = client;
  const queue = await client.queue('mails', { history: false });
  await queue.enqueue({ value: 1 });
  const worker = queue.work(() => undefined);
  await broker.idle();
  await worker.drain();
  const ask = async (name: string, rights: object) => {
    await admin.setUser({ name, ...rights });
    const user = broker.client({ auth: { token: (await admin.createToken(name)).token } });
    return await user.admin.queueThroughput('mails', 'mails', { intervals: 2 });
  };
  expect(await ask('producer', { append: ['mails'] })).toMatchObject({ completed: [0, 0], dead: [0, 0] });
  expect(await ask('monitor', { monitor: true })).toMatchObject({ dead: [0, 0] });
  await expect(ask('stranger', { read: ['other'] })).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  await expect(admin.queueThroughput('mails', 'other')).rejects.toMatchObject({ code: 'QUEUE_NOT_FOUND' });
  const bad = [{ intervals: 0 }, { intervals: 20_161 }, { intervalMs: 0.5 }, { intervalMs: 86_400_001 }, { since: 1 }];
  for (const options of bad) {
    await expect(queue.throughput(options as object)).rejects.toMatchObject({ code: 'INVALID' });
  }
});
