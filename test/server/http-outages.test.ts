/** HTTP workers and readers while a part of a simulated cluster is unreachable. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { ReadScheduler } from '../../src/api/index.ts';
import { sleep } from '../../src/base/sleep.ts';
import { readRecords } from '../../src/server/http/read.ts';
import { type TakeDependencies, takeJobs } from '../../src/server/http/take.ts';
import { TakeLatencies } from '../../src/server/http/take-latencies.ts';
import { append, started, THREE } from '../broker/support/clients.ts';
import { crashAll } from '../broker/support/endings.ts';
import { batchOf, type SimCluster } from '../broker/support/sim-cluster.ts';
import { simEnv } from '../broker/support/sim-env.ts';

afterEach(crashAll);

const { signal } = new AbortController();

function dependenciesOf(cluster: SimCluster): TakeDependencies {
  const env = simEnv(cluster.time, 1, []);
  return {
    broker: cluster.broker('n1'),
    env,
    turns: new ReadScheduler(env),
    onRead: () => undefined,
    latencies: new TakeLatencies(),
  };
}

async function isolate(cluster: SimCluster, node: string): Promise<void> {
  for (const other of THREE) cluster.cut.add(`${node}>${other}`).add(`${other}>${node}`);
  await cluster.time.advance(3_000);
}

/** Delays the take calls of one partition, or of all. */
function delayTakes({ broker, env }: TakeDependencies, delayMs: number, partition?: number): void {
  const takeAtOnce = broker.take.bind(broker);
  vi.spyOn(broker, 'take').mockImplementation(async (request) => {
    if (partition === undefined || request.partition === partition) await sleep(env.timers, delayMs);
    return await takeAtOnce(request);
  });
}

/** A queue whose partitions have one replica each, and an HTTP worker at n1. */
async function unreplicatedQueue(count: number, holdMs = 600_000) {
  const cluster = await started(THREE);
  const dependencies = dependenciesOf(cluster);
  const names = { topic: 'mails', queue: 'send' };
  const take = async (fields: object) => {
    const body = Buffer.from(JSON.stringify({ worker: 'w', waitMs: 2_000, ...fields }));
    return JSON.parse(await cluster.wait(takeJobs(dependencies, names, body, signal), 60_000));
  };
  await cluster.createTopic('mails', { partitions: count, replicas: 1 });
  await cluster.wait(dependencies.broker.run('createQueue', { ...names, holdMs }));
  const { partitions } = await cluster.wait(dependencies.broker.run('describeTopic', { topic: 'mails' }));
  const startAppend = (node: string, value: string) => {
    const where = { topic: { name: 'mails' }, partition: partitions.findIndex(({ leader }) => leader === node) };
    const request = { ...where, batch: batchOf([value]), producer: undefined, redirect: false };
    return dependencies.broker.append(request);
  };
  const appendTo = (node: string, value: string) => cluster.wait(startAppend(node, value));
  return { cluster, dependencies, take, appendTo, startAppend };
}

test('a partial take gets the jobs of other partitions, and says which settlements to repeat', async () => {
  const { cluster, take, appendTo } = await unreplicatedQueue(3);
  await appendTo('n3', 'first');
  const [{ partition, offset, grant }] = (await take({})).jobs;
  const settle = [{ partition, offset, grant }];

  await isolate(cluster, 'n3');
  await appendTo('n2', 'second');
  expect(await take({ settle, partial: true })).toMatchObject({
    jobs: [{ value: 'second' }],
    unavailable: [partition],
  });
  await expect(take({ settle })).rejects.toMatchObject({ retriable: true });

  cluster.cut.clear();
  await cluster.time.advance(5_000);
  expect(await take({ settle, partial: true, max: 0 })).toMatchObject({ unavailable: [] });
  expect(await take({ partition })).toMatchObject({ jobs: [] });
});

test('many leaderless partitions delay a take by two seconds in all', async () => {
  const { cluster, take, appendTo, startAppend } = await unreplicatedQueue(18);
  await isolate(cluster, 'n3');
  await appendTo('n2', 'first');
  const { clock, timers } = dependenciesOf(cluster).env;
  const startMs = clock.monotonicMs();
  expect(await take({ max: 10 })).toMatchObject({ jobs: [{ value: 'first' }] });
  expect(clock.monotonicMs() - startMs).toBeLessThan(2_500);

  const dueMs = clock.monotonicMs() + 5_000;
  timers.after(5_000, () => void startAppend('n2', 'second'));
  expect(await take({ worker: 'idle', max: 10, waitMs: 30_000 })).toMatchObject({ jobs: [{ value: 'second' }] });
  expect(clock.monotonicMs() - dueMs).toBeLessThan(500);
});

test('leaderless partitions cost no short lease of another partition', async () => {
  const { cluster, take, appendTo } = await unreplicatedQueue(9, 1_000);
  const { clock } = dependenciesOf(cluster).env;
  const refOf = ({ partition, offset, grant }: Record<string, number>) => ({ partition, offset, grant });
  const timedTake = async (held: readonly object[]) => {
    const startMs = clock.monotonicMs();
    const response = await take({ held, max: 10, waitMs: 0, partial: true, resend: true });
    expect(clock.monotonicMs() - startMs).toBeLessThan(300);
    return response;
  };
  await appendTo('n3', 'stranded');
  const stranded = refOf((await take({})).jobs[0]);
  await isolate(cluster, 'n3');
  await appendTo('n2', 'healthy');
  const healthy = refOf((await timedTake([])).jobs[0]);
  for (let round = 0; round < 8; round++) {
    await cluster.time.advance(250);
    expect(await timedTake([healthy, stranded])).toMatchObject({ notHeld: [], unavailable: [stranded.partition] });
  }
});

