/** Consumer groups through the operations of the broker, on simulated nodes. */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { TICK_MS } from '../../../src/broker/nodes/running-time.ts';
import type { Assignment } from '../../../src/protocol/index.ts';
import { append, failure, leaderOf, started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { batchOf, type SimCluster } from '../../broker/support/sim-cluster.ts';

afterEach(crashAll);

const SESSION_MS = 3_000;

/** A consumer that keeps asking, releases what it is to release, and dies when told. */
class Consumer {
  readonly id: string;
  readonly #cluster: SimCluster;
  readonly #fields: object;
  on: string;
  seen = 0;
  assignment: Assignment | undefined;
  error: unknown;
  isAlive = true;
  /** Partitions whose work is not done: they are not released. */
  readonly busy = new Set<number>();

  constructor(
    cluster: SimCluster,
    id: string,
    {
      on = 'n1',
      ...fields
    }: { on?: string; instance?: string; startedAtMs?: number; startedAgoMs?: number; revokeMs?: number } = {},
  ) {
    this.#cluster = cluster;
    this.id = id;
    this.on = on;
    this.#fields = fields;
    void this.#run();
  }

  get partitions(): number[] {
    return (this.assignment?.partitions ?? []).map(({ partition }) => partition);
  }

  grantOf(partition: number): number {
    return this.assignment!.partitions.find((row) => row.partition === partition)!.grant;
  }

  save(partition: number, next: number): Promise<object> {
    const positions = [{ topic: 'orders', partition, next, grant: this.grantOf(partition) }];
    return this.#cluster.broker(this.on).run('savePositions', { group: 'billing', consumer: this.id, positions });
  }

  async #run(): Promise<void> {
    while (this.isAlive) {
      const leaving = (this.assignment?.partitions ?? []).filter(
        (row) => row.isLeaving && !this.busy.has(row.partition),
      );
      try {
        this.assignment = await this.#cluster.broker(this.on).run('syncConsumer', {
          group: 'billing',
          consumer: this.id,
          topics: ['orders'],
          sessionMs: SESSION_MS,
          waitMs: leaving.length === 0 && this.busy.size === 0 ? 1_000 : 50,
          seen: this.seen,
          released: leaving.map(({ topic, partition, grant }) => ({ topic, partition, grant })),
          ...this.#fields,
        });
        this.seen = this.assignment.seen;
      } catch (error) {
        this.error = error;
        if ((error as { code?: string }).code === 'CONSUMER_FENCED') return;
        await new Promise<void>((resolve) => this.#cluster.time.add(50, undefined, resolve));
      }
    }
  }
}

const all = (consumers: readonly Consumer[]): number[] =>
  consumers.flatMap(({ partitions }) => partitions).sort((a, b) => a - b);
const isDivided = (consumers: readonly Consumer[], partitions: number): boolean =>
  all(consumers).join() === Array.from({ length: partitions }, (_, at) => at).join() &&
  consumers.every(({ assignment }) => assignment?.partitions.every(({ isLeaving }) => !isLeaving));

async function withTopic(partitions = 6): Promise<SimCluster> {
  const cluster = await started(THREE);
  await cluster.createTopic('orders', { partitions });
  return cluster;
}

