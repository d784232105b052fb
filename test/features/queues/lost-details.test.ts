/** The limits on the attempts and the history of jobs. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { Outcomes } from '../../../src/features/queues/machine/outcomes.ts';
import { KeptAttempts } from '../../../src/features/queues/retention/kept-attempts.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { warningsOf } from '../../broker/support/warnings.ts';
import { A, take, withQueue } from './workers.ts';

afterEach(crashAll);
afterEach(() => void vi.restoreAllMocks());

const QUEUE = { topic: 'mails', queue: 'send' };
const ONE = ['n1'];

/** Takes up to `max` jobs, and settles them one by one. */
async function work(cluster: SimCluster, max: number, how: 'ack' | 'retry'): Promise<void> {
  const { taken } = await cluster.wait(take(cluster, A, { max, waitMs: 500 }));
  const failure = how === 'retry' && { reason: 'no', error: JSON.stringify({ name: 'Error', message: 'no' }) };
  const settle = taken.flatMap((range) =>
    Array.from({ length: range.last - range.first + 1 }, (_, at) => {
      return { ...range, first: range.first + at, last: range.first + at, how, ...failure };
    }),
  );
  await cluster.wait(take(cluster, A, { max: 0, settle }));
}

/** Returns the number of attempts of each exported job that has any. */
async function exportedAttempts(cluster: SimCluster): Promise<readonly number[]> {
  await cluster.time.advance(2_000);
  const { jobs } = await cluster.wait(cluster.broker('n1').run('exportJobs', { ...QUEUE, partition: 0 }));
  return jobs.flatMap(({ attempts }) => attempts?.length ?? []);
}

test('an export has the attempts of at most 256 jobs', async () => {
  const cluster = await withQueue(257, { backoffMs: [3_600_000] }, {}, ONE);
  await work(cluster, 256, 'retry');
  await work(cluster, 1, 'retry');
  expect(await exportedAttempts(cluster)).toEqual(Array(256).fill(1));
});

test('an export has at most ten attempts of a job', async () => {
  const cluster = await withQueue(1, { backoffMs: [1], maxDeliveries: 100 }, {}, ONE);
  for (let attempt = 0; attempt < 11; attempt += 1) await work(cluster, 1, 'retry');
  expect(await exportedAttempts(cluster)).toEqual([10]);
});

test('the attempts of a kept job may expire once their stream has over 2,000 records', async () => {
  const owners = vi.spyOn(KeptAttempts.prototype, 'areIn');
  const cluster = await withQueue(1, { backoffMs: [3_600_000] }, {}, ONE);
  await work(cluster, 1, 'retry');
  await cluster.time.advance(15_000);
  const { id } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'mails' }));
  const stream = `${id}/send/0/0`;
  const role = async (): Promise<unknown> =>
    (await cluster.wait((owners.mock.contexts[0] as KeptAttempts).rolesOf('.attempts', [stream]))).get(stream);
  expect(await role()).toBe('needed');
  const offsets = Array.from({ length: 2_001 }, (_, offset) => offset);
  vi.spyOn(Reads.prototype, 'offsetsOf').mockImplementation(async (_, after) => offsets.slice(after + 1));
  expect(await role()).toBe('leftover');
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
