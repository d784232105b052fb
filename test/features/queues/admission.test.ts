// @module-tag slow
/** The scanner that admits jobs with options, on records that any writer may have appended. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { TICK_MS } from '../../../src/broker/nodes/running-time.ts';
import { PartitionLeader } from '../../../src/features/queues/leader/partition-leader.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { Drive } from '../../../src/partition/replication/drive.ts';
import { encodeRecordBatch, optionsHeaderOf, type StoredOptions } from '../../../src/protocol/index.ts';
import { append, THREE } from '../../broker/support/clients.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { simEnv } from '../../broker/support/sim-env.ts';
import { enqueue } from './enqueued-jobs.ts';
import { A, acked, changeLeader, leaderOf, take, withQueue } from './workers.ts';

type Wanted = Partial<StoredOptions>;

const HOUR_MS = 3_600_000;
const RULES = [[{}], [{ perKey: 1_000 }]] as const;

async function setUp(settings = {}, limits = {}) {
  const ticks = vi.spyOn(PartitionLeader.prototype, 'tick');
  onTestFinished(() => void vi.restoreAllMocks());
  const queueLimits = new Map([['mails', limits]]);
  const cluster = await withQueue(0, { holdMs: 600_000, ...settings }, { queueLimits });
  const leader = async (): Promise<PartitionLeader> => {
    ticks.mockClear();
    const find = () => (ticks.mock.contexts as PartitionLeader[]).findLast(({ queues }) => queues.has('send'));
    await cluster.until(() => find() !== undefined, 'a leader of the queue');
    return find()!;
  };
  await cluster.wait((await leader()).admission.switchOn());
  return { cluster, leader };
}

function add(cluster: SimCluster, jobs: readonly Wanted[], on = 'n1'): Promise<unknown> {
  const value = Buffer.from('a');
  const records = jobs.map((job) => {
    const options = { keepNameMs: 0, replace: false, dueMs: 0, priority: 0, ...job };
    return { value, headers: [optionsHeaderOf(options, 'mails', value)] };
  });
  const batch = encodeRecordBatch(records, { nowMs: 0, crc32c });
  const request = { topic: { name: 'mails' }, partition: 0, batch, producer: undefined, redirect: false };
  return cluster.wait(cluster.broker(on).append(request));
}

/** Completes the jobs that are available. @returns their offsets, sorted. */
async function runAll(cluster: SimCluster, options: { on?: string; queue?: string } = {}): Promise<readonly number[]> {
  const offsets: number[] = [];
  for (;;) {
    const { taken } = await cluster.wait(take(cluster, A, { ...options, max: 1_000, waitMs: 1_000 }));
    if (taken.length === 0) return offsets.sort((a, b) => a - b);
    for (const { first, last } of taken) for (let offset = first; offset <= last; offset += 1) offsets.push(offset);
    await cluster.wait(take(cluster, A, { ...options, settle: acked(taken), max: 0 }));
  }
}

async function countsOf(cluster: SimCluster, queue = 'send') {
  const { partitions } = await cluster.wait(cluster.broker('n1').run('describeQueue', { topic: 'mails', queue }));
  return partitions[0]!.jobs;
}

const namedJobs = (count: number): Wanted[] => Array.from({ length: count }, (_, at) => ({ name: `n${at}` }));
const nowOf = (cluster: SimCluster): number => Math.ceil(simEnv(cluster.time, 0, []).clock.nowMs());
const rowsOf = ({ machine }: PartitionLeader) => machine.admitted.table.rowsIn(0, Infinity, Infinity);

