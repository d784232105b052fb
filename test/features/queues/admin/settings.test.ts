/** Concurrent changes of a queue's settings, and its expiry, on simulated nodes. */
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { RemovalClock } from '../../../../src/broker/nodes/removal-clock.ts';
import { Topics } from '../../../../src/broker/topics/topics.ts';
import { Expiry } from '../../../../src/features/queues/leader/expiry.ts';
import { PartitionLeader } from '../../../../src/features/queues/leader/partition-leader.ts';
import type { QueueSettings } from '../../../../src/protocol/index.ts';
import { THREE } from '../../../broker/support/clients.ts';
import { crashAll } from '../../../broker/support/endings.ts';
import type { SimCluster } from '../../../broker/support/sim-cluster.ts';
import { A, leaderOf, take, withQueue } from '../workers.ts';

afterEach(crashAll);

const call = (cluster: SimCluster, on: string, name: string, fields: object = {}): Promise<object> =>
  cluster.broker(on).run(name, { topic: 'mails', queue: 'send', ...fields });
const set = (cluster: SimCluster, fields: object, on = 'n1'): Promise<object> =>
  cluster.wait(call(cluster, on, 'setQueue', fields));
const queuesOf = async (cluster: SimCluster, on = 'n1'): Promise<readonly QueueSettings[]> =>
  (await cluster.wait(cluster.broker(on).run('listQueues', { topic: 'mails' }))).queues;

describe('concurrent calls', () => {
  test.each([3, 2])('of setQueue all take effect, with %i nodes up', async (count) => {
    const cluster = await withQueue(0);
    if (count === 2) await cluster.crash('n3');
    await cluster.ready();
    const changes = [{ paused: true }, { ratePerSecond: 7 }, { maxDeliveries: 3 }, { expiresAfterMs: 900_000 }];
    await cluster.wait(Promise.all(changes.map((change, at) => call(cluster, THREE[at % count]!, 'setQueue', change))));
    await cluster.time.advance(500);
    expect(await queuesOf(cluster)).toMatchObject([Object.assign({}, ...changes)]);
  });

  test('of createQueue with different settings have one winner', async () => {
    const cluster = await withQueue(0);
    const calls = THREE.map((on, at) => call(cluster, on, 'createQueue', { queue: 'other', maxDeliveries: at + 1 }));
    const results = await cluster.wait(Promise.allSettled(calls));
    const codes = results.map((result) => (result.status === 'rejected' ? result.reason.code : 'created'));
    expect(codes.toSorted()).toEqual(['QUEUE_EXISTS', 'QUEUE_EXISTS', 'created']);
    expect((await queuesOf(cluster))[1]).toMatchObject({ maxDeliveries: codes.indexOf('created') + 1 });
  });

  test('of deleteQueue and setQueue do not bring the queue back', async () => {
    const cluster = await withQueue(0);
    const calls = [call(cluster, 'n1', 'deleteQueue'), call(cluster, 'n1', 'setQueue', { paused: true })];
    expect(await cluster.wait(Promise.allSettled(calls))).toMatchObject([
      { status: 'fulfilled' },
      { reason: { code: 'QUEUE_NOT_FOUND' } },
    ]);
    expect(await queuesOf(cluster)).toEqual([]);
  });
});

