// @module-tag slow
/** Work queues that dispatch records by key. */
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { ReadScheduler } from '../../../src/api/index.ts';
import { RangeReader } from '../../../src/features/queues/leader/dispatch/range-reader.ts';
import { crc32cPortable, encodeRecordBatch, type JobSettlement, MARKER_HEADER } from '../../../src/protocol/index.ts';
import { takeJobs } from '../../../src/server/http/take.ts';
import { TakeLatencies } from '../../../src/server/http/take-latencies.ts';
import { withoutCatalogReports } from '../../broker/support/catalog-reports.ts';
import { THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { simEnv } from '../../broker/support/sim-env.ts';
import { A, acked, B, changeLeader, leaderOf, type Taken, take, withQueue, withSlowCommit } from './workers.ts';

afterEach(crashAll);

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Each string is a record. Its first letter is the key, or a dash for none. A word after a space is a marker. */
async function appendKeyed(cluster: SimCluster, texts: readonly string[], partition = 0): Promise<void> {
  const records = texts.map((text) => {
    const [value, marker] = text.split(' ');
    const key = text.startsWith('-') ? undefined : bytes(text[0]!);
    if (marker === undefined) return { key, value: bytes(value!) };
    return { key, value: bytes(''), headers: [{ key: MARKER_HEADER, value: bytes(marker) }] };
  });
  const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
  const sent = { topic: { name: 'mails' }, partition, batch, producer: undefined, redirect: false };
  await cluster.wait(cluster.broker('n1').append(sent));
}

/** Takes one job after the other, and settles each. */
async function workThrough(cluster: SimCluster): Promise<string[]> {
  const values: string[] = [];
  let last = await cluster.wait(take(cluster, A, { max: 1, waitMs: 500 }));
  while (last.values.length > 0) {
    values.push(...last.values);
    await cluster.wait(take(cluster, A, { settle: acked(last.taken), max: 0 }));
    last = await cluster.wait(take(cluster, A, { max: 1, waitMs: 500 }));
  }
  return values;
}

test('a retry that cannot be prefetched keeps its turn at its key', async () => {
  const cluster = await withQueue(0, { perKey: 1, maxDeliveries: 2 });
  await appendKeyed(cluster, ['a1', 'a2']);
  const { taken } = await cluster.wait(take(cluster, A));
  await cluster.wait(take(cluster, A, { max: 0, settle: [{ ...taken[0]!, how: 'retry', delayMs: 0 }] }));
  await cluster.time.advance(500);
  const ahead = await cluster.wait(take(cluster, B, { max: 4, ahead: 4 }));
  expect(ahead).toMatchObject({ values: [], needsHandler: true });
  const retry = await cluster.wait(take(cluster, A));
  expect(retry.values).toEqual(['a1']);
  await cluster.wait(take(cluster, A, { max: 0, settle: acked(retry.taken) }));
  expect((await cluster.wait(take(cluster, A))).values).toEqual(['a2']);
});

test('with an order, the next record of a key waits until the one before it is settled', async () => {
  const cluster = await withQueue(0, { order: 'key', backoffMs: [1_000] });
  await appendKeyed(cluster, ['a1', 'a2', 'b1', 'a3', 'b2']);
  const first = await cluster.wait(take(cluster, A));
  expect(first.values).toEqual(['a1', 'b1']);
  const info = await cluster.wait(cluster.broker('n1').run('describeQueue', { topic: 'mails', queue: 'send' }));
  expect(info.partitions).toMatchObject([{ held: 2, lag: 3 }]);
  expect((await cluster.wait(take(cluster, B))).values).toEqual([]);
  const [a, b] = first.taken;
  const settle = [{ ...a!, how: 'retry' } as const, { ...b!, how: 'ack' } as const];
  await cluster.wait(take(cluster, A, { settle, max: 0 }));
  // a1 waits for its second delivery, and a2 with it.
  const second = await cluster.wait(take(cluster, B, { waitMs: 500 }));
  expect(second.values).toEqual(['b2']);
  const third = await cluster.wait(take(cluster, A, { waitMs: 2_000 }));
  expect([third.values, third.taken[0]!.deliveries]).toEqual([['a1'], 2]);
  await cluster.wait(take(cluster, A, { settle: acked(third.taken), max: 0 }));
  expect((await cluster.wait(take(cluster, A, { waitMs: 500 }))).values).toEqual(['a2']);
});

test('a rejected record lets the next one of its key go', async () => {
  const cluster = await withQueue(0, { order: 'key' });
  await appendKeyed(cluster, ['a1', 'a2']);
  const first = await cluster.wait(take(cluster, A));
  await cluster.wait(take(cluster, A, { settle: [{ ...first.taken[0]!, how: 'reject', reason: 'no' }], max: 0 }));
  expect((await cluster.wait(take(cluster, A, { waitMs: 500 }))).values).toEqual(['a2']);
});

/** a1 comes again before the others of its key, and b1 does not wait for it. */
async function expectOrderOfNextLeader(cluster: SimCluster): Promise<void> {
  const leader = await leaderOf(cluster);
  const on = ['n1', 'n2', 'n3'].find((id) => id !== leader)!;
  await cluster.stop(leader);
  await cluster.time.advance(1_000);
  const others = await cluster.wait(take(cluster, B, { on, waitMs: 1_000 }));
  expect(others.values).toEqual(['b1']);
  const again = await cluster.wait(take(cluster, B, { on, held: others.taken, waitMs: 10_000 }));
  expect([again.values, again.taken[0]!.deliveries]).toEqual([['a1'], 2]);
}

test('the order outlives the leader and the worker', async () => {
  const cluster = await withQueue(0, { order: 'key', holdMs: 3_000 });
  await appendKeyed(cluster, ['a1', 'a2', 'b1', 'a3']);
  expect((await cluster.wait(take(cluster, A, { max: 1 }))).values).toEqual(['a1']);
  // The first worker is lost, and its job comes before the others of its key.
  await expectOrderOfNextLeader(cluster);
});

test('a new leader keeps the order of a key whose record waits for another delivery', async () => {
  const cluster = await withQueue(0, { order: 'key', backoffMs: [5_000] });
  await appendKeyed(cluster, ['a1', 'a2', 'b1']);
  const first = await cluster.wait(take(cluster, A, { max: 1 }));
  const retried = first.taken.map((range) => ({ ...range, how: 'retry' }) as const);
  await cluster.wait(take(cluster, A, { settle: retried, max: 0 }));
  await expectOrderOfNextLeader(cluster);
});

test('keys take turns: the many jobs of one do not delay those of others', async () => {
  const cluster = await withQueue(0, { share: 'key' });
  await appendKeyed(
    cluster,
    Array.from({ length: 5_000 }, (_, at) => `a${at}`),
  );
  const first = await cluster.wait(take(cluster, A, { max: 3 }));
  expect(first.values).toEqual(['a0', 'a1', 'a2']);
  await appendKeyed(cluster, ['b1', 'c1', 'b2']);
  await cluster.wait(take(cluster, A, { held: first.taken, max: 0 }));
  const second = await cluster.wait(take(cluster, B, { max: 7 }));
  expect(second.values).toEqual(['a3', 'a4', 'a5', 'a6', 'b1', 'c1', 'b2']);
});

/** Jobs that failed, and are due again. */
async function fail(cluster: SimCluster, texts: readonly string[]): Promise<void> {
  await appendKeyed(cluster, texts);
  const { taken, values } = await cluster.wait(take(cluster, A, { max: texts.length, waitMs: 500 }));
  expect(values).toEqual(texts);
  await cluster.wait(take(cluster, A, { settle: taken.map((range) => ({ ...range, how: 'retry' })), max: 0 }));
  await cluster.time.advance(1_000);
}

test.each([{}, { share: 'key' }, { order: 'key' }, { perKey: 1 }])(
  'jobs that are due again and new ones share the free handlers: %o',
  async (settings) => {
    const cluster = await withQueue(0, { ...settings, backoffMs: [1_000] });
    const keys = [...'abcdefghij'];
    await fail(cluster, keys);
    await appendKeyed(
      cluster,
      keys.map((key) => key.toUpperCase()),
    );
    // Their keys are read meanwhile.
    await cluster.wait(take(cluster, A, { max: 0 }));
    const isNew = (value: string): boolean => value === value.toUpperCase();
    const many = await cluster.wait(take(cluster, A, { max: 6 }));
    expect(many.values.filter(isNew)).toHaveLength(3);
    const one = async (worker: string): Promise<boolean> =>
      isNew((await cluster.wait(take(cluster, worker, { max: 1 }))).values[0]!);
    expect(new Set([await one(B), await one('c'.repeat(32))])).toEqual(new Set([false, true]));
    // What the one has not, the other gets.
    await cluster.wait(take(cluster, A, { settle: acked(many.taken), max: 0 }));
    const rest = await cluster.wait(take(cluster, A, { max: 20 }));
    expect(rest.values).toHaveLength(12);
  },
);

test.each([{}, { share: 'key' }])(
  'a job that comes back does not wait for all that are due again: %o',
  async (settings) => {
    const cluster = await withQueue(0, { ...settings, backoffMs: [1_000] });
    await appendKeyed(cluster, ['a-back']);
    const back = await cluster.wait(take(cluster, B));
    await fail(
      cluster,
      Array.from({ length: 50 }, (_, at) => `a${at}`),
    );
    await cluster.wait(take(cluster, B, { settle: back.taken.map((range) => ({ ...range, how: 'return' })), max: 0 }));
    expect((await cluster.wait(take(cluster, B, { max: 4 }))).values).toContain('a-back');
  },
);

test('keys take turns also with jobs that are due again', async () => {
  const cluster = await withQueue(0, { share: 'key', backoffMs: [1_000] });
  await fail(cluster, [...Array.from({ length: 50 }, (_, at) => `a${at}`), 'b1']);
  expect((await cluster.wait(take(cluster, B, { max: 2 }))).values).toContain('b1');
});

test('a job comes again when no key has new ones', async () => {
  const cluster = await withQueue(0, { share: 'key', backoffMs: [0] });
  await appendKeyed(cluster, ['a1']);
  const { taken } = await cluster.wait(take(cluster, A));
  expect((await cluster.wait(take(cluster, B))).values).toEqual([]);
  await cluster.wait(take(cluster, A, { settle: [{ ...taken[0]!, how: 'retry' }], max: 0 }));
  // Without a wait: a leader that finds nothing here would look again and again until the wait is over.
  expect((await cluster.wait(take(cluster, A))).values).toEqual(['a1']);
});

test('at most so many records of a key are with workers, retries too', async () => {
  const cluster = await withQueue(0, { perKey: 2, backoffMs: [0] });
  await appendKeyed(cluster, ['a1', 'a2', 'a3', 'a4', 'b1', '-1', '-2', '-3']);
  const first = await cluster.wait(take(cluster, A));
  expect(first.values).toEqual(['a1', 'a2', 'b1', '-1', '-2', '-3']);
  expect((await cluster.wait(take(cluster, B))).values).toEqual([]);
  const [a] = first.taken;
  await cluster.wait(take(cluster, A, { settle: [{ ...a!, last: 0, how: 'retry' }], held: first.taken, max: 0 }));
  expect((await cluster.wait(take(cluster, B, { waitMs: 500 }))).values).toEqual(['a1']);
});

test('markers are no work from the moment on when the topic of a queue is switched to streams', async () => {
  const cluster = await withQueue(0);
  await appendKeyed(cluster, ['a1', 'c delete']);
  await cluster.wait(cluster.broker('n1').run('enableStreams', { topic: 'mails' }));
  await appendKeyed(cluster, ['b1', 'b close', 'a2']);
  // The queue begins again.
  await cluster.time.advance(200);
  expect((await workThrough(cluster)).toSorted()).toEqual(['', 'a1', 'a2', 'b1']);
});

test('jobs that are returned while the topic of their queue is switched to streams come again', async () => {
  const count = 300;
  const cluster = await withQueue(count);
  const { taken } = await cluster.wait(take(cluster, A, { max: count }));
  const { grant } = taken[0]!;
  await cluster.wait(cluster.broker('n1').run('enableStreams', { topic: 'mails' }));
  const returned: Promise<unknown>[] = [];
  const expectNotLeader = (error: unknown): void => expect(error).toMatchObject({ code: 'NOT_LEADER' });
  // The queue begins again at some time in between.
  for (let first = 0; first < count; first += 1) {
    const held = [{ first: first + 1, last: count - 1, grant, deliveries: 1 }];
    const settle = [{ first, last: first, grant, how: 'return' }] as const;
    // A request that fails leaves the job with its worker.
    returned.push(take(cluster, A, { held, settle, max: 0 }).catch(expectNotLeader));
    await cluster.time.advance(1);
  }
  await cluster.wait(Promise.all(returned));
  await cluster.wait(take(cluster, A, { isLeaving: true }));
  expect((await cluster.wait(take(cluster, B, { max: count }))).values).toHaveLength(count);
});

test('markers of streams and records of deleted ones are no work', async () => {
  const cluster = await withQueue(0, { share: 'key' });
  await appendKeyed(cluster, ['a1', 'b1', 'a2', 'a delete', 'c close', 'a3']);
  expect((await workThrough(cluster)).toSorted()).toEqual(['a3', 'b1']);
  const { partitions } = await cluster.wait(
    cluster.broker('n1').run('describeQueue', { topic: 'mails', queue: 'send' }),
  );
  expect(partitions).toMatchObject([{ held: 0, waiting: 0, lag: 0 }]);
});

test('a rate by key leaves the other keys alone, and holds for another delivery too', async () => {
  const cluster = await withQueue(0, { ratePerKey: 2, backoffMs: [0] });
  await appendKeyed(cluster, ['a1', 'a2', 'a3', 'b1', '-1', '-2']);
  const first = await cluster.wait(take(cluster, A));
  expect([...first.values].sort()).toEqual(['-1', '-2', 'a1', 'b1']);
  await cluster.wait(take(cluster, A, { settle: first.taken.map((job) => ({ ...job, how: 'retry' })), max: 0 }));
  await cluster.time.advance(300);
  const second = await cluster.wait(take(cluster, A));
  expect([...second.values].sort()).toEqual(['-1', '-2']);
  await cluster.time.advance(300);
  expect((await cluster.wait(take(cluster, A, { held: second.taken }))).values.map((value) => value[0]).sort()).toEqual(
    ['a', 'b'],
  );
});

test('an order that is set later also holds for the jobs that workers have', async () => {
  const cluster = await withQueue(0);
  await appendKeyed(cluster, ['a1', 'b1', 'a2', 'c1']);
  const first = await cluster.wait(take(cluster, A, { max: 1 }));
  expect(first.values).toEqual(['a1']);
  const fields = { topic: 'mails', queue: 'send', order: 'key' };
  await cluster.wait(cluster.broker('n1').run('setQueue', fields));
  await cluster.time.advance(500);
  const second = await cluster.wait(take(cluster, B, { waitMs: 500 }));
  expect(second.values).toEqual(['b1', 'c1']);
  await cluster.wait(take(cluster, A, { settle: acked(first.taken), max: 0 }));
  expect((await cluster.wait(take(cluster, B, { held: second.taken, waitMs: 500 }))).values).toEqual(['a2']);
});

test('a partition that is added begins when the older one has settled what it had', async () => {
  const cluster = await withQueue(0, { order: 'key', backoffMs: [5_000] });
  await appendKeyed(cluster, ['a1']);
  const { taken } = await cluster.wait(take(cluster, A));
  await cluster.wait(take(cluster, A, { settle: taken.map((job) => ({ ...job, how: 'retry' })), max: 0 }));
  await cluster.wait(cluster.broker('n1').run('setPartitions', { topic: 'mails', partitions: 2 }));
  await cluster.time.advance(1_000);
  await appendKeyed(cluster, ['a2'], 1);
  const inNew = { partition: 1, waitMs: 1_000 };
  expect((await cluster.wait(take(cluster, B, inNew))).values).toEqual([]);
  const again = await cluster.wait(take(cluster, A, { waitMs: 5_000 }));
  expect(again.values).toEqual(['a1']);
  await cluster.wait(take(cluster, A, { settle: acked(again.taken), max: 0 }));
  expect((await cluster.wait(take(cluster, B, inNew))).values).toEqual(['a2']);
});

const REMOVALS = {
  trimmed: (cluster: SimCluster) => cluster.broker('n1').run('trim', { topic: 'mails', partition: 0, before: 1 }),
  dropped: (cluster: SimCluster) =>
    cluster.broker('n1').run('dropJobs', { topic: 'mails', queue: 'send', state: 'running' }),
};

/** Worker A leases a1, which is then removed. */
async function withRemovedJob(how: keyof typeof REMOVALS, settings: object): Promise<[SimCluster, Taken['taken']]> {
  const cluster = await withQueue(0, settings);
  await appendKeyed(cluster, ['a1', 'a2', 'a3']);
  const { taken } = await cluster.wait(take(cluster, A, { max: 1, waitMs: 500 }));
  await cluster.wait<unknown>(REMOVALS[how](cluster));
  return [cluster, taken];
}

async function valuesForB(cluster: SimCluster, waitMs: number): Promise<readonly string[]> {
  return (await cluster.wait(take(cluster, B, { waitMs }))).values;
}

test.each(['trimmed', 'dropped'] as const)('a running job that is %s blocks its key until it stops', async (how) => {
  const [cluster, held] = await withRemovedJob(how, { order: 'key', holdMs: 60_000 });
  // The response with the job is still in transit.
  await cluster.wait(take(cluster, A, { max: 0 }));
  expect(await valuesForB(cluster, 600)).toEqual([]);
  expect((await cluster.wait(take(cluster, A, { held, max: 0 }))).notHeld).toHaveLength(1);
  expect(await valuesForB(cluster, 600)).toEqual([]);
  await cluster.wait(take(cluster, A, { max: 0 }));
  expect(await valuesForB(cluster, 0)).toEqual(['a2']);
});

describe.each([
  ['the leader', changeLeader],
  ['the key rules', orderByKey],
])('after a change of %s, a removed job', (_, change) => {
  test.each(['trimmed', 'dropped'] as const)('that was %s blocks its key until it stops', async (how) => {
    const [cluster, held] = await withRemovedJob(how, { perKey: 1, holdMs: 60_000 });
    await change(cluster);
    expect(await valuesForB(cluster, 600)).toEqual([]);
    expect((await cluster.wait(take(cluster, A, { held, max: 0 }))).notHeld).toHaveLength(1);
    expect(await valuesForB(cluster, 600)).toEqual([]);
    await cluster.wait(take(cluster, A, { max: 0 }));
    expect(await valuesForB(cluster, 0)).toEqual(['a2']);
  });

  test('frees its key with the next request of a worker that was told before', async () => {
    const [cluster, held] = await withRemovedJob('dropped', { perKey: 1, holdMs: 60_000 });
    await cluster.wait(take(cluster, A, { held, max: 0, sequence: 5 }));
    await change(cluster);
    await cluster.wait(take(cluster, A, { max: 0, sequence: 4 }));
    expect(await valuesForB(cluster, 600)).toEqual([]);
    await cluster.wait(take(cluster, A, { max: 0, sequence: 6 }));
    expect(await valuesForB(cluster, 0)).toEqual(['a2']);
  });

  test('frees its key when its worker stays silent', async () => {
    const [cluster] = await withRemovedJob('dropped', { perKey: 1, holdMs: 4_000 });
    await change(cluster);
    expect(await valuesForB(cluster, 3_000)).toEqual([]);
    expect(await valuesForB(cluster, 2_500)).toEqual(['a2']);
  });

  test('that has stopped does not block its key again', async () => {
    const [cluster, held] = await withRemovedJob('dropped', { perKey: 1, holdMs: 60_000 });
    await cluster.wait(take(cluster, A, { settle: acked(held), max: 0 }));
    await cluster.time.advance(500);
    await change(cluster);
    expect(await valuesForB(cluster, 600)).toEqual(['a2']);
  });
});

test('a removed job of a key without a limit blocks that key once the queue is ordered', async () => {
  const [cluster] = await withRemovedJob('dropped', { share: 'key', holdMs: 60_000 });
  await cluster.time.advance(500);
  await orderByKey(cluster);
  expect(await valuesForB(cluster, 600)).toEqual([]);
});

test('a removed job counts toward the limit of its key until its worker settles it', async () => {
  const [cluster, held] = await withRemovedJob('trimmed', { perKey: 2, holdMs: 60_000 });
  const second = await cluster.wait(take(cluster, B, { waitMs: 600 }));
  expect(second.values).toEqual(['a2']);
  await cluster.wait(take(cluster, A, { settle: acked(held), max: 0 }));
  expect((await cluster.wait(take(cluster, B, { held: second.taken }))).values).toEqual(['a3']);
});

test('a removed job frees its key when its worker has been silent for a lease period', async () => {
  const [cluster] = await withRemovedJob('dropped', { order: 'key', holdMs: 2_000 });
  expect(await valuesForB(cluster, 1_500)).toEqual([]);
  expect(await valuesForB(cluster, 1_500)).toEqual(['a2']);
});

test('a removed job that its worker never received frees its key after two lease periods', async () => {
  const [cluster] = await withRemovedJob('dropped', { order: 'key', holdMs: 2_000 });
  const poll = async (): Promise<readonly string[]> => (await cluster.wait(take(cluster, A, { waitMs: 1_200 }))).values;
  expect([await poll(), await poll(), await poll(), await poll()]).toEqual([[], [], [], ['a2']]);
});

function httpWorker(cluster: SimCluster): (fields: object) => Promise<unknown> {
  const env = simEnv(cluster.time, 1, []);
  const dependencies = {
    broker: cluster.broker('n1'),
    env,
    turns: new ReadScheduler(env),
    onRead: () => undefined,
    latencies: new TakeLatencies(),
  };
  return async (fields: object): Promise<unknown> => {
    const body = Buffer.from(JSON.stringify({ worker: A, ...fields }));
    const names = { topic: 'mails', queue: 'send' };
    return JSON.parse(await takeJobs(dependencies, names, body, new AbortController().signal));
  };
}

test('an HTTP request that was overtaken does not free the key of a removed job', async () => {
  const [cluster, taken] = await withRemovedJob('dropped', { order: 'key', holdMs: 60_000 });
  const overHttp = httpWorker(cluster);
  await cluster.wait(overHttp({ held: [{ partition: 0, offset: 0, grant: taken[0]!.grant }], max: 0, sequence: 2 }));
  await cluster.wait(overHttp({ max: 0, sequence: 1 }));
  expect(await valuesForB(cluster, 600)).toEqual([]);
  expect(await cluster.wait(overHttp({ sequence: 3 }))).toMatchObject({ jobs: [{ value: 'a2' }] });
});

test.each(['trimmed', 'dropped'] as const)(
  'a job that was %s in a plain queue does not overlap once that is ordered',
  async (how) => {
    const [cluster, held] = await withRemovedJob(how, { holdMs: 60_000 });
    await cluster.time.advance(500);
    await orderByKey(cluster);
    await changeLeader(cluster);
    expect(await valuesForB(cluster, 600)).toEqual([]);
    await cluster.wait(take(cluster, A, { settle: acked(held), max: 0 }));
    expect(await valuesForB(cluster, 600)).toEqual(['a2']);
  },
);

test('a removed job blocks its key while the response that tells its HTTP worker is pending', async () => {
  const cluster = await withQueue(0, { order: 'key', holdMs: 60_000 });
  const overHttp = httpWorker(cluster);
  await appendKeyed(cluster, ['a1']);
  const { taken } = await cluster.wait(take(cluster, A, { waitMs: 500 }));
  const held = [{ partition: 0, offset: 0, grant: taken[0]!.grant }];
  await cluster.wait(REMOVALS.dropped(cluster));
  const other = take(cluster, B, { waitMs: 2_000 });
  const response = overHttp({ held, waitMs: 5_000 });
  await cluster.time.advance(500);
  await appendKeyed(cluster, ['a2']);
  expect((await cluster.wait(other)).values).toEqual([]);
  expect(await cluster.wait(response)).toMatchObject({ jobs: [], notHeld: held });
  expect(await cluster.wait(overHttp({}))).toMatchObject({ jobs: [{ value: 'a2' }] });
});

test('a request that was overtaken does not free the key of a removed job', async () => {
  const [cluster, held] = await withRemovedJob('dropped', { order: 'key', holdMs: 60_000 });
  for (const sequence of [5, 3]) await cluster.wait(take(cluster, A, { held, max: 0, sequence }));
  for (const sequence of [1, 4]) await cluster.wait(take(cluster, A, { max: 0, sequence }));
  expect(await valuesForB(cluster, 600)).toEqual([]);
  await cluster.wait(take(cluster, A, { max: 0, sequence: 6 }));
  expect(await valuesForB(cluster, 0)).toEqual(['a2']);
});

test('a partition that is added waits for a removed job that still runs in an older one', async () => {
  const cluster = await withQueue(0, { order: 'key', holdMs: 60_000 });
  await appendKeyed(cluster, ['a1']);
  const { taken } = await cluster.wait(take(cluster, A, { waitMs: 500 }));
  await cluster.wait(cluster.broker('n1').run('setPartitions', { topic: 'mails', partitions: 2 }));
  await cluster.time.advance(1_000);
  await appendKeyed(cluster, ['a2'], 1);
  await cluster.wait(REMOVALS.dropped(cluster));
  const inNew = { partition: 1, waitMs: 1_000 };
  expect((await cluster.wait(take(cluster, B, inNew))).values).toEqual([]);
  await cluster.wait(take(cluster, A, { settle: acked(taken), max: 0 }));
  expect((await cluster.wait(take(cluster, B, inNew))).values).toEqual(['a2']);
});

test.each([0, 1])('a retry does not wait for the backlog of its key, after %i other jobs', async (others) => {
  const cluster = await withQueue(0, { perKey: 1 });
  await appendKeyed(cluster, ['a1', 'b1'].slice(0, 1 + others));
  const { taken } = await cluster.wait(take(cluster, A, { max: 1, waitMs: 500 }));
  if (others > 0) await cluster.wait(take(cluster, B, { waitMs: 500 }));
  await cluster.wait(take(cluster, A, { settle: [{ ...taken[0]!, how: 'return' }], max: 0 }));
  await appendKeyed(cluster, ['a2', 'a3', 'a4']);
  const values: string[] = [];
  let settle = acked([]);
  // Every second request finds the key blocked by the job that it settles.
  while (values.length < 2) {
    const next = await cluster.wait(take(cluster, A, { settle, max: 1, waitMs: 500 }));
    values.push(...next.values);
    settle = acked(next.taken);
  }
  expect(values.toSorted()).toEqual(['a1', 'a2']);
});

/** Runs `count` jobs one at a time. As in a real worker, the request that settles a job also asks for the next. */
async function runJobs(
  cluster: SimCluster,
  count: number,
  max: number,
  howOf: (value: string) => Pick<JobSettlement, 'how' | 'delayMs'>,
): Promise<string[]> {
  const values: string[] = [];
  let settle: JobSettlement[] = [];
  while (values.length < count) {
    const next = await cluster.wait(take(cluster, A, { settle, max, waitMs: 1_500 }));
    expect(next.values.length + settle.length).toBeGreaterThan(0);
    values.push(...next.values);
    settle = next.taken.map((job, at) => ({ ...job, ...howOf(next.values[at]!) }));
  }
  return values;
}

/** Appends these jobs and postpones them. They are due when this returns. */
async function makeDue(cluster: SimCluster, texts: readonly string[]): Promise<void> {
  await appendKeyed(cluster, texts);
  for (const text of texts) {
    const { taken, values } = await cluster.wait(take(cluster, B, { max: 1, waitMs: 500 }));
    expect(values).toEqual([text]);
    await cluster.wait(take(cluster, B, { settle: [{ ...taken[0]!, how: 'retry', delayMs: 1_000 }], max: 0 }));
  }
  await cluster.time.advance(1_100);
}

test('a due job does not wait for a job of its key that is returned again and again', async () => {
  const cluster = await withQueue(0, { perKey: 1 });
  await appendKeyed(cluster, ['a1', 'a2']);
  const first = await cluster.wait(take(cluster, B, { waitMs: 500 }));
  await cluster.wait(take(cluster, B, { settle: [{ ...first.taken[0]!, how: 'retry', delayMs: 500 }], max: 0 }));
  const second = await cluster.wait(take(cluster, B, { waitMs: 500 }));
  await cluster.time.advance(600);
  await cluster.wait(take(cluster, B, { settle: [{ ...second.taken[0]!, how: 'return' }], max: 0 }));
  expect(await runJobs(cluster, 8, 1, () => ({ how: 'return' }))).toContain('a1');
});

test.each([1, 10])('a new job does not wait for the retries of its key, with %i handlers', async (handlers) => {
  const cluster = await withQueue(0, { perKey: 1 });
  await makeDue(cluster, ['a1', 'a2', 'a3', 'a4']);
  await appendKeyed(cluster, ['a5']);
  expect(await runJobs(cluster, 4, handlers, () => ({ how: 'ack' }))).toContain('a5');
});

test('a job that keeps being postponed does not use up the whole rate of its key', async () => {
  const cluster = await withQueue(0, { ratePerKey: 2 });
  await appendKeyed(cluster, ['a1', 'a2']);
  expect(await runJobs(cluster, 8, 10, () => ({ how: 'return', delayMs: 100 }))).toContain('a2');
});

test('a retry does not wait for the backlog of its key while another key has retries', async () => {
  const cluster = await withQueue(0, { perKey: 1 });
  await makeDue(cluster, ['b1', 'b2', 'b3', 'b4', 'b5', 'b6']);
  await appendKeyed(cluster, ['a1', 'a2', 'a3', 'a4', 'a5', 'a6']);
  const values = await runJobs(cluster, 10, 1, (value) =>
    value === 'a1' ? { how: 'retry', delayMs: 1 } : { how: 'ack' },
  );
  expect(values.filter((value) => value === 'a1').length, values.join()).toBeGreaterThan(1);
});

test('a retry that has left its turn to a new job runs if that job is dropped', async () => {
  const cluster = await withQueue(0, { perKey: 1 });
  await makeDue(cluster, ['a1', 'a2']);
  const first = await cluster.wait(take(cluster, A, { max: 1 }));
  await appendKeyed(cluster, ['b1', 'c1', 'd1', 'a3']);
  expect((await cluster.wait(take(cluster, B, { max: 1, waitMs: 500 }))).values).toEqual(['b1']);
  await cluster.wait(take(cluster, A, { settle: acked(first.taken), max: 0 }));
  expect((await cluster.wait(take(cluster, 'c'.repeat(32), { max: 1 }))).values).toEqual(['c1']);
  const queue = { topic: 'mails', queue: 'send' };
  const { jobs } = await cluster.wait(cluster.broker('n1').run('listJobs', { ...queue, state: 'waiting' }));
  await cluster.wait(cluster.broker('n1').run('dropJobs', { ...queue, job: jobs.at(-1)!.job }));
  expect((await workThrough(cluster)).toSorted()).toEqual(['a2', 'd1']);
});

test('a key with many free slots fills them all in one request, with retries and new jobs', async () => {
  const cluster = await withQueue(0, { perKey: 6 });
  await makeDue(cluster, ['a1', 'a2', 'a3', 'a4']);
  await appendKeyed(cluster, ['a5', 'a6', 'a7', 'a8']);
  expect((await cluster.wait(take(cluster, A, { max: 6 }))).values).toHaveLength(6);
});

test('a rate by key whose interval is not a whole number of milliseconds is kept', async () => {
  const cluster = await withQueue(0, { ratePerKey: 3 });
  await appendKeyed(cluster, ['a1', 'a2', 'a3', 'a4']);
  const startMs = cluster.time.nowMs;
  expect(await runJobs(cluster, 4, 1, () => ({ how: 'ack' }))).toEqual(['a1', 'a2', 'a3', 'a4']);
  expect(cluster.time.nowMs - startMs).toBeGreaterThanOrEqual(1_000);
});

describe('when the chosen jobs do not fit in one response', () => {
  const large = (key: string): string => key.padEnd(1_000, '.');

  /** By default, asks for six jobs at a time, of which three fit. @returns the keys of at least `count` jobs. */
  async function keysOfNextJobs(cluster: SimCluster, count: number, max = 6, bytesMax = 3_500): Promise<string[]> {
    const keys: string[] = [];
    while (keys.length < count) {
      const { taken, values } = await cluster.wait(take(cluster, A, { max, bytesMax, waitMs: 1_500 }));
      expect(values).not.toEqual([]);
      keys.push(...values.map((value) => value[0]!));
      await cluster.wait(take(cluster, A, { settle: acked(taken), max: 0 }));
    }
    return keys;
  }

  test.each([
    ['ab', { share: 'key' }],
    ['abcdefghi', { share: 'key' }],
    ['abcdef', { order: 'key' }],
    ['abcdef', { ratePerKey: 1 }],
  ])('the keys %s still take turns, with %j', async (keys, settings) => {
    const cluster = await withQueue(0, { ...settings, paused: true });
    for (const key of keys) for (let left = 6; left > 0; left -= 1) await appendKeyed(cluster, [large(key)]);
    await cluster.wait(cluster.broker('n1').run('setQueue', { topic: 'mails', queue: 'send', paused: false }));
    await cluster.time.advance(1_000);
    expect(new Set(await keysOfNextJobs(cluster, 3 * keys.length))).toEqual(new Set(keys));
  });

  test.each([
    ['abc', { share: 'key' }, 6, 1_500],
    ['abcdefghi', { order: 'key' }, 9, 3_500],
    ['abcdefghi', { ratePerKey: 1 }, 9, 3_500],
  ])('each of the keys %s gets one job per round if few fit, with %j', async (keys, settings, max, bytesMax) => {
    const cluster = await withQueue(0, { ...settings, paused: true });
    for (const key of keys) for (let left = 6; left > 0; left -= 1) await appendKeyed(cluster, [large(key)]);
    await cluster.wait(cluster.broker('n1').run('setQueue', { topic: 'mails', queue: 'send', paused: false }));
    await cluster.time.advance(1_000);
    const served = await keysOfNextJobs(cluster, 3 * keys.length, max, bytesMax);
    expect(served.toSorted().join('')).toBe([...keys].map((key) => key.repeat(3)).join(''));
  });

  test.each([5, 6])('due retries and new jobs of all keys take turns if one of %i fits', async (max) => {
    const cluster = await withQueue(0, { share: 'key', backoffMs: [100] });
    for (const key of 'abc') for (let left = 8; left > 0; left -= 1) await appendKeyed(cluster, [large(key)]);
    await cluster.time.advance(300);
    const { taken, values } = await cluster.wait(take(cluster, B, { max: 24, waitMs: 500 }));
    expect(values).toHaveLength(24);
    await cluster.wait(take(cluster, B, { settle: taken.map((jobs) => ({ ...jobs, how: 'retry' })), max: 0 }));
    for (let left = 8; left > 0; left -= 1) await appendKeyed(cluster, [large('d')]);
    await cluster.time.advance(1_000);
    expect((await keysOfNextJobs(cluster, 12, max, 1_500)).toSorted().join('')).toBe('aabbccdddddd');
  });

  test('an unreadable job whose turn is first holds back no earlier job, and keeps its turn', async () => {
    const cluster = await withQueue(0, { share: 'key' });
    for (const key of 'aaaaab') await appendKeyed(cluster, [large(key)]);
    await cluster.time.advance(300);
    expect(await keysOfNextJobs(cluster, 1, 6, 1_500)).toEqual(['a']);
    const { read } = RangeReader.prototype;
    const damaged = vi.spyOn(RangeReader.prototype, 'read');
    onTestFinished(() => damaged.mockRestore());
    damaged.mockImplementation(function (this: RangeReader, ranges, bytesMax) {
      const readable = ranges.filter(({ first }) => first < 5);
      return read.call(this, readable, bytesMax);
    });
    const { taken } = await cluster.wait(take(cluster, B, { max: 6, bytesMax: 1_500 }));
    expect(taken).toMatchObject([{ first: 1, last: 1 }]);
    damaged.mockRestore();
    expect(await keysOfNextJobs(cluster, 4, 6, 1_500)).toEqual([...'baaa']);
  });

  test('a large job after many small ones costs only a few reads', async () => {
    const cluster = await withQueue(0, { share: 'key' });
    for (let left = 100; left > 0; left -= 1) await appendKeyed(cluster, new Array<string>(10).fill('a'.repeat(500)));
    await appendKeyed(cluster, ['b'.repeat(1_000_000)]);
    // The first request makes the leader read ahead.
    await cluster.wait(take(cluster, A, { max: 0 }));
    await cluster.time.advance(300);
    const read = vi.spyOn(RangeReader.prototype, 'read');
    onTestFinished(() => read.mockRestore());
    expect(await keysOfNextJobs(cluster, 2, 1_000, 1_000_000)).toEqual(['a', 'b']);
    expect(read.mock.calls.length).toBeLessThan(30);
  });

  test('a new job does not wait for the retries of another key', async () => {
    const cluster = await withQueue(0, { share: 'key' });
    for (let left = 12; left > 0; left -= 1) await appendKeyed(cluster, [large('a')]);
    const { taken, values } = await cluster.wait(take(cluster, B, { max: 12, waitMs: 500 }));
    expect(values).toHaveLength(12);
    await cluster.wait(take(cluster, B, { settle: taken.map((jobs) => ({ ...jobs, how: 'return' })), max: 0 }));
    await appendKeyed(cluster, [large('b')]);
    await cluster.time.advance(300);
    expect(await keysOfNextJobs(cluster, 9)).toContain('b');
  });
});

describe('a poison job obeys the rules of its key', () => {
  const C = 'c'.repeat(32);

  /** Worker A dies with these jobs, which have one delivery left. */
  async function withPoisonJobs(texts: readonly string[], settings: object): Promise<SimCluster> {
    const cluster = await withQueue(0, { ...settings, maxDeliveries: 2 });
    await appendKeyed(cluster, texts);
    expect((await cluster.wait(take(cluster, A, { waitMs: 500 }))).values).toEqual(texts);
    await cluster.time.advance(3_000);
    return cluster;
  }

  test('it uses up ratePerKey', async () => {
    const cluster = await withPoisonJobs(['a1'], { ratePerKey: 1 });
    expect(await valuesForB(cluster, 0)).toEqual(['a1']);
    await appendKeyed(cluster, ['a2']);
    expect((await cluster.wait(take(cluster, C, { waitMs: 500 }))).values).toEqual([]);
    expect((await cluster.wait(take(cluster, C, { waitMs: 1_000 }))).values).toEqual(['a2']);
  });

  test('it keeps its turn among the retries of its key', async () => {
    const cluster = await withQueue(0, { perKey: 1, maxDeliveries: 2 });
    await appendKeyed(cluster, ['a1', 'a2']);
    const { taken } = await cluster.wait(take(cluster, B, { waitMs: 500 }));
    await cluster.wait(take(cluster, B, { settle: [{ ...taken[0]!, how: 'retry', delayMs: 4_000 }], max: 0 }));
    expect((await cluster.wait(take(cluster, A, { waitMs: 500 }))).values).toEqual(['a2']);
    await cluster.time.advance(3_000);
    await cluster.wait(take(cluster, C, { max: 0 }));
    await cluster.time.advance(2_000);
    expect(await workThrough(cluster)).toEqual(['a2', 'a1']);
  });

  /** Worker B runs the poison job b1, so a1 must wait for another worker, and B gets a2 instead. */
  async function withOvertakenJob(settings: object): Promise<[SimCluster, Taken['taken']]> {
    const cluster = await withPoisonJobs(['b1', 'a1'], settings);
    const first = await cluster.wait(take(cluster, B));
    await appendKeyed(cluster, ['a2']);
    const second = await cluster.wait(take(cluster, B, { held: first.taken, waitMs: 500 }));
    expect([first.values, second.values]).toEqual([['b1'], ['a2']]);
    return [cluster, second.taken];
  }

  test('it waits for ratePerKey', async () => {
    const [cluster] = await withOvertakenJob({ ratePerKey: 1 });
    expect((await cluster.wait(take(cluster, C, { waitMs: 500 }))).values).toEqual([]);
    expect((await cluster.wait(take(cluster, C, { waitMs: 1_000 }))).values).toEqual(['a1']);
  });

  test('it is rejected if maxDeliveries is lowered while it waits for a worker', async () => {
    const [cluster] = await withOvertakenJob({ share: 'key' });
    const queue = { topic: 'mails', queue: 'send' };
    await cluster.wait(cluster.broker('n1').run('setQueue', { ...queue, maxDeliveries: 1 }));
    await cluster.time.advance(300);
    expect((await cluster.wait(take(cluster, C, { waitMs: 500 }))).values).toEqual([]);
    const info = await cluster.wait(cluster.broker('n1').run('describeQueue', queue));
    expect(info).toMatchObject({ partitions: [{ waiting: 0, dead: 1 }] });
  });

  test.each([false, true])('its rejection unblocks its ordered key; already rejected: %s', async (isRejected) => {
    const cluster = await withQueue(0, { order: 'key', maxDeliveries: 2 });
    await appendKeyed(cluster, ['b1', 'a1', 'a2']);
    const lost = await cluster.wait(take(cluster, A, { waitMs: 500 }));
    await cluster.time.advance(3_000);
    expect((await cluster.wait(take(cluster, B))).values).toEqual(['b1']);
    const queue = { topic: 'mails', queue: 'send' };
    await cluster.wait(cluster.broker('n1').run('setQueue', { ...queue, maxDeliveries: 1 }));
    await cluster.time.advance(300);
    const settle = [{ ...lost.taken[0]!, first: 1, last: 1, how: 'reject' } as const];
    if (isRejected) await cluster.wait(take(cluster, A, { settle, max: 0 }));
    expect((await cluster.wait(take(cluster, C, { waitMs: 500 }))).values).toEqual(['a2']);
    await cluster.time.advance(300);
    const info = await cluster.wait(cluster.broker('n1').run('describeQueue', queue));
    expect(info).toMatchObject({ partitions: [{ waiting: 0, leaving: 0, dead: 1 }] });
  });

  test('it waits for a dropped job that still runs', async () => {
    const [cluster, a2] = await withOvertakenJob({ perKey: 1 });
    await cluster.wait(REMOVALS.dropped(cluster));
    expect((await cluster.wait(take(cluster, C, { waitMs: 500 }))).values).toEqual([]);
    await cluster.wait(take(cluster, B, { settle: acked(a2), max: 0 }));
    expect((await cluster.wait(take(cluster, C, { waitMs: 500 }))).values).toEqual(['a1']);
  });
});

async function orderByKey(cluster: SimCluster): Promise<void> {
  await cluster.wait(cluster.broker('n1').run('setQueue', { topic: 'mails', queue: 'send', order: 'key' }));
  await cluster.time.advance(500);
}

/** Worker A leases a1 and a2 before the queue is ordered. */
async function withTwoLeases(settings: object, others: readonly string[]): Promise<[SimCluster, Taken['taken']]> {
  const cluster = await withQueue(0, { ...settings, holdMs: 60_000 });
  await appendKeyed(cluster, ['a1', 'a2', ...others]);
  const { taken, values } = await cluster.wait(take(cluster, A, { max: 2, waitMs: 500 }));
  expect(values).toEqual(['a1', 'a2']);
  return [cluster, [0, 1].map((offset) => ({ ...taken[0]!, first: offset, last: offset }))];
}

describe.each([{}, { perKey: 2 }])('a queue with %o that becomes ordered', (settings) => {
  test.each(['acknowledged', 'dropped'])('waits for an older job after the newest was %s', async (how) => {
    const [cluster, [a1, a2]] = await withTwoLeases(settings, ['a3']);
    await orderByKey(cluster);
    await cluster.wait(take(cluster, A, { held: [a2!], settle: [{ ...a1!, how: 'retry', delayMs: 3_000 }], max: 0 }));
    if (how === 'dropped') await cluster.wait(REMOVALS.dropped(cluster));
    await cluster.wait(take(cluster, A, { settle: acked([a2!]), max: 0 }));
    expect(await valuesForB(cluster, 600)).toEqual([]);
    await cluster.time.advance(3_000);
    expect(await workThrough(cluster)).toEqual(['a1', 'a3']);
  });

  test.each([
    ['acknowledged', ['a1', 'a2']],
    ['trimmed', ['a2']],
  ])('holds back a retry until the older job is %s', async (how, expected) => {
    const [cluster, [a1, a2]] = await withTwoLeases(settings, []);
    const settle = [{ ...a1!, how: 'retry', delayMs: 3_000 } as const, { ...a2!, how: 'return' } as const];
    await cluster.wait(take(cluster, A, { settle, max: 0 }));
    await orderByKey(cluster);
    expect(await valuesForB(cluster, 600)).toEqual([]);
    if (how === 'trimmed') await cluster.wait(REMOVALS.trimmed(cluster));
    await cluster.time.advance(3_000);
    expect(await workThrough(cluster)).toEqual(expected);
  });

  test('does not retry a job while a later one of its key is running', async () => {
    const [cluster, [a1, a2]] = await withTwoLeases(settings, []);
    await orderByKey(cluster);
    await cluster.wait(take(cluster, A, { held: [a2!], settle: [{ ...a1!, how: 'return' }], max: 0 }));
    expect(await valuesForB(cluster, 600)).toEqual([]);
    await cluster.wait(take(cluster, A, { settle: acked([a2!]), max: 0 }));
    expect(await valuesForB(cluster, 600)).toEqual(['a1']);
  });
});

test('an order applies to the jobs that are appended right after it was set', async () => {
  const cluster = await withQueue(0);
  await cluster.time.advance(510);
  await cluster.wait(cluster.broker('n1').run('setQueue', { topic: 'mails', queue: 'send', order: 'key' }));
  await appendKeyed(cluster, ['a1', 'a2']);
  expect(await valuesForB(cluster, 500)).toEqual(['a1']);
});

test('setQueue reports a partition whose leader has not seen the change', async () => {
  withoutCatalogReports();
  const cluster = await withQueue(0);
  await cluster.wait(cluster.broker('n1').run('setPartitions', { topic: 'mails', partitions: 3, anyOrder: true }));
  await cluster.ready();
  const catalogLeader = cluster.broker('n1').cluster().catalogLeader!;
  const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'mails' }));
  const { partition, leader } = partitions.find((each) => each.leader !== catalogLeader)!;
  const entry = cluster.broker(THREE.find((id) => id !== catalogLeader && id !== leader)!);
  cluster.disconnect(leader!, catalogLeader);
  const { missing } = await cluster.wait(entry.run('setQueue', { topic: 'mails', queue: 'send', order: 'key' }));
  const why = `is led by ${leader}, which is not ready: its catalog may lag`;
  const reason = `Partition ${partition} of topic "mails" ${why}.`;
  expect(missing).toContainEqual({ partition, reason });
});