describe('a consumer group', () => {
  test('divides partitions, and moves only those that have to', { tags: 'slow' }, async () => {
    const cluster = await withTopic();
    const first = new Consumer(cluster, 'c1');
    await cluster.until(() => isDivided([first], 6), 'one has all');
    const grants = new Map(first.assignment!.partitions.map(({ partition, grant }) => [partition, grant]));
    const second = new Consumer(cluster, 'c2', { on: 'n2' });
    await cluster.until(() => isDivided([first, second], 6) && second.partitions.length === 3, 'both have half');
    for (const { partition, grant } of first.assignment!.partitions) expect(grant).toBe(grants.get(partition));
    second.isAlive = false;
    await cluster.until(() => isDivided([first], 6), 'the first has those of the dead one', SESSION_MS + 2_000);
  });

  test('gives a partition away only after its owner released it', { tags: 'slow' }, async () => {
    const cluster = await withTopic(2);
    const first = new Consumer(cluster, 'c1', { revokeMs: 5_000 });
    await cluster.until(() => isDivided([first], 2), 'one has all');
    first.busy.add(0).add(1);
    const second = new Consumer(cluster, 'c2');
    await cluster.until(() => first.assignment!.partitions.some(({ isLeaving }) => isLeaving), 'it is to release one');
    await cluster.time.advance(3_000);
    expect(second.partitions).toEqual([]);
    const moving = first.assignment!.partitions.find(({ isLeaving }) => isLeaving)!.partition;
    await cluster.wait(first.save(moving, 17));
    first.busy.clear();
    await cluster.until(() => isDivided([first, second], 2), 'both have one');
    expect(second.assignment!.partitions).toMatchObject([{ partition: moving, position: { next: 17 } }]);
  });

  test('takes partitions from a consumer that does not release them in its time', { tags: 'slow' }, async () => {
    const cluster = await withTopic(2);
    const first = new Consumer(cluster, 'c1', { revokeMs: 2_000 });
    await cluster.until(() => isDivided([first], 2), 'one has all');
    first.busy.add(0).add(1);
    const second = new Consumer(cluster, 'c2');
    await cluster.until(() => second.partitions.length === 1, 'the second has one', 4_000);
    await cluster.until(() => first.partitions.length === 1, 'the first knows that it lost one', 100);
  });

  test('fences a consumer that was silent for too long', { tags: 'slow' }, async () => {
    const cluster = await withTopic(2);
    const sleeper = new Consumer(cluster, 'c1');
    await cluster.until(() => isDivided([sleeper], 2), 'one has all');
    await cluster.wait(sleeper.save(0, 5));
    sleeper.isAlive = false;
    await cluster.time.advance(SESSION_MS + 1_500);
    const second = new Consumer(cluster, 'c2');
    await cluster.until(() => isDivided([second], 2), 'the second has all');
    expect(await cluster.wait(failure(sleeper.save(0, 9)))).toMatchObject({
      code: 'CONSUMER_FENCED',
      outcome: 'none',
      details: { topic: 'orders', partition: 0, owner: 'c2' },
    });
    expect(second.assignment!.partitions[0]).toMatchObject({ partition: 0, position: { next: 5 } });
  });

  test('continues when the nodes that coordinate it die', { tags: 'slow' }, async () => {
    const cluster = await withTopic();
    const consumers = ['c1', 'c2'].map((id) => new Consumer(cluster, id, { on: 'n1' }));
    await cluster.until(() => isDivided(consumers, 6), 'both have half');
    const before = consumers.map(({ assignment }) => assignment!.partitions);
    await cluster.wait(consumers[0]!.save(consumers[0]!.partitions[0]!, 3));
    for (const node of ['n2', 'n3']) {
      await cluster.crash(node);
      await cluster.time.advance(SESSION_MS * 2);
      await cluster.start(node);
      await cluster.ready();
    }
    await cluster.until(() => isDivided(consumers, 6), 'both have half');
    const grants = (rows: readonly { grant: number }[]) => rows.map(({ grant }) => grant);
    expect(consumers.map(({ assignment }) => grants(assignment!.partitions))).toEqual(before.map(grants));
  });

  test('lets a new process take the place of a static consumer at once', { tags: 'slow' }, async () => {
    const cluster = await withTopic();
    const old = new Consumer(cluster, 'c1', { instance: 'worker-1' });
    const other = new Consumer(cluster, 'c2', { instance: 'worker-2' });
    await cluster.until(() => isDivided([old, other], 6), 'both have half');
    const mine = old.partitions;
    const seen = other.seen;
    const next = new Consumer(cluster, 'c3', { instance: 'worker-1' });
    await cluster.until(() => next.partitions.join() === mine.join(), 'it has the same partitions', 500);
    await cluster.until(() => old.error !== undefined, 'the old one is fenced');
    expect(old.error).toMatchObject({ code: 'CONSUMER_FENCED', details: { owner: 'c3' } });
    expect(other.seen).toBe(seen);
  });

  test('takes a process that joins for the newest of its instance, whatever the clocks say', {
    tags: 'slow',
  }, async () => {
    const cluster = await withTopic();
    const [ahead, returning] = [{ startedAtMs: 4e12 }, { startedAtMs: 1e12 }];
    const old = new Consumer(cluster, 'c1', { instance: 'worker-1', ...ahead });
    await cluster.until(() => isDivided([old], 6), 'it has all');
    const next = new Consumer(cluster, 'c2', { instance: 'worker-1' });
    await cluster.until(() => isDivided([next], 6), 'the new one has all');
    const back = new Consumer(cluster, 'c1', { instance: 'worker-1', ...returning });
    await cluster.until(() => back.error !== undefined, 'the old one is refused');
    expect(back.error).toMatchObject({ code: 'CONSUMER_FENCED', details: { owner: 'c2' } });
  });

  test('lets a process join whose first request was lost, unless a later one has joined', {
    tags: 'slow',
  }, async () => {
    const cluster = await withTopic();
    const old = new Consumer(cluster, 'c1', { instance: 'worker-1' });
    await cluster.until(() => isDivided([old], 6), 'it has all');
    await cluster.time.advance(5_000);
    const behind = { instance: 'worker-1', startedAtMs: 1e12 };
    const next = new Consumer(cluster, 'c2', { ...behind, startedAgoMs: 2_000 });
    await cluster.until(() => isDivided([next], 6), 'the new one has all');
    const older = new Consumer(cluster, 'c3', { ...behind, startedAgoMs: 60_000 });
    await cluster.until(() => older.error !== undefined, 'the older one is refused');
    expect(older.error).toMatchObject({ code: 'CONSUMER_FENCED', details: { owner: 'c2' } });
  });

  test('gets partitions that are added, and forgets a topic that is deleted and made again', {
    tags: 'slow',
  }, async () => {
    const cluster = await withTopic(2);
    const consumer = new Consumer(cluster, 'c1');
    await cluster.until(() => isDivided([consumer], 2), 'it has all');
    await cluster.wait(cluster.broker('n2').run('setPartitions', { topic: 'orders', partitions: 5, anyOrder: true }));
    await cluster.until(() => isDivided([consumer], 5), 'it has the new ones too');
    // They are read from their beginning, wherever the consumer would start otherwise.
    const starts = consumer.assignment!.partitions.map(({ position }) => position?.next);
    expect(starts).toEqual([undefined, undefined, 0, 0, 0]);
    await cluster.wait(consumer.save(0, 7));
    await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 'orders' }));
    await cluster.createTopic('orders', { partitions: 1 });
    await cluster.until(() => consumer.partitions.join() === '0', 'it has the partition of the new topic');
    expect(consumer.assignment!.partitions).toMatchObject([{ partition: 0 }]);
    expect(consumer.assignment!.partitions[0]!.position).toBeUndefined();
  });

  test('an added partition waits for records that a new leader has not applied yet', { tags: 'slow' }, async () => {
    const cluster = await withTopic(1);
    const old = (await leaderOf(cluster, 'orders'))!;
    const others = THREE.filter((id) => id !== old);
    const broker = cluster.broker(others[0]!);
    const consumer = new Consumer(cluster, 'c1', { on: others[0]! });
    await cluster.until(() => isDivided([consumer], 1), 'it has the partition');
    await cluster.wait(append(cluster, 'orders', ['first']));
    await cluster.wait(consumer.save(0, 1));
    await cluster.wait(broker.run('setPartitions', { topic: 'orders', partitions: 2 }));
    await cluster.time.advance(500);

    // The followers store the second record, but never hear that it is committed.
    const sent = vi.spyOn(cluster.network.node(old)!, 'send');
    const cutOff = (): void => {
      for (const id of others) cluster.cut.add(`${old}>${id}`).add(`${id}>${old}`);
    };
    await cluster.wait(append(cluster, 'orders', ['second'], { on: old }).then(cutOff));
    const [, , groupId] = sent.mock.calls.find(([, , , chunks]) => Buffer.concat(chunks).includes('second'))!;
    // The next leader is elected, but cannot replicate its first entry.
    const stalls = others.map((id) => {
      const peers = cluster.network.node(id)!;
      const send = peers.send.bind(peers);
      return vi.spyOn(peers, 'send').mockImplementation((to, lane, group, chunks) => {
        return (group === groupId && lane === 'bulk') || send(to, lane, group, chunks);
      });
    });
    await cluster.time.advance(2_000);
    const third = { topic: { name: 'orders' }, partition: 1, batch: batchOf(['third']), redirect: false };
    await cluster.wait(broker.append({ ...third, producer: undefined }));
    await cluster.time.advance(5_000);
    expect(consumer.partitions).toEqual([0]);

    for (const stall of stalls) stall.mockRestore();
    await cluster.wait(consumer.save(0, 2));
    await cluster.until(() => isDivided([consumer], 2), 'it has the added partition');
  });

  test("an added partition does not wait for the coordinator's own replica", { tags: 'slow' }, async () => {
    const cluster = await withTopic(1);
    const broker = cluster.broker('n1');
    const sends = THREE.map((id) => vi.spyOn(cluster.network.node(id)!, 'send'));
    const consumer = new Consumer(cluster, 'c1');
    await cluster.until(() => isDivided([consumer], 1), 'it has the partition');
    // The coordinator is the node that replicates the group's entries.
    const coordinator = THREE.find((_, at) =>
      sends[at]!.mock.calls.some(([, , , chunks]) => Buffer.concat(chunks).includes('billing')),
    );
    expect(coordinator).toBeDefined();
    for (const send of sends) send.mockRestore();
    const on = THREE.find((id) => id !== coordinator)!;
    await cluster.wait(broker.run('transferLeader', { topic: 'orders', partition: 0, to: on }));
    await cluster.wait(broker.run('setPartitions', { topic: 'orders', partitions: 2 }));
    await cluster.wait(append(cluster, 'orders', ['first'], { on }));
    await cluster.time.advance(500);

    // The coordinator's replica of the first partition never gets the second record.
    const peers = cluster.network.node(on)!;
    const send = peers.send.bind(peers);
    vi.spyOn(peers, 'send').mockImplementation((to, lane, group, chunks) => {
      return (to === coordinator && Buffer.concat(chunks).includes('second')) || send(to, lane, group, chunks);
    });
    await cluster.wait(append(cluster, 'orders', ['second'], { on }));
    await cluster.wait(consumer.save(0, 2));
    const third = { topic: { name: 'orders' }, partition: 1, batch: batchOf(['third']), redirect: false };
    await cluster.wait(broker.append({ ...third, producer: undefined }));
    await cluster.time.advance(5_000);
    expect(consumer.partitions).toEqual([0, 1]);
  });
});