describe.each(RULES)('a queue with the settings %o', (settings) => {
  test('leases no record before it is admitted, even to a worker that waits', async () => {
    const { cluster } = await setUp(settings);
    const polled = take(cluster, A, { waitMs: 5_000 });
    await cluster.time.advance(100);
    await add(cluster, [{ dueMs: nowOf(cluster) + HOUR_MS }, { name: 'x' }, { name: 'x' }]);
    expect((await cluster.wait(polled)).taken).toMatchObject([{ first: 1, last: 1 }]);
    expect(await countsOf(cluster)).toEqual({ waiting: 0, running: 1, postponed: 1, dead: 0 });
  });

  test('runs each name once, however early its leader is killed', async () => {
    const { cluster } = await setUp(settings);
    const ran: number[] = [];
    for (const [round, afterMs] of [0, 5, 10, 20].entries()) {
      const killed = await leaderOf(cluster);
      const on = THREE.find((id) => id !== killed)!;
      const jobs = namedJobs(1_200).map(({ name }) => ({ name: `${round}${name}`, keepNameMs: HOUR_MS }));
      await add(cluster, [...jobs, ...jobs], killed);
      await cluster.time.advance(afterMs);
      await cluster.crash(killed);
      await add(cluster, jobs.slice(0, 100), on);
      ran.push(...(await runAll(cluster, { on })));
      await cluster.start(killed);
      await cluster.ready();
    }
    expect(ran).toEqual(Array.from({ length: 4_800 }, (_, at) => 2_500 * Math.floor(at / 1_200) + (at % 1_200)));
  });

  test('drops a job that was replaced while it ran, instead of retrying it', async () => {
    const { cluster } = await setUp(settings);
    await add(cluster, [{ name: 'x' }]);
    const { taken } = await cluster.wait(take(cluster, A, { waitMs: 1_000 }));
    await add(cluster, [{ name: 'x', replace: true }]);
    await cluster.time.advance(100);
    await cluster.wait(take(cluster, A, { settle: [{ ...taken[0]!, how: 'return' }], max: 0 }));
    expect(await runAll(cluster)).toEqual([1]);
    expect(await countsOf(cluster)).toEqual({ waiting: 0, running: 0, postponed: 0, dead: 0 });
  });

  test('that is created later honors the options of finished jobs', async () => {
    const { cluster, leader } = await setUp();
    const dueMs = nowOf(cluster) + HOUR_MS;
    await add(cluster, [{ name: 'x' }, { name: 'x' }, { name: 'x', replace: true, maxDeliveries: 2 }, { dueMs }]);
    expect(await runAll(cluster)).toEqual([2]);
    await add(cluster, [{ priority: 1 }, { name: 'x' }]);
    expect(await runAll(cluster)).toEqual([4, 5]);
    expect(rowsOf(await leader())).toMatchObject([{ offset: 5, stage: 'free' }]);
    const queue = 'audit';
    await cluster.wait(cluster.broker('n1').run('createQueue', { topic: 'mails', queue, ...settings }));
    expect(await countsOf(cluster, queue)).toEqual({ waiting: 3, running: 0, postponed: 1, dead: 0 });
    const { options } = (await leader()).machine;
    expect([options.get(2), options.get(4)]).toMatchObject([{ maxDeliveries: 2 }, { priority: 1 }]);
    expect(await runAll(cluster, { queue })).toEqual([2, 4, 5]);
  });
});

test('a record without options starts in the round that appends it', async () => {
  const { cluster } = await setUp();
  await add(cluster, [{ name: 'x' }]);
  await runAll(cluster);
  const polled = take(cluster, A, { waitMs: 5_000 });
  await cluster.time.advance(2_000);
  const kinds: string[] = [];
  const { accept, run } = Drive.prototype;
  vi.spyOn(Drive.prototype, 'accept').mockImplementation(function (this: Drive, entry, waiter) {
    kinds.push(entry.header.kind);
    accept.call(this, entry, waiter);
  });
  vi.spyOn(Drive.prototype, 'run').mockImplementation(function (this: Drive) {
    if (kinds.length > 0 && kinds.at(-1) !== 'sent') kinds.push('sent');
    run.call(this);
  });
  await cluster.wait(append(cluster, 'mails', ['plain']));
  expect((await cluster.wait(polled)).values).toEqual(['plain']);
  expect(kinds).toEqual(['batch', 'control', 'sent']);
});

test('a new leader does not read a long backlog without options again', async () => {
  const { cluster, leader } = await setUp();
  for (let at = 0; at < 20; at += 1) await cluster.wait(append(cluster, 'mails', ['x'.repeat(500_000)]));
  await cluster.time.advance(TICK_MS);
  const reads = vi.spyOn(Reads.prototype, 'read');
  await changeLeader(cluster);
  await cluster.wait((await leader()).admission.reach(20));
  expect(Math.min(...reads.mock.calls.map(([offset]) => offset))).toBeGreaterThan(15);
});

test('the first job with options does not wait for a scan of the records behind a sleeping job', async () => {
  const cluster = await withQueue(100, { holdMs: 600_000 });
  const { taken } = await cluster.wait(take(cluster, A, { max: 1, waitMs: 1_000 }));
  await cluster.wait(take(cluster, A, { settle: [{ ...taken[0]!, how: 'return', delayMs: HOUR_MS }], max: 0 }));
  expect(await runAll(cluster)).toHaveLength(99);
  const reads = vi.spyOn(Reads.prototype, 'read');
  onTestFinished(() => reads.mockRestore());
  await enqueue(cluster, [['urgent', { priority: 1 }]]);
  expect(await runAll(cluster)).toEqual([100]);
  expect(Math.min(...reads.mock.calls.map(([offset]) => offset))).toBe(100);
});

