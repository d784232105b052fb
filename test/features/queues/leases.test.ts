/** Leases and budgets, as the requests of workers see them on a simulated cluster. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { QUEUE_LIMITS } from '../../../src/features/queues/leader/limits.ts';
import { countOf } from '../../../src/features/queues/machine/index.ts';
import { WORKER_JOBS_MAX } from '../../../src/protocol/index.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { A, acked, B, changeLeader, leaderOf, take, withQueue } from './workers.ts';

const QUEUE = { topic: 'mails', queue: 'send' };
const PLAIN = { mayResend: false };

const setQueue = (cluster: SimCluster, change: object): Promise<unknown> =>
  cluster.wait(cluster.broker('n1').run('setQueue', { ...QUEUE, ...change }));
const describeQueue = (cluster: SimCluster) => cluster.wait(cluster.broker('n1').run('describeQueue', QUEUE));

/** What worker B gets after this time. */
async function takenAfter(cluster: SimCluster, ms: number): Promise<readonly string[]> {
  await cluster.time.advance(ms);
  return (await cluster.wait(take(cluster, B))).values;
}

describe('a late ack', () => {
  test.each([0, 2_000])('is refused %i ms after the job was rejected', async (ms) => {
    const cluster = await withQueue(2);
    const { taken } = await cluster.wait(take(cluster, A));
    await cluster.wait(take(cluster, A, { settle: [{ ...taken[0]!, last: 0, how: 'reject' }] }));
    await cluster.time.advance(ms);
    // The repeated ack of the second job still succeeds.
    for (let repeat = 0; repeat < 2; repeat += 1) {
      const { notHeld } = await cluster.wait(take(cluster, A, { settle: acked(taken) }));
      expect(notHeld).toEqual([{ first: 0, last: 0, grant: taken[0]!.grant }]);
    }
  });
});

describe('a lower holdMs', () => {
  test.each([
    ['under the same leader', async () => undefined],
    ['under a new leader', changeLeader],
    ['with new key rules', (cluster: SimCluster) => setQueue(cluster, { perKey: 2 })],
  ])('does not shorten a lease %s', async (_, disturb) => {
    const cluster = await withQueue(1, { holdMs: 10_000 });
    const { taken: held } = await cluster.wait(take(cluster, A));
    await setQueue(cluster, { holdMs: 1_000 });
    await disturb(cluster);
    await cluster.time.advance(500);
    // The worker may never get this response.
    await cluster.wait(take(cluster, A, { held }));
    expect(await takenAfter(cluster, 8_500)).toEqual([]);
    expect(await takenAfter(cluster, 2_500)).toEqual(['m0']);
  });

  test('applies under a new leader once the longer leases have run out', async () => {
    const cluster = await withQueue(1, { holdMs: 5_000 });
    await cluster.wait(take(cluster, A, { max: 0 }));
    await setQueue(cluster, { holdMs: 1_000 });
    await cluster.time.advance(6_000);
    await cluster.wait(take(cluster, A));
    await changeLeader(cluster);
    expect(await takenAfter(cluster, 2_000)).toEqual(['m0']);
  });

  test('shortens a long poll that would outlast the new lease', async () => {
    const cluster = await withQueue(0, { holdMs: 60_000 });
    await cluster.wait(take(cluster, A));
    await setQueue(cluster, { holdMs: 1_000 });
    expect(await cluster.wait(take(cluster, A, { waitMs: 10_000 }), 500)).toMatchObject({ taken: [] });
  });
});

describe('a worker that may have started a job that it does not list', () => {
  test.each([
    [1, [1]],
    [3, [1, 1, 2, 3]],
  ])('with maxDeliveries %i gets the deliveries %j, and then the job is dead', async (maxDeliveries, expected) => {
    const cluster = await withQueue(1, { maxDeliveries, holdMs: 1_000 });
    const deliveries: number[] = [];
    for (let restart = 0; restart < 20; restart += 1) {
      const { taken } = await cluster.wait(take(cluster, A, PLAIN));
      deliveries.push(...taken.map((range) => range.deliveries));
      await cluster.time.advance(500);
    }
    expect(deliveries).toEqual(expected);
    expect(await describeQueue(cluster)).toMatchObject({ partitions: [{ held: 0, dead: 1 }] });
  });

  test('keeps the job if a later request lists it', async () => {
    const cluster = await withQueue(1, { maxDeliveries: 1, holdMs: 1_000 });
    const { taken: held } = await cluster.wait(take(cluster, A, PLAIN));
    await cluster.wait(take(cluster, A, PLAIN));
    for (let renewal = 0; renewal < 8; renewal += 1) {
      await cluster.time.advance(500);
      expect(await cluster.wait(take(cluster, A, { ...PLAIN, held }))).toMatchObject({ taken: [], notHeld: [] });
    }
  });
});

describe('the budget of a worker', () => {
  test('cuts prefetching first, so that retries are delivered', async () => {
    const cluster = await withQueue(1);
    const { taken } = await cluster.wait(take(cluster, A));
    await cluster.wait(take(cluster, A, { max: 0, settle: [{ ...taken[0]!, how: 'retry', delayMs: 0 }] }));
    const { values } = await cluster.wait(take(cluster, A, { max: 2 * WORKER_JOBS_MAX, ahead: WORKER_JOBS_MAX }));
    expect(values).toEqual(['m0']);
  });

  test.each([{}, { share: 'key' }])('is shared by its concurrent requests, with the settings %j', async (settings) => {
    const cluster = await withQueue(3 * WORKER_JOBS_MAX, settings);
    const on = await leaderOf(cluster);
    const responses = await cluster.wait(Promise.all([600, 600, 600].map((max) => take(cluster, A, { on, max }))));
    expect(countOf(responses.flatMap(({ taken }) => taken))).toBe(WORKER_JOBS_MAX);
  });
});

test('a leader forgets idle workers beyond its limit, but none that has a job', async () => {
  const cluster = await withQueue(1, { holdMs: 3_600_000 });
  const on = await leaderOf(cluster);
  const { taken: held } = await cluster.wait(take(cluster, A));
  const names = Array.from({ length: QUEUE_LIMITS.workers + 50 }, (_, at) => `${at}`.padStart(32, '0'));
  while (names.length > 0) await cluster.wait(Promise.all(names.splice(0, 500).map((id) => take(cluster, id, { on }))));
  await cluster.time.advance(1_000);
  expect(await describeQueue(cluster)).toMatchObject({ workers: QUEUE_LIMITS.workers });
  expect((await cluster.wait(take(cluster, A, { held }))).notHeld).toEqual([]);
});