describe('a coordinator without a majority', () => {
  test('refuses saves with their outcome, and takes them again afterward', { tags: 'slow' }, async () => {
    const cluster = await withTopic(1);
    const broker = cluster.broker('n1');
    const save = (next: number) =>
      broker.run('savePositions', { group: 'report', positions: [{ topic: 'orders', partition: 0, next }] });
    await cluster.wait(save(1));
    for (const peer of ['n2', 'n3']) for (const way of [`n1>${peer}`, `${peer}>n1`]) cluster.cut.add(way);
    const failures = await cluster.wait(Promise.all([2, 3].map((next) => failure(save(next)))));
    for (const error of failures) expect(error).toMatchObject({ retriable: true, details: {} });
    const describing = failure(broker.run('describeGroup', { group: 'report' }));
    expect(await cluster.wait(describing)).toMatchObject({ retriable: true, outcome: 'none' });
    expect(broker.readiness().find(({ name }) => name === 'leaders')).toMatchObject({ isCounted: false });
    cluster.cut.clear();
    await cluster.wait(save(4));
    const { partitions } = await cluster.wait(cluster.broker('n3').run('describeGroup', { group: 'report' }));
    expect(partitions).toMatchObject([{ next: 4 }]);
  });
});

describe('saved positions', () => {
  test('belong to a name, and change only if they are still what was read', async () => {
    const cluster = await withTopic(2);
    const broker = cluster.broker('n3');
    const save = (next: number, ifWas?: number | null) =>
      broker.run('savePositions', { group: 'report', positions: [{ topic: 'orders', partition: 1, next, ifWas }] });
    await cluster.wait(save(10, null));
    await cluster.wait(save(20, 10));
    // The same request again, after its answer was lost.
    await cluster.wait(save(20, 10));
    expect(await cluster.wait(failure(save(30, 10)))).toMatchObject({
      code: 'POSITION_MOVED',
      details: { offset: 20 },
    });
    await cluster.wait(save(4));
    expect(await cluster.wait(broker.run('describeGroup', { group: 'report' }))).toMatchObject({
      kind: 'group',
      consumers: [],
      partitions: [{ topic: 'orders', partition: 1, next: 4, lag: 0 }],
    });
    expect(await cluster.wait(broker.run('listGroups', {}))).toMatchObject({
      groups: [{ group: 'report', positions: 1 }],
    });
    await cluster.wait(broker.run('deleteGroup', { group: 'report' }));
    expect(await cluster.wait(failure(broker.run('describeGroup', { group: 'report' })))).toMatchObject({
      code: 'GROUP_NOT_FOUND',
    });
  });

  test('cannot be moved from outside while a consumer reads the partition', { tags: 'slow' }, async () => {
    const cluster = await withTopic(1);
    const consumer = new Consumer(cluster, 'c1');
    await cluster.until(() => isDivided([consumer], 1), 'it has all');
    const positions = [{ topic: 'orders', partition: 0, next: 0 }];
    const saved = cluster.broker('n1').run('savePositions', { group: 'billing', positions });
    expect(await cluster.wait(failure(saved))).toMatchObject({ code: 'GROUP_IN_USE' });
    const removed = cluster.broker('n1').run('deleteGroup', { group: 'billing' });
    expect(await cluster.wait(failure(removed))).toMatchObject({ code: 'GROUP_IN_USE' });
  });
});