test.each([
  ['a new job', 1],
  ['a retry', 2],
])('%s follows a job that was acknowledged while a new order was reading its key', async (_, max) => {
  const cluster = await withQueue(0, { holdMs: 60_000 });
  await appendKeyed(cluster, ['a1', 'a2']);
  const { taken } = await cluster.wait(take(cluster, A, { max, waitMs: 500 }));
  const [a1, a2] = [0, 1].map((offset) => ({ ...taken[0]!, first: offset, last: offset }));
  if (max === 2) await cluster.wait(take(cluster, A, { held: [a1!], settle: [{ ...a2!, how: 'return' }], max: 0 }));
  await orderByKey(cluster);
  await withSlowCommit(cluster, (on) => take(cluster, A, { on, settle: acked([a1!]) }));
  expect(await valuesForB(cluster, 2_000)).toEqual(['a2']);
});

describe.each([false, true])('redriven jobs keep the order of their key, with a new leader: %s', (hasNewLeader) => {
  const PLACE = { topic: 'mails', queue: 'send' };

  async function settleNext(cluster: SimCluster, how: 'ack' | 'reject' | 'retry'): Promise<readonly string[]> {
    const { taken, values } = await cluster.wait(take(cluster, A, { max: 1, waitMs: 2_000 }));
    await cluster.wait(take(cluster, A, { settle: taken.map((range) => ({ ...range, how })), max: 0 }));
    return values;
  }

  /** Lets a1 and a2 die. */
  async function withDeadJobs(settings: object): Promise<SimCluster> {
    const cluster = await withQueue(0, { holdMs: 60_000, backoffMs: [1_000], ...settings });
    await appendKeyed(cluster, ['a1', 'a2', 'a3', 'a4']);
    for (const value of ['a1', 'a2']) expect(await settleNext(cluster, 'reject')).toEqual([value]);
    await cluster.time.advance(1_000);
    return cluster;
  }

  async function redrive(cluster: SimCluster, letters: readonly number[]): Promise<void> {
    for (const offset of letters) await cluster.wait(cluster.broker('n1').run('redriveQueue', { ...PLACE, offset }));
    if (hasNewLeader) await changeLeader(cluster);
  }

  test.each([{ order: 'key' }, {}])('oldest first, also through a retry, if they died under %j', async (settings) => {
    const cluster = await withDeadJobs(settings);
    await orderByKey(cluster);
    await redrive(cluster, [1, 0]);
    expect(await settleNext(cluster, 'retry')).toEqual(['a1']);
    await appendKeyed(cluster, ['b1']);
    expect(await settleNext(cluster, 'ack')).toEqual(['b1']);
    expect(await valuesForB(cluster, 300)).toEqual([]);
    await cluster.time.advance(1_000);
    expect(await workThrough(cluster)).toEqual(['a1', 'a2', 'a3', 'a4']);
  });

  test.each(['retry', 'return'] as const)('they follow a running job, and precede its %s', async (how) => {
    const cluster = await withDeadJobs({ order: 'key' });
    const { taken } = await cluster.wait(take(cluster, A, { waitMs: 500 }));
    await redrive(cluster, [0, 1]);
    expect(await valuesForB(cluster, 300)).toEqual([]);
    await cluster.wait(take(cluster, A, { settle: [{ ...taken[0]!, how }], max: 0 }));
    expect(await settleNext(cluster, 'retry')).toEqual(['a1']);
    await cluster.time.advance(2_000);
    expect(await workThrough(cluster)).toEqual(['a1', 'a2', 'a3', 'a4']);
  });

  test('one that dies again or is dropped lets the next one run', async () => {
    const cluster = await withDeadJobs({ order: 'key' });
    await redrive(cluster, [0, 1]);
    expect(await settleNext(cluster, 'reject')).toEqual(['a1']);
    expect(await settleNext(cluster, 'retry')).toEqual(['a2']);
    await cluster.wait(cluster.broker('n1').run('dropJobs', { ...PLACE, state: 'postponed' }));
    expect(await workThrough(cluster)).toEqual(['a3', 'a4']);
  });
});