test('a later queue that cannot read an old record says so, and holds back no other', async () => {
  const { cluster } = await setUp();
  await add(cluster, [{ name: 'x' }]);
  await runAll(cluster);
  const { read } = Reads.prototype;
  const reads = vi.spyOn(Reads.prototype, 'read').mockImplementation(function (this: Reads, offset, bytesMax) {
    return offset === 0 ? Promise.resolve({ kind: 'damaged' } as never) : read.call(this, offset, bytesMax);
  });
  const queue = 'audit';
  const blocked = async (name: string) => {
    const described = cluster.broker('n1').run('describeQueue', { topic: 'mails', queue: name });
    return (await cluster.wait(described)).partitions[0]!.blocked;
  };
  await cluster.wait(cluster.broker('n1').run('createQueue', { topic: 'mails', queue }));
  await add(cluster, [{ name: 'y' }]);
  expect([await runAll(cluster), await runAll(cluster, { queue })]).toEqual([[1], []]);
  expect([await blocked('send'), await blocked(queue)]).toEqual([
    undefined,
    expect.stringMatching(/0 on cannot be read/),
  ]);
  reads.mockRestore();
  expect([await runAll(cluster, { queue }), await blocked(queue)]).toEqual([[0, 1], undefined]);
});

describe('the table of names', () => {
  test('frees the names that expire on an idle partition, and those of a deleted queue', async () => {
    const { cluster, leader } = await setUp();
    await add(cluster, [{ name: 'x', keepNameMs: 200 }]);
    await runAll(cluster);
    await cluster.wait(cluster.broker('n1').run('createQueue', { topic: 'mails', queue: 'audit', from: 'latest' }));
    await add(cluster, namedJobs(5_000));
    await runAll(cluster);
    expect((await leader()).machine.admitted.taken).toBe(5_000);
    await cluster.wait(cluster.broker('n1').run('deleteQueue', { topic: 'mails', queue: 'audit' }));
    await cluster.time.advance(3_000);
    const { machine } = await leader();
    expect(machine.admitted.table.counts).toMatchObject({ taken: 0, kept: 0, free: 5_001 });
  });

  test('keeps its limit if appended headers claim that their names were checked', async () => {
    const { cluster, leader } = await setUp({}, { names: 4 });
    const jobs = namedJobs(20).map((job): Wanted => ({ ...job, isChecked: true, keepNameMs: HOUR_MS }));
    await add(cluster, jobs);
    expect([(await runAll(cluster)).length, (await leader()).machine.admitted.taken]).toEqual([20, 5]);
  });

  test('loses no appended job when it is full, and gives up the names that were freed first', async () => {
    const { cluster, leader } = await setUp({}, { names: 4 });
    await add(cluster, namedJobs(7));
    const { taken } = await cluster.wait(take(cluster, A, { waitMs: 1_000 }));
    expect([taken, (await leader()).machine.admitted.taken]).toMatchObject([[{ first: 0, last: 6 }], 5]);
    await cluster.time.advance(TICK_MS);
    expect(cluster.node(await leaderOf(cluster)).metrics.get('JOB_NAMES_MAX')).toBe(1.25);
    for (const offset of [3, 0, 1, 2, 4, 5, 6])
      await cluster.wait(take(cluster, A, { settle: acked([{ ...taken[0]!, first: offset, last: offset }]), max: 0 }));
    await cluster.time.advance(2_000);
    expect(rowsOf(await leader()).map(({ offset }) => offset)).toEqual([0, 1, 2, 4]);
  });

  test('gives up the names of completed jobs before those of dead ones', async () => {
    const { cluster, leader } = await setUp({}, { names: 3 });
    const finish = async (name: string, how: 'ack' | 'reject'): Promise<readonly number[]> => {
      await add(cluster, [{ name }]);
      const { taken } = await cluster.wait(take(cluster, A, { waitMs: 1_000 }));
      const settle = acked(taken).map((one) => ({ ...one, how }));
      await cluster.wait(take(cluster, A, { settle, max: 0 }));
      await cluster.time.advance(2_000);
      return rowsOf(await leader()).flatMap(({ offset, stage }) => (stage === 'dead' ? [] : offset));
    };
    await finish('a', 'reject');
    await finish('b', 'ack');
    await finish('c', 'ack');
    expect(await finish('d', 'reject')).toEqual([0, 2, 3]);
    expect(await finish('e', 'reject')).toEqual([0, 3, 4]);
    expect(await finish('f', 'reject')).toEqual([3, 4, 5]);
  });
});