describe('a lock', () => {
  test('has one owner at a time, in the order of the line, with growing tokens', { tags: 'slow' }, async () => {
    const cluster = await started(THREE);
    const acquire = (owner: string, waitMs = 0) =>
      cluster.broker('n1').run('acquireLock', { lock: 'nightly', owner, waitMs, sessionMs: SESSION_MS });
    const first = await cluster.wait(acquire('a'));
    expect(first).toMatchObject({ ahead: 0, token: expect.any(Number) });
    expect(await cluster.wait(acquire('b'))).toMatchObject({ ahead: 1, token: undefined });
    const waiting = acquire('b', 1_000);
    await cluster.wait(cluster.broker('n2').run('releaseLock', { lock: 'nightly', owner: 'a' }));
    const second = await cluster.wait(waiting);
    expect(second.token).toBeGreaterThan(first.token!);
    // The owner is silent.
    await cluster.time.advance(SESSION_MS + 500);
    const third = await cluster.wait(acquire('c'));
    expect(third.token).toBeGreaterThan(second.token!);
    await cluster.wait(cluster.broker('n2').run('releaseLock', { lock: 'nightly', owner: 'c' }));
    expect(await cluster.wait(cluster.broker('n1').run('listGroups', {}))).toEqual({ groups: [] });
  });

  test('is kept by a request that waits for its loss', async () => {
    const cluster = await started(THREE);
    const broker = cluster.broker('n1');
    const fields = { lock: 'nightly', owner: 'a', sessionMs: SESSION_MS };
    const { token } = (await cluster.wait(broker.run('acquireLock', fields))) as { token: number };
    const beganMs = cluster.time.nowMs;
    expect(await cluster.wait(broker.run('acquireLock', { ...fields, token, waitMs: 500 }))).toMatchObject({ token });
    // Waits end in the last tick of their time.
    expect(cluster.time.nowMs - beganMs).toBeGreaterThanOrEqual(500 - TICK_MS);
    const kept = failure(broker.run('acquireLock', { ...fields, token, waitMs: SESSION_MS }));
    await cluster.wait(cluster.broker('n2').run('releaseLock', { lock: 'nightly', owner: 'a' }));
    expect(await cluster.wait(kept)).toMatchObject({ code: 'CONSUMER_FENCED' });
  });

  test('is no consumer group, and the reverse', async () => {
    const cluster = await withTopic(1);
    const broker = cluster.broker('n1');
    await cluster.wait(broker.run('acquireLock', { lock: 'one', owner: 'a' }));
    const joined = broker.run('syncConsumer', { group: 'one', consumer: 'c', topics: ['orders'] });
    expect(await cluster.wait(failure(joined))).toMatchObject({ code: 'WRONG_KIND' });
    const saved = broker.run('savePositions', {
      group: 'one',
      positions: [{ topic: 'orders', partition: 0, next: 0 }],
    });
    expect(await cluster.wait(failure(saved))).toMatchObject({ code: 'WRONG_KIND' });
    await cluster.wait(
      broker.run('savePositions', { group: 'two', positions: [{ topic: 'orders', partition: 0, next: 0 }] }),
    );
    expect(await cluster.wait(failure(broker.run('acquireLock', { lock: 'two', owner: 'a' })))).toMatchObject({
      code: 'WRONG_KIND',
    });
  });

  test.each(THREE)(
    'has one owner while %s stands still, whether that leads or not',
    { tags: 'slow' },
    async (still) => {
      const cluster = await started(THREE);
      const acquire = (owner: string, on: string, waitMs = 0) =>
        cluster.broker(on).run('acquireLock', { lock: 'nightly', owner, waitMs, sessionMs: SESSION_MS });
      await cluster.wait(acquire('a', 'n1'));
      cluster.pause(still, 6_000);
      await cluster.time.advance(2_000);
      // The owner trusts the answer for a session from now on. A former leader must not give it.
      const trustedMs = cluster.time.nowMs + SESSION_MS;
      const renewed = acquire('a', still);
      const on = THREE.find((id) => id !== still)!;
      let gotMs: number | undefined;
      const waiting = (async () => {
        while ((await acquire('b', on, 500)).token === undefined);
        gotMs = cluster.time.nowMs;
      })();
      const { token } = await cluster.wait(renewed);
      await cluster.wait(waiting);
      if (token !== undefined) expect(gotMs).toBeGreaterThanOrEqual(trustedMs);
    },
  );
});
