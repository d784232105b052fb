/** A node warns when a limit or a fault takes the attempts or the history of jobs. */
// @module-tag slow
import { randomBytes } from 'node:crypto';
import { afterEach, expect, test, vi } from 'vitest';
import { Outcomes } from '../../../src/features/queues/machine/outcomes.ts';
import { KeptAttempts } from '../../../src/features/queues/retention/kept-attempts.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { append, started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { warningsOf } from '../../broker/support/warnings.ts';
import { A, leaderOf, take, withQueue } from './workers.ts';

afterEach(crashAll);
afterEach(() => void vi.restoreAllMocks());

const QUEUE = { topic: 'mails', queue: 'send' };
const ONE = ['n1'];

/** Takes up to `max` jobs, and settles them one by one. */
async function work(cluster: SimCluster, max: number, how: 'ack' | 'retry', on = 'n1', message = 'no'): Promise<void> {
  const { taken } = await cluster.wait(take(cluster, A, { on, max, waitMs: 500 }));
  const failure = how === 'retry' && { reason: 'no', error: JSON.stringify({ name: 'Error', message }) };
  const settle = taken.flatMap((range) =>
    Array.from({ length: range.last - range.first + 1 }, (_, at) => {
      return { ...range, first: range.first + at, last: range.first + at, how, ...failure };
    }),
  );
  await cluster.wait(take(cluster, A, { on, max: 0, settle }));
}

async function exportJobs(cluster: SimCluster): Promise<void> {
  await cluster.time.advance(2_000);
  await cluster.wait(cluster.broker('n1').run('exportJobs', { ...QUEUE, partition: 0 }));
}

test('an export warns of more failed jobs than it has attempts for, but not of running jobs', async () => {
  const cluster = await withQueue(600, { backoffMs: [3_600_000], holdMs: 60_000 }, {}, ONE);
  await work(cluster, 256, 'retry');
  await cluster.wait(take(cluster, 'b'.repeat(32), { max: 300 }));
  await exportJobs(cluster);
  expect(warningsOf(cluster)).toEqual([]);
  await work(cluster, 1, 'retry');
  await exportJobs(cluster);
  expect(warningsOf(cluster, 'only some failed attempts')).toEqual([QUEUE]);
});

test('an export warns of a job with more than ten attempts', async () => {
  const cluster = await withQueue(1, { backoffMs: [1], maxDeliveries: 100 }, {}, ONE);
  for (let attempt = 0; attempt < 10; attempt += 1) await work(cluster, 1, 'retry');
  await exportJobs(cluster);
  expect(warningsOf(cluster)).toEqual([]);
  await work(cluster, 1, 'retry');
  await exportJobs(cluster);
  expect(warningsOf(cluster, 'only some failed attempts')).toEqual([QUEUE]);
});

test('an attempt that exists only in memory is reported after five seconds', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('mails', { replicas: 1 });
  await cluster.wait(append(cluster, 'mails', ['a', 'b']));
  await cluster.wait(cluster.broker('n1').run('createQueue', { ...QUEUE, backoffMs: [3_600_000] }));
  await work(cluster, 1, 'retry');
  await cluster.time.advance(10_000);
  expect(warningsOf(cluster)).toEqual([]);
  const on = await leaderOf(cluster);
  for (const id of THREE) if (id !== on) cluster.kill(id);
  await cluster.time.advance(5_000);
  await work(cluster, 1, 'retry', on);
  await cluster.time.advance(6_000);
  expect(warningsOf(cluster, 'not stored yet')).toMatchObject([QUEUE]);
});

test('attempts that approach their size limit are reported', async () => {
  const attemptsRetention = { maxAgeMs: 86_400_000, maxBytes: 128 * 1024 };
  const cluster = await withQueue(40, { backoffMs: [3_600_000] }, { attemptsRetention }, ONE);
  const fail = async (count: number): Promise<void> => {
    for (let job = 0; job < count; job += 1) await work(cluster, 1, 'retry', 'n1', randomBytes(4_000).toString('hex'));
    await cluster.time.advance(2_000);
  };
  await fail(2);
  expect(warningsOf(cluster)).toEqual([]);
  await fail(38);
  expect(warningsOf(cluster, 'size limit')).toEqual([{ topic: '.attempts' }]);
});

test('attempts that expire because their stream is too long are reported', async () => {
  const owners = vi.spyOn(KeptAttempts.prototype, 'areIn');
  const cluster = await withQueue(1, { backoffMs: [3_600_000] }, {}, ONE);
  await work(cluster, 1, 'retry');
  await cluster.time.advance(15_000);
  const { id } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'mails' }));
  const stream = `${id}/send/0/0`;
  const role = async (): Promise<unknown> =>
    (await cluster.wait((owners.mock.contexts[0] as KeptAttempts).rolesOf('.attempts', [stream]))).get(stream);
  expect([await role(), warningsOf(cluster)]).toEqual(['needed', []]);
  const offsets = Array.from({ length: 2_001 }, (_, offset) => offset);
  vi.spyOn(Reads.prototype, 'offsetsOf').mockImplementation(async (_, after) => offsets.slice(after + 1));
  expect([await role(), warningsOf(cluster, 'over 2,000 times')]).toMatchObject(['leftover', [QUEUE]]);
});

test('the early deletion of history is reported', async () => {
  const cluster = await withQueue(30, { history: true }, { historyStreamsMax: 20 }, ONE);
  await work(cluster, 20, 'ack');
  await cluster.time.advance(5_000);
  expect(warningsOf(cluster)).toEqual([]);
  await work(cluster, 10, 'ack');
  await cluster.time.advance(5_000);
  expect(warningsOf(cluster, 'deleted early')).toEqual([{ topic: 'mails' }]);
});

test('a queue reports that its unwritten history is at its limit', async () => {
  const cluster = await withQueue(1, {}, {}, ONE);
  await work(cluster, 1, 'ack');
  await cluster.time.advance(2_000);
  expect(warningsOf(cluster)).toEqual([]);
  vi.spyOn(Outcomes.prototype, 'isFull', 'get').mockReturnValue(true);
  await cluster.time.advance(2_000);
  expect(warningsOf(cluster, 'dropped jobs get none')).toEqual([{ ...QUEUE, partition: 0 }]);
});