test.each([false, true])(
  'a new perKey counts the jobs that are running, with a new leader: %s',
  async (hasNewLeader) => {
    const cluster = await withQueue(0, { holdMs: 60_000 });
    await appendKeyed(cluster, ['a1', 'a2', 'a3', '-1', 'a4', 'a5', 'b1']);
    const { taken } = await cluster.wait(take(cluster, A, { max: 4, waitMs: 500 }));
    const jobs = [0, 1, 2, 3].map((offset) => ({ ...taken[0]!, first: offset, last: offset }));
    await cluster.wait(cluster.broker('n1').run('setQueue', { topic: 'mails', queue: 'send', perKey: 2 }));
    if (hasNewLeader) await changeLeader(cluster);
    expect(await valuesForB(cluster, 600)).toEqual(['b1']);
    const afterAck = async (at: number): Promise<readonly string[]> => {
      await cluster.wait(take(cluster, A, { held: jobs.slice(at + 1), settle: acked([jobs[at]!]), max: 0 }));
      return (await cluster.wait(take(cluster, `${at}`.repeat(32), { waitMs: 600 }))).values;
    };
    expect([await afterAck(0), await afterAck(1), await afterAck(2)]).toEqual([[], ['a4'], ['a5']]);
  },
);

describe('a job that is redriven from an unordered queue does not block its key forever', () => {
  /** Lets the job die in another queue, and redrives it into `send`. */
  async function redriveFromOther(cluster: SimCluster, offset: number): Promise<void> {
    const other = { topic: 'mails', queue: 'other' };
    await cluster.wait(cluster.broker('n1').run('createQueue', other));
    const { taken } = await cluster.wait(take(cluster, A, { queue: 'other', waitMs: 500 }));
    const settle = [{ ...taken[0]!, first: offset, last: offset, how: 'reject' } as const];
    await cluster.wait(take(cluster, A, { queue: 'other', settle, isLeaving: true }));
    await cluster.time.advance(1_000);
    const redriven = await cluster.wait(cluster.broker('n1').run('redriveQueue', { ...other, to: 'send' }));
    expect(redriven.records).toBe(1);
  }

  test('and overlaps with neither the running job of that key nor the next one', async () => {
    const cluster = await withQueue(0, { order: 'key', holdMs: 60_000 });
    await appendKeyed(cluster, ['a1', 'a2']);
    const first = await cluster.wait(take(cluster, A, { waitMs: 500 }));
    await cluster.wait(take(cluster, A, { settle: acked(first.taken), max: 0 }));
    const second = await cluster.wait(take(cluster, A, { waitMs: 500 }));
    await redriveFromOther(cluster, 0);
    expect(await valuesForB(cluster, 600)).toEqual([]);
    await cluster.wait(take(cluster, A, { settle: acked(second.taken), max: 0 }));
    expect((await cluster.wait(take(cluster, A))).values).toEqual(['a1']);
    await appendKeyed(cluster, ['a3']);
    expect(await valuesForB(cluster, 600)).toEqual([]);
  });

  test('if it was the last job of that key', async () => {
    const cluster = await withQueue(0, { order: 'key', holdMs: 60_000 });
    await appendKeyed(cluster, ['a1', 'a2']);
    const first = await cluster.wait(take(cluster, A, { waitMs: 500 }));
    await cluster.wait(take(cluster, A, { settle: acked(first.taken), max: 0 }));
    await redriveFromOther(cluster, 0);
    const again = await cluster.wait(take(cluster, A));
    await cluster.time.advance(1_000);
    await cluster.wait(take(cluster, A, { settle: acked(again.taken), max: 0 }));
    expect([...again.values, ...(await workThrough(cluster))]).toEqual(['a1', 'a2']);
  });

  test('if the leader had inherited it', async () => {
    const cluster = await withQueue(0, { share: 'key', holdMs: 60_000 });
    await appendKeyed(cluster, ['a1', 'a2', 'a3']);
    const { taken } = await cluster.wait(take(cluster, A, { max: 2, waitMs: 500 }));
    const [a1, a2] = [0, 1].map((offset) => ({ ...taken[0]!, first: offset, last: offset }));
    await orderByKey(cluster);
    await cluster.wait(take(cluster, B));
    await cluster.wait(take(cluster, A, { held: [a1!], settle: acked([a2!]), max: 0 }));
    await redriveFromOther(cluster, 1);
    await cluster.wait(take(cluster, A, { settle: acked([a1!]), max: 0 }));
    expect(await workThrough(cluster)).toEqual(['a2', 'a3']);
  });

  test('if it is due again while another inherited lease lasts', async () => {
    const cluster = await withQueue(0, { share: 'key', holdMs: 60_000 });
    await appendKeyed(cluster, ['a1', 'a2', 'a3', 'a4']);
    const { taken } = await cluster.wait(take(cluster, A, { max: 3, waitMs: 500 }));
    const [a1, a2, a3] = [0, 1, 2].map((offset) => ({ ...taken[0]!, first: offset, last: offset }));
    await cluster.wait(take(cluster, A, { held: [a1!, a2!], settle: [{ ...a3!, how: 'return' }], max: 0 }));
    await orderByKey(cluster);
    await cluster.wait(take(cluster, B));
    await cluster.wait(take(cluster, A, { held: [a2!], settle: acked([a1!]), max: 0 }));
    await cluster.wait(take(cluster, B));
    await redriveFromOther(cluster, 0);
    const again = await cluster.wait(take(cluster, B));
    await cluster.wait(take(cluster, A, { settle: acked([a2!]), max: 0 }));
    const meanwhile = await cluster.wait(take(cluster, A, { waitMs: 1_000 }));
    await cluster.wait(take(cluster, B, { settle: acked(again.taken), max: 0 }));
    await cluster.wait(take(cluster, A, { settle: acked(meanwhile.taken), max: 0 }));
    expect([...again.values, ...meanwhile.values, ...(await workThrough(cluster))]).toEqual(['a1', 'a3', 'a4']);
  });
});