describe('the period of expiry', () => {
  async function expectExpiryAfter(cluster: SimCluster, periodMs: number, on = 'n1'): Promise<void> {
    await cluster.time.advance(periodMs - 1_000);
    expect(await queuesOf(cluster, on)).toHaveLength(1);
    await cluster.time.advance(periodMs / 2);
    expect(await queuesOf(cluster, on)).toEqual([]);
  }

  test.each([
    ['set again', 3, null],
    ['shortened', 3, 3_600_000],
    ['set again', 2, null],
    ['shortened', 2, 3_600_000],
  ])('starts when it is %s, with %i nodes up', { tags: 'slow' }, async (_, count, before) => {
    const cluster = await withQueue(0, { expiresAfterMs: 3_600_000 });
    if (count === 2) await cluster.crash('n3');
    await cluster.ready();
    await cluster.time.advance(1_000);
    await set(cluster, { expiresAfterMs: before });
    await cluster.time.advance(15_000);
    expect(await set(cluster, { expiresAfterMs: 10_000 })).not.toHaveProperty('expirySetAtMs');
    await expectExpiryAfter(cluster, 10_000);
  });

  test('starts when it is changed, also if no leader has seen the change', { tags: 'slow' }, async () => {
    const cluster = await withQueue(0, { expiresAfterMs: 3_600_000 });
    await set(cluster, { expiresAfterMs: 3_000_000 });
    await cluster.time.advance(100_000);
    const leader = await leaderOf(cluster);
    const other = THREE.find((id) => id !== leader)!;
    // A change of the order replaces the queue's leader object, as an election does.
    await set(cluster, { expiresAfterMs: 90_000, order: 'key' }, other);
    await cluster.crash(leader);
    await expectExpiryAfter(cluster, 90_000, other);
  });

  test('starts with a worker that comes and leaves between two ticks', { tags: 'slow' }, async () => {
    const cluster = await withQueue(0, { expiresAfterMs: 10_000 });
    await cluster.time.advance(8_100);
    await cluster.wait(take(cluster, A, { isLeaving: true }));
    await expectExpiryAfter(cluster, 10_000);
  });

  test('is not shortened by a jump of the wall clock, an election or a failed note', async () => {
    const time = { wallMs: 1_000_000, monotonicMs: 0 };
    const clock = new RemovalClock({ nowMs: () => time.wallMs, monotonicMs: () => time.monotonicMs });
    time.monotonicMs = 3_600_000;
    const events: string[] = [];
    const expiry = new Expiry({
      clock,
      tail: () => 0,
      noteUse: async () => {
        if (events.push('note') === 1) throw new Error('disk full');
      },
      end: async () => events.push('end'),
    });
    const tickAfter = (ms: number, isUsed = false): Promise<void> | undefined => {
      time.monotonicMs += ms;
      return expiry.tick({ expiresAfterMs: 10_000, isUsed, usedAtMs: 1 });
    };
    expect(tickAfter(9_000)).toBeUndefined();
    await expect(tickAfter(0, true)).rejects.toThrow('disk full');
    await tickAfter(1_000);
    time.wallMs += 86_400_000;
    expect(tickAfter(9_999)).toBeUndefined();
    await tickAfter(1);
    expect(events).toEqual(['note', 'note', 'end']);
  });
});

describe('expiry spares a queue that is recreated with equal settings', { tags: 'slow' }, () => {
  const SETTINGS = { holdMs: 2_000, expiresAfterMs: 10_000 };

  function gate(): { readonly promise: Promise<void>; readonly resolve: () => void } {
    let resolve = (): void => undefined;
    const promise = new Promise<void>((open) => {
      resolve = open;
    });
    return { promise, resolve };
  }

  /** Waits until expiry is held up, recreates the queue, and lets expiry continue. */
  async function expectSpared(cluster: SimCluster, isHeldUp: () => boolean, resume: () => void): Promise<void> {
    await cluster.time.advance(9_000);
    await cluster.until(isHeldUp, 'expiry has begun');
    await cluster.wait(call(cluster, 'n1', 'deleteQueue'));
    await cluster.wait(call(cluster, 'n1', 'createQueue', SETTINGS));
    resume();
    await cluster.time.advance(1_000);
    expect(await queuesOf(cluster)).toHaveLength(1);
    await cluster.time.advance(15_000);
    expect(await queuesOf(cluster)).toEqual([]);
  }

  test('while the partitions are asked', async () => {
    const cluster = await withQueue(0, SETTINGS);
    const { promise, resolve } = gate();
    const original = PartitionLeader.prototype.describe;
    const spy = vi.spyOn(PartitionLeader.prototype, 'describe');
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementationOnce(function (this: PartitionLeader, name) {
      return original.call(this, name).finally(() => promise);
    });
    await expectSpared(cluster, () => spy.mock.calls.length > 0, resolve);
  });

  test('while the deletion is on its way to the catalog', async () => {
    const cluster = await withQueue(0, { holdMs: 2_000 });
    // The queue that expires first is a new one too.
    await set(cluster, SETTINGS);
    await cluster.wait(call(cluster, 'n1', 'deleteQueue'));
    await cluster.wait(call(cluster, 'n1', 'createQueue', SETTINGS));
    const { promise, resolve } = gate();
    const original = Topics.prototype.change;
    const spy = vi.spyOn(Topics.prototype, 'change');
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementationOnce(function (this: Topics, ...parameters) {
      return promise.then(() => original.apply(this, parameters));
    });
    await expectSpared(cluster, () => spy.mock.calls.some(([{ kind }]) => kind === 'delete-queue'), resolve);
  });
});