test.each([1, 9])('%i slow partitions of 9 renew and settle a short lease', async (slowCount) => {
  const { cluster, dependencies, take, appendTo } = await unreplicatedQueue(9, 1_000);
  const { env } = dependencies;
  await appendTo('n3', 'slow');
  const [{ partition, offset, grant }] = (await take({})).jobs;
  const jobs = [{ partition, offset, grant }];
  delayTakes(dependencies, 150, slowCount === 9 ? undefined : partition);
  const options = { waitMs: 0, partial: true, resend: true };
  await expect(take({ ...options, held: jobs, max: 0 })).rejects.toMatchObject({ code: 'NO_LEADER' });
  await cluster.time.advance(100);
  const confirmed = { notHeld: [], unavailable: [] };
  const durations: number[] = [];
  for (let round = 0; round < 8; round++) {
    const startMs = env.clock.monotonicMs();
    expect(await take({ ...options, held: jobs })).toMatchObject(confirmed);
    durations.push(env.clock.monotonicMs() - startMs);
  }
  // One request probes the partitions that are not yet known to be slow.
  expect(durations.filter((durationMs) => durationMs > 350).length).toBeLessThanOrEqual(1);
  expect(Math.max(...durations)).toBeLessThan(600);
  expect(await take({ ...options, settle: jobs })).toMatchObject(confirmed);
});

test('an idle take of many slow partitions leaves time to renew its job', async () => {
  const { dependencies, take, appendTo, startAppend } = await unreplicatedQueue(18, 1_000);
  const { clock, timers } = dependencies.env;
  await take({ waitMs: 0 });
  delayTakes(dependencies, 60);
  const expectJobs = async (expected: readonly object[]) => {
    const startMs = clock.monotonicMs();
    const { jobs } = await take({ max: 10, partial: true, resend: true });
    expect(clock.monotonicMs() - startMs).toBeLessThan(550);
    expect(jobs).toMatchObject(expected);
    for (const { partition, offset, grant } of jobs) {
      expect(await take({ settle: [{ partition, offset, grant }], max: 0, waitMs: 0 })).toMatchObject({ notHeld: [] });
    }
  };
  await expectJobs([]);
  for (const node of THREE) {
    await appendTo(node, 'waiting');
    await expectJobs([{ value: 'waiting' }]);
    timers.after(300, () => void startAppend(node, 'late'));
    await expectJobs([{ value: 'late' }]);
  }
  // Without a long poll, only a whole scan finds the job.
  await appendTo('n3', 'scanned');
  expect(await take({ waitMs: 0, resend: true })).toMatchObject({ jobs: [{ value: 'scanned' }] });
});

test.each([
  [1_500, 30_000],
  [3_500, 600_000],
])('a partition that takes %i ms serves a lease of %i ms', async (delayMs, holdMs) => {
  const { cluster, dependencies, take, appendTo } = await unreplicatedQueue(3, holdMs);
  const { clock } = dependencies.env;
  await appendTo('n3', 'first');
  const [{ partition, offset, grant }] = (await take({})).jobs;
  const jobs = [{ partition, offset, grant }];
  const options = { waitMs: 0, partial: true, resend: true };
  delayTakes(dependencies, delayMs, partition);
  expect(await take({ ...options, held: jobs })).toMatchObject({ unavailable: [partition] });
  await cluster.time.advance(delayMs);
  for (const fields of [{ held: jobs }, { settle: jobs }]) {
    const startMs = clock.monotonicMs();
    expect(await take({ ...options, ...fields })).toMatchObject({ notHeld: [], unavailable: [] });
    expect(clock.monotonicMs() - startMs).toBeLessThan(5_000);
  }
  await appendTo('n3', 'second');
  expect(await take(options)).toMatchObject({ jobs: [{ value: 'second' }] });
});

test('a cut-off node serves its records at the level any, but fails a long poll at its tail', async () => {
  const cluster = await started(THREE);
  const read = async (query: Record<string, string>) => {
    const outlet = { isClosed: () => false, abort: () => undefined };
    const memory = cluster.broker('n1').readMemory(outlet, 0);
    const reading = readRecords(
      { ...dependenciesOf(cluster), outlet, memory },
      'mails',
      { ...query, level: 'any' },
      {
        isNdjson: false,
        signal,
      },
    );
    return JSON.parse(Buffer.from((await cluster.wait(reading)).body).toString()).records;
  };
  await cluster.createTopic('mails');
  await cluster.wait(append(cluster, 'mails', ['first']));
  expect(await read({ offset: '1', waitMs: '500' })).toEqual([]);
  await isolate(cluster, 'n1');
  expect(await read({ offset: '0', waitMs: '500' })).toMatchObject([{ value: 'first' }]);
  expect(await read({ offset: '1' })).toEqual([]);
  await expect(read({ offset: '1', waitMs: '500' })).rejects.toMatchObject({ code: 'NO_LEADER' });
});
