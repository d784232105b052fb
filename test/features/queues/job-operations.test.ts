/** Attempts, postponed jobs, and how operators list, redrive and drop jobs, on simulated nodes. */
// @module-tag slow
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { LeaderRequests } from '../../../src/broker/leaders/leader-requests.ts';
import { changeJobs } from '../../../src/features/queues/leader/jobs/job-changes.ts';
import { Queue } from '../../../src/features/queues/machine/queue.ts';
import {
  type JobList,
  type JobSettlement,
  LogError,
  type QueueInfo,
  type TakenRange,
} from '../../../src/protocol/index.ts';
import { append, failure, started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { A, acked, B, leaderOf, take, withQueue } from './workers.ts';

afterEach(crashAll);

const run = (cluster: SimCluster, name: string, fields: object = {}): Promise<object> =>
  cluster.wait(cluster.broker('n1').run(name as string, { topic: 'mails', queue: 'send', ...fields }));
const list = async (cluster: SimCluster, state: string, fields: object = {}): Promise<JobList> =>
  (await run(cluster, 'listJobs', { state, ...fields })) as JobList;
const settled = (taken: readonly TakenRange[], how: Omit<JobSettlement, 'first' | 'last' | 'grant'>): JobSettlement[] =>
  taken.map(({ first, last, grant }) => ({ first, last, grant, ...how }));
const takeNow = (cluster: SimCluster, worker: string, options: Parameters<typeof take>[2] = {}) =>
  cluster.wait(take(cluster, worker, options));

describe('an attempt', () => {
  test('is a job that a lost worker had a handler for, not one that it had taken ahead', async () => {
    const cluster = await withQueue(4, { maxDeliveries: 8 });
    await list(cluster, 'dead');
    expect((await takeNow(cluster, A, { max: 4, ahead: 3 })).taken).toMatchObject([{ first: 0, last: 3 }]);
    await cluster.time.advance(3_000);
    expect((await takeNow(cluster, B)).taken).toMatchObject([
      { first: 0, last: 0, deliveries: 2 },
      { first: 1, last: 3, deliveries: 1 },
    ]);
  });

  test('that is the last one never waits behind another job', async () => {
    const cluster = await withQueue(4, { maxDeliveries: 1 });
    expect((await takeNow(cluster, A, { max: 4, ahead: 3 })).values).toEqual(['m0']);
  });

  test('is none when the job is postponed, also across an election', async () => {
    const cluster = await withQueue(1, { maxDeliveries: 2 });
    await list(cluster, 'dead');
    for (let times = 0; times < 4; times += 1) {
      const { taken } = await takeNow(cluster, A);
      expect(taken).toMatchObject([{ deliveries: 1 }]);
      await takeNow(cluster, A, { settle: settled(taken, { how: 'return', delayMs: 60_000 }), max: 0 });
      if (times === 1) {
        const leader = await leaderOf(cluster);
        await cluster.crash(leader);
        await cluster.start(leader);
        await cluster.ready();
      }
      await cluster.time.advance(50_000);
      expect((await takeNow(cluster, A)).taken).toEqual([]);
      await cluster.time.advance(11_000);
    }
    expect((await takeNow(cluster, A)).taken).toHaveLength(1);
  });

  test('comes for a new job while more than 20,000 others are postponed', async () => {
    const cluster = await withQueue(21_000);
    await list(cluster, 'dead');
    for (let settle: JobSettlement[] = []; ;) {
      const { taken } = await takeNow(cluster, A, { settle, max: 1_000 });
      if (taken.length === 0) break;
      settle = settled(taken, { how: 'return', delayMs: 600_000 });
    }
    await cluster.wait(append(cluster, 'mails', ['new']));
    expect((await takeNow(cluster, A)).values).toEqual(['new']);
    const info = (await run(cluster, 'describeQueue')) as QueueInfo;
    expect(info.partitions).toMatchObject([{ waiting: 21_000, held: 1 }]);
  });

  test('of a job that kills its workers makes no dead letters of the others', async () => {
    const cluster = await withQueue(13, { maxDeliveries: 2 });
    await list(cluster, 'dead');
    const done: string[] = [];
    for (let life = 0; life < 40 && done.length < 12; life += 1) {
      const worker = life.toString(16).padStart(32, '0');
      let { taken, values } = await takeNow(cluster, worker, { max: 5 });
      while (values.length > 0 && !values.includes('m6')) {
        done.push(...values);
        ({ taken, values } = await takeNow(cluster, worker, { max: 5, settle: acked(taken) }));
      }
      // It ends with what it has.
      await cluster.time.advance(3_000);
    }
    expect(new Set(done).size).toBe(12);
    await cluster.time.advance(3_000);
    expect((await list(cluster, 'dead')).jobs).toMatchObject([{ offset: 6, deliveries: 2 }]);
  });
});

describe('people', () => {
  test('see each job with its state, its last error and its worker, page by page', async () => {
    const cluster = await withQueue(8, { backoffMs: [60_000] });
    await list(cluster, 'dead');
    const { taken } = await takeNow(cluster, A, { max: 3, workerName: 'host-1' });
    const [{ grant }] = taken as [TakenRange];
    const failed = { first: 0, last: 0, grant, how: 'retry', reason: 'no route' } as const;
    const bad = { first: 1, last: 1, grant, how: 'reject', reason: 'no address' } as const;
    await takeNow(cluster, A, {
      settle: [failed, bad],
      held: [{ first: 2, last: 2, grant, deliveries: 1 }],
      max: 0,
      workerName: 'host-1',
    });
    await cluster.time.advance(1_000);
    const about = { worker: 'host-1', deliveries: 1 };
    expect((await list(cluster, 'postponed')).jobs).toMatchObject([{ offset: 0, error: 'no route', ...about }]);
    expect((await list(cluster, 'dead')).jobs).toMatchObject([
      { offset: 1, error: 'no address', ...about, deadLetter: { partition: 0, offset: 0 } },
    ]);
    expect((await list(cluster, 'running')).jobs).toMatchObject([{ offset: 2, ...about }]);
    const first = await list(cluster, 'waiting', { max: 3 });
    const second = await list(cluster, 'waiting', { max: 3, after: first.next });
    expect([...first.jobs, ...second.jobs].map(({ offset }) => offset)).toEqual([3, 4, 5, 6, 7]);
    expect(second.next).toBeUndefined();
  });

  test('see the last error of a job that is postponed, or given up because fewer deliveries are permitted', async () => {
    const cluster = await withQueue(1, { backoffMs: [1_000] });
    await list(cluster, 'dead');
    const end = async (how: Omit<JobSettlement, 'first' | 'last' | 'grant'>): Promise<void> => {
      const { taken } = await takeNow(cluster, A, { waitMs: 2_000 });
      await takeNow(cluster, A, { settle: settled(taken, how), max: 0 });
    };
    await end({ how: 'retry', reason: 'no route' });
    await end({ how: 'retry', reason: 'no answer' });
    await end({ how: 'return', delayMs: 5_000 });
    expect((await list(cluster, 'postponed')).jobs).toMatchObject([{ error: 'no answer' }]);
    await run(cluster, 'setQueue', { maxDeliveries: 1 });
    await cluster.time.advance(6_000);
    await takeNow(cluster, A, { waitMs: 500 });
    await cluster.time.advance(1_000);
    expect((await list(cluster, 'dead')).jobs).toMatchObject([{ error: 'given up after 2 deliveries: no answer' }]);
  });

  test('cancel a job in any state: its worker gets to know, and no other has it', async () => {
    const cluster = await withQueue(4);
    const { taken } = await takeNow(cluster, A, { max: 1 });
    const [running] = (await list(cluster, 'running')).jobs;
    expect(await run(cluster, 'dropJobs', { job: running!.job })).toMatchObject({ records: 1 });
    expect((await takeNow(cluster, A, { held: taken, max: 0 })).notHeld).toHaveLength(1);
    expect(await run(cluster, 'dropJobs', { state: 'waiting', count: 2 })).toMatchObject({ records: 2 });
    expect((await takeNow(cluster, B)).values).toEqual(['m3']);
    const refused = cluster.broker('n1').run('dropJobs', { topic: 'mails', queue: 'send' });
    expect(await cluster.wait(failure(refused))).toMatchObject({ code: 'INVALID' });
  });

  test('count dead letters from the first queue of a cluster on', async () => {
    const cluster = await withQueue(1, { maxDeliveries: 1 });
    const { taken } = await takeNow(cluster, A);
    await takeNow(cluster, A, { settle: settled(taken, { how: 'reject' }), max: 0 });
    await cluster.time.advance(2_000);
    const { partitions } = (await run(cluster, 'describeQueue')) as QueueInfo;
    expect(partitions).toMatchObject([{ dead: 1, leaving: 0 }]);
  });

  test('cancel a running job: the worker gets to know at once, also while it waits for others', async () => {
    const cluster = await withQueue(1);
    const { taken } = await takeNow(cluster, A);
    const waiting = take(cluster, A, { held: taken, waitMs: 60_000 });
    await cluster.time.advance(100);
    expect(await run(cluster, 'dropJobs', { state: 'running' })).toMatchObject({ records: 1 });
    expect((await cluster.wait(waiting)).notHeld).toHaveLength(1);
  });

  test('drop all of them while the clock advances, and yield to other work', async () => {
    const queue = new Queue('send', 1, 0);
    let [nowMs, turns] = [0, 0];
    const parts = {
      view: () => ({ queue, tail: 5_000, nowMs: nowMs++, nameOf: () => undefined }),
      monotonicMs: () => 0,
      change: async (offsets: readonly number[]) => offsets.length,
      isLetterLost: async () => false,
      reasonIn: async () => undefined,
      nextTick: async () => {
        turns += 1;
      },
    };
    const all = { state: 'waiting', from: 0, max: 10_000 } as const;
    expect(await changeJobs(parts, all)).toEqual({ records: 5_000 });
    expect(await changeJobs(parts, { ...all, error: 'other' })).toEqual({ records: 0 });
    expect(turns).toBe(4);
  });

  test('send a job back that they see as dead, also while its dead letter is on the way', async () => {
    const cluster = await withQueue(1);
    await list(cluster, 'dead');
    const { taken } = await takeNow(cluster, A);
    const rejecting = take(cluster, A, { settle: settled(taken, { how: 'reject', reason: 'no address' }), max: 0 });
    while ((await list(cluster, 'dead')).jobs.length === 0);
    expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 1 });
    await cluster.wait(rejecting);
    expect((await takeNow(cluster, A)).taken).toMatchObject([{ first: 0, deliveries: 1 }]);
  });

  test('send back a dead letter as soon as they see it', async () => {
    const cluster = await withQueue(1);
    const { taken } = await takeNow(cluster, A);
    const broker = cluster.broker(await leaderOf(cluster));
    const redriven = broker
      .read({
        topic: { name: 'mails.dead' },
        partition: 0,
        start: { kind: 'earliest' },
        level: 'any',
        bytesMax: 1_000,
        waitMs: 10_000,
      })
      .then(() => broker.run('redriveQueue', { topic: 'mails', queue: 'send', offset: 0 }));
    await takeNow(cluster, A, { settle: settled(taken, { how: 'reject', reason: 'no address' }), max: 0 });
    expect(await cluster.wait(redriven)).toMatchObject({ records: 1 });
  });

  test('learn of the jobs that were changed before a partition without a leader', async () => {
    const cluster = await started(THREE);
    await cluster.createTopic('mails', { partitions: 2, replicas: 1 });
    await cluster.wait(append(cluster, 'mails', ['a', 'b']));
    await run(cluster, 'createQueue');
    const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'mails' }));
    await cluster.crash(partitions[1]!.leader!);
    await cluster.ready();
    const broker = cluster.broker(partitions[0]!.leader!);
    const fields = { topic: 'mails', queue: 'send', state: 'waiting' };
    const { next, ...dropped } = (await cluster.wait(broker.run('dropJobs', fields))) as { next: string };
    expect(dropped).toEqual({ records: 2, more: true });
    await expect(cluster.wait(broker.run('dropJobs', { ...fields, after: next }))).rejects.toMatchObject({
      code: 'NO_LEADER',
      outcome: 'none',
    });
  });

  test('change no more jobs than their count when the answer of a partition is lost', async () => {
    const cluster = await started(THREE);
    await cluster.createTopic('mails', { partitions: 2 });
    await run(cluster, 'createQueue');
    const lost = new LogError('CONNECTION', 'The link broke.', { outcome: 'unknown' });
    const send = vi.spyOn(LeaderRequests.prototype, 'send');
    onTestFinished(() => send.mockRestore());
    const drop = (fields: object) => {
      send.mockRejectedValueOnce(lost);
      return run(cluster, 'dropJobs', { state: 'waiting', partial: true, ...fields });
    };
    expect(await drop({})).toMatchObject({ missing: [{ partition: 0 }] });
    await expect(drop({ count: 5 })).rejects.toMatchObject({ outcome: 'unknown' });
  });

  test('send back one dead letter beside a partition without a leader', async () => {
    const cluster = await started(THREE);
    await cluster.createTopic('mails.dead');
    await cluster.createTopic('mails', { partitions: 2, replicas: 1 });
    await cluster.wait(append(cluster, 'mails', ['a']));
    await run(cluster, 'createQueue');
    const { taken } = await takeNow(cluster, A);
    await takeNow(cluster, A, { settle: settled(taken, { how: 'reject', reason: 'no address' }), max: 0 });
    await cluster.time.advance(2_000);
    const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'mails' }));
    await cluster.crash(partitions[1]!.leader!);
    await cluster.ready();
    const fields = { topic: 'mails', queue: 'send', offset: 0, partial: true };
    const redriven = cluster.broker(partitions[0]!.leader!).run('redriveQueue', fields);
    expect(await cluster.wait(redriven)).toEqual({ records: 1, more: false });
  });

  test('change settings, of which each difference is named', async () => {
    const cluster = await withQueue(2, { perKey: 3 });
    const info = await run(cluster, 'setQueue', { maxDeliveries: 3, paused: true, perKey: null });
    expect(info).toMatchObject({ maxDeliveries: 3, paused: true, holdMs: 2_000 });
    expect((await takeNow(cluster, A)).taken).toEqual([]);
    const other = { topic: 'mails', queue: 'send', maxDeliveries: 5, perKey: 3, holdMs: 2_000 };
    const { message } = await cluster.wait(failure(cluster.broker('n1').run('createQueue', other)));
    expect(message).toContain('maxDeliveries is 3, not 5; perKey is none, not 3.');
    await run(cluster, 'setQueue', { paused: false });
    await cluster.time.advance(500);
    expect((await takeNow(cluster, A)).taken).toHaveLength(1);
  });
});

test('a queue that expires ends when nobody has worked on it for so long, and not before', async () => {
  const cluster = await withQueue(1, { expiresAfterMs: 20_000 });
  const isThere = async (): Promise<boolean> =>
    (await cluster.wait(cluster.broker('n1').run('listQueues', { topic: 'mails' }))).queues.length > 0;
  for (let minute = 0; minute < 6; minute += 1) {
    await cluster.time.advance(10_000);
    await takeNow(cluster, A);
  }
  expect(await isThere()).toBe(true);
  await cluster.time.advance(15_000);
  expect(await isThere()).toBe(true);
  await cluster.time.advance(15_000);
  expect(await isThere()).toBe(false);
});
