/** The order in which jobs with priorities and delays are dispatched. */
// @module-tag slow
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics/topics.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { partitionOfKey } from '../../../src/protocol/index.ts';
import { THREE } from '../../broker/support/clients.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { COARSE_TICKS } from '../support/node-options.ts';
import { appendTo } from './dead-letters/support/queue-cluster.ts';
import { enqueue, jobsIn, PLACE, poll, runAll, settle, type TestJob } from './enqueued-jobs.ts';
import { B, changeLeader, withQueue } from './workers.ts';

const DAY_MS = 86_400_000;
const RULES = [{}, { share: 'key' }, { perKey: 2 }, { ratePerKey: 100 }, { order: 'key' }];

const urgent = (value: string, priority = 1): TestJob => [value, { priority }];
const many = (count: number, jobOf: (at: number) => TestJob): TestJob[] =>
  Array.from({ length: count }, (_, at) => jobOf(at));
const order = async (cluster: SimCluster, options = {}): Promise<string[]> => (await runAll(cluster, options)).flat();
/** A backlog is replicated only if another node is to lead. */
const nodesFor = (isNew: boolean): readonly string[] => (isNew ? THREE : ['n1']);

describe.each(RULES)('with %o', (settings) => {
  const JOBS = ['a 0', urgent('b 1'), urgent('c 31', 31), urgent('d 1'), 'e 0', urgent('f 31', 31)];
  const EXPECTED = ['c 31', 'f 31', 'b 1', 'd 1', 'a 0', 'e 0'];

  test.each([false, true])('higher priorities go first, and equal ones in order (new leader: %s)', async (isNew) => {
    const cluster = await withQueue(0, settings);
    await enqueue(cluster, JOBS);
    if (isNew) await changeLeader(cluster);
    expect(await order(cluster)).toEqual(EXPECTED);
  });

  describe.each([false, true])('equal priorities start as they became due (new leader: %s)', (isNew) => {
    test('whether they were returned, delayed, retried or redriven', async () => {
      const cluster = await withQueue(0, { ...settings, backoffMs: [3_000] }, COARSE_TICKS);
      await enqueue(cluster, [urgent('a redriven'), urgent('b retried'), urgent('c returned')]);
      await settle(cluster, (await poll(cluster, { max: 1 })).taken, { how: 'reject' });
      await settle(cluster, (await poll(cluster, { max: 1 })).taken, { how: 'return', delayMs: 3_000 });
      await settle(cluster, (await poll(cluster, { max: 1 })).taken, { how: 'retry', delayMs: 0 });
      await enqueue(cluster, [['d delayed', { priority: 1, afterMs: 1_000 }]]);
      for (const value of ['e 0', 'f 2', 'g 4']) {
        await enqueue(cluster, [urgent(value)]);
        await cluster.time.advance(2_000);
      }
      await cluster.wait(cluster.broker('n1').run('redriveQueue', PLACE));
      await enqueue(cluster, [urgent('h 6')]);
      if (isNew) await changeLeader(cluster);
      await enqueue(cluster, [urgent('i last')]);
      expect((await order(cluster)).join()).toBe('c returned,e 0,d delayed,f 2,b retried,g 4,a redriven,h 6,i last');
    });

    test('in a backlog that takes several turns to load', async () => {
      const cluster = await withQueue(0, settings, COARSE_TICKS, nodesFor(isNew));
      // A turn files 2,000 jobs.
      const backlog = (name: string) => many(2_100, (at) => urgent(`${name}${at}`));
      const delayed = many(50, (at) => [`delayed${at}`, { priority: 1, afterMs: 5_000 - at }]);
      await enqueue(cluster, [...delayed, ...backlog('before')]);
      await cluster.time.advance(6_000);
      await enqueue(cluster, backlog('after'));
      if (isNew) await changeLeader(cluster);
      const expected = [...backlog('before'), ...delayed.toReversed(), ...backlog('after')].map(([value]) => value);
      const responses = await runAll(cluster, { max: 1_000 });
      const starts = responses.map((values) => new Set(values));
      expect(starts).toEqual(responses.map(({ length }) => new Set(expected.splice(0, length))));
      expect(expected).toEqual([]);
    });
  });

  test('a response lists its jobs by priority, prefetches them, and leaves out the lowest when it is full', async () => {
    const cluster = await withQueue(0, settings);
    await enqueue(cluster, JOBS);
    expect(await order(cluster, { max: 10, bytesMax: 1 })).toEqual(EXPECTED);
    await enqueue(cluster, JOBS);
    await cluster.time.advance(500);
    expect(await runAll(cluster, { max: 10, ahead: 9 })).toEqual([EXPECTED]);
  });

  test.each([false, true])('an urgent job overtakes a backlog of every kind (new leader: %s)', async (isNew) => {
    const cluster = await withQueue(0, settings, { keyIndexMax: 1_000 }, nodesFor(isNew));
    const kinds = [{}, { priority: 1 }, { afterMs: 100 }];
    await enqueue(cluster, [...many(6_600, (at) => [`k${at % 2_200} x`, kinds[at % 3]!])]);
    await cluster.time.advance(500);
    await enqueue(cluster, [urgent('z urgent', 2)]);
    if (isNew) await changeLeader(cluster);
    expect((await poll(cluster, { max: 1 })).values).toEqual(['z urgent']);
    await enqueue(cluster, [urgent('y urgent', 2)]);
    const { values } = await poll(cluster, { max: 1_000 }, B);
    expect([values[0], values.length]).toEqual(['y urgent', 1_000]);
  });

  test('a job keeps its priority through a retry, a sleep, a lost lease, a redrive and new leaders', async () => {
    const cluster = await withQueue(0, { ...settings, backoffMs: [100] }, COARSE_TICKS);
    await enqueue(cluster, [...many(3, (at) => urgent(`k${at} x`)), urgent('z urgent', 2)]);
    const next = async () => {
      await cluster.time.advance(300);
      const { values, taken } = await poll(cluster, { max: 1 });
      expect(values).toEqual(['z urgent']);
      return taken;
    };
    await settle(cluster, await next(), { how: 'retry' });
    await settle(cluster, await next(), { how: 'return', delayMs: 100, reason: 'sleeps in "a"' });
    await changeLeader(cluster);
    await next();
    await cluster.time.advance(5_000);
    await changeLeader(cluster);
    await settle(cluster, await next(), { how: 'reject' });
    await cluster.wait(cluster.broker('n1').run('redriveQueue', PLACE));
    await next();
  });
});

test.each(['retry', 'return'] as const)('a %s sets the priority, also on a topic without options', async (how) => {
  const cluster = await withQueue(4);
  const { taken } = await poll(cluster, { max: 2 });
  const [first, second] = [0, 1].map((offset) => [{ ...taken[0]!, first: offset, last: offset }]);
  await settle(cluster, first!, { how, delayMs: 10, priority: 1 });
  await settle(cluster, second!, { how, delayMs: 20, priority: 5 });
  await changeLeader(cluster);
  await cluster.time.advance(100);
  expect(await order(cluster)).toEqual(['m1', 'm0', 'm2', 'm3']);
});

test('priority 0 replaces the one that a job was enqueued with', async () => {
  const cluster = await withQueue(0);
  await enqueue(cluster, [urgent('high', 5), urgent('low')]);
  await settle(cluster, (await poll(cluster, { max: 1 })).taken, { how: 'retry', delayMs: 0, priority: 0 });
  expect(await order(cluster)).toEqual(['low', 'high']);
});

test.each([
  [{ how: 'ack', priority: 1 }, 'A priority needs a retry'],
  [{ how: 'return', priority: 1 }, 'A priority needs a retry'],
  [{ how: 'retry', priority: 32 }, 'priority'],
] as const)('the settlement %o is refused', async (how, message) => {
  const cluster = await withQueue(1);
  await expect(settle(cluster, (await poll(cluster)).taken, how)).rejects.toThrow(message);
});

test('keys take turns within a priority', async () => {
  const cluster = await withQueue(0, { share: 'key' });
  await enqueue(cluster, ['c 0', ...['a 1', 'a 2', 'a 3', 'b 1', 'b 2'].map((value) => urgent(value))]);
  expect(await order(cluster)).toEqual(['a 1', 'b 1', 'a 2', 'b 2', 'a 3', 'c 0']);
});

test('urgent jobs of a key at its limit hold back no other key, and get its next slot', async () => {
  const cluster = await withQueue(0, { perKey: 1 });
  await enqueue(cluster, ['a 0', 'b 0', ...many(5_000, (at) => urgent(`a ${at + 1}`))]);
  await cluster.time.advance(500);
  const { values, taken } = await poll(cluster);
  expect(values).toEqual(['a 1', 'b 0']);
  expect((await jobsIn(cluster, 'waiting'))[1]).toMatchObject({ offset: 3, blockedBy: 'per-key' });
  await settle(cluster, taken, { how: 'ack' });
  expect((await poll(cluster)).values).toEqual(['a 2']);
});

describe("with order: 'key'", () => {
  const blockOf = async (cluster: SimCluster, offset: number) => {
    const { job } = (await jobsIn(cluster, 'waiting')).find((each) => each.offset === offset)!;
    const { waitsFor } = await cluster.wait(cluster.broker('n1').run('getJob', { ...PLACE, job }));
    return waitsFor?.kind === 'worker' ? `${waitsFor.blockedBy} ${waitsFor.behind?.split('-')[2]}` : undefined;
  };

  test.each([false, true])(
    'a reminder blocks nothing, then follows the started job (new leader: %s)',
    async (isNew) => {
      const cluster = await withQueue(0, { order: 'key', backoffMs: [8_000] }, COARSE_TICKS);
      await enqueue(cluster, [['a reminder', { afterMs: 3_000 }], 'a 1', 'a 2']);
      if (isNew) await changeLeader(cluster);
      const first = await poll(cluster);
      expect(first.values).toEqual(['a 1']);
      await settle(cluster, first.taken, { how: 'retry' });
      await enqueue(cluster, [urgent('a urgent')]);
      if (isNew) await changeLeader(cluster);
      await cluster.time.advance(3_000);
      expect((await poll(cluster)).values).toEqual([]);
      expect([await blockOf(cluster, 0), await blockOf(cluster, 3)]).toEqual(['order 1', 'order 1']);
      await cluster.time.advance(5_000);
      await settle(cluster, (await poll(cluster)).taken, { how: 'ack' });
      expect([await blockOf(cluster, 0), await blockOf(cluster, 2)]).toEqual(['order 3', 'order 3']);
      expect(await runAll(cluster, { max: 10 })).toEqual([['a urgent'], ['a reminder'], ['a 2']]);
    },
  );

  test.each([false, true])('an urgent job keeps its key while it is retried (new leader: %s)', async (isNew) => {
    const cluster = await withQueue(0, { order: 'key', backoffMs: [3_000] });
    await enqueue(cluster, ['a 1', urgent('a urgent')]);
    await settle(cluster, (await poll(cluster)).taken, { how: 'retry' });
    await enqueue(cluster, [urgent('a same'), urgent('a higher', 2)]);
    if (isNew) await changeLeader(cluster);
    expect((await poll(cluster)).values).toEqual([]);
    await cluster.time.advance(3_000);
    expect(await runAll(cluster, { max: 10 })).toEqual([['a urgent'], ['a higher'], ['a same'], ['a 1']]);
  });

  test('an urgent job waits while partitions may have been added, and ends a growth that is stuck', async () => {
    const cluster = await withQueue(0, { order: 'key' });
    await enqueue(cluster, [urgent('a urgent')]);
    const { change } = Topics.prototype;
    const spy = vi.spyOn(Topics.prototype, 'change').mockImplementation(function (this: Topics, ...request) {
      return request[0].kind === 'set-partitions' ? new Promise(() => {}) : change.apply(this, request);
    });
    onTestFinished(() => spy.mockRestore());
    void cluster.broker('n1').run('setPartitions', { topic: 'mails', partitions: 2 });
    await cluster.time.advance(500);
    expect((await poll(cluster)).values).toEqual([]);
    await cluster.time.advance(5_000);
    expect((await poll(cluster)).values).toEqual(['a urgent']);
  });

  describe.each([
    { from: 1, to: 2, target: 1 },
    { from: 2, to: 3, target: 1 },
  ])('after growing from $from to $to partitions', ({ from, to, target }) => {
    const moves = (key: string): boolean =>
      partitionOfKey(Buffer.from(key), from) === 0 && partitionOfKey(Buffer.from(key), to) === target;
    const key = [...'abcdefghijklmnopqrstuvwxyz'].find(moves)!;
    const there = { partition: target };

    test('the other jobs of a key do not overtake an urgent one while it claims the key', async () => {
      const cluster = await withQueue(0, { order: 'key' });
      for (const partitions of from > 1 ? [from, to] : [to])
        await cluster.wait(cluster.broker('n1').run('setPartitions', { topic: 'mails', partitions, anyOrder: true }));
      await cluster.time.advance(2_000);
      const stays = [...'abcdefghijklmnopqrstuvwxyz'].find((each) => partitionOfKey(Buffer.from(each), to) === 0)!;
      await enqueue(cluster, [`${stays} 1`, urgent(`${stays} urgent`)]);
      await cluster.time.advance(2_000);
      expect(await order(cluster)).toEqual([`${stays} urgent`, `${stays} 1`]);
    });

    test.each([false, true])('a reminder blocks nothing, and never overlaps (new leaders: %s)', async (isNew) => {
      const cluster = await withQueue(0, { order: 'key', holdMs: 600_000 }, COARSE_TICKS);
      const run = cluster.broker('n1').run.bind(cluster.broker('n1'));
      const elect = async (): Promise<void> => {
        const { partitions } = await cluster.wait(run('describeTopic', { topic: 'mails' }));
        for (const { partition, leader } of isNew ? partitions : [])
          await cluster.wait(run('transferLeader', { topic: 'mails', partition, to: leader === 'n1' ? 'n2' : 'n1' }));
      };
      if (from > 1) await cluster.wait(run('setPartitions', { topic: 'mails', partitions: from, anyOrder: true }));
      await enqueue(cluster, [
        [`${key} reminder`, { afterMs: 60_000 }],
        [`${key} later`, { afterMs: DAY_MS }],
      ]);
      await cluster.wait(run('setPartitions', { topic: 'mails', partitions: to, anyOrder: true }));
      await cluster.time.advance(2_000);
      await enqueue(cluster, [`${key} 1`, `${key} 2`], target);
      const first = await poll(cluster, { ...there, waitMs: 5_000 });
      expect(first.values).toEqual([`${key} 1`]);
      await cluster.time.advance(60_000);
      await elect();
      expect((await poll(cluster, { waitMs: 3_000 }, B)).values).toEqual([]);
      expect((await jobsIn(cluster, 'waiting'))[0]).toMatchObject({ partition: 0, blockedBy: 'added-partition' });
      await settle(cluster, first.taken, { how: 'ack' }, there);
      const reminder = await poll(cluster, { waitMs: 3_000 }, B);
      expect(reminder.values).toEqual([`${key} reminder`]);
      await elect();
      expect((await poll(cluster, { ...there, waitMs: 3_000 })).values).toEqual([]);
      await settle(cluster, reminder.taken, { how: 'ack' }, { worker: B });
      expect((await poll(cluster, { ...there, waitMs: 3_000 })).values).toEqual([`${key} 2`]);
    });
  });
});

test('a job that is appended without options waits behind urgent ones', async () => {
  const cluster = await withQueue(0);
  await appendTo(cluster, 'mails', [{ value: Buffer.from('plain') }]);
  await enqueue(cluster, [urgent('urgent')]);
  expect(await order(cluster)).toEqual(['urgent', 'plain']);
});

test.each([
  ['busy', ['first', 'last', 'delayed']],
  ['damaged', ['first', 'delayed', 'last']],
] as const)('if the log is %s when a due time is looked up, the order is %j', async (kind, expected) => {
  const cluster = await withQueue(0);
  await enqueue(cluster, [urgent('first'), ['delayed', { priority: 1, afterMs: 500 }], urgent('last')]);
  await cluster.time.advance(1_000);
  const lookup = vi
    .spyOn(Reads.prototype, 'offsetOfTime')
    .mockResolvedValueOnce({ kind, file: 'segment', position: 0 });
  onTestFinished(() => lookup.mockRestore());
  await changeLeader(cluster);
  expect(await order(cluster)).toEqual(expected);
});

test('a queue that is created later starts jobs as they became due', async () => {
  const cluster = await withQueue(0);
  await enqueue(cluster, [urgent('first'), ['third', { priority: 1, afterMs: 500 }], urgent('second')]);
  await cluster.time.advance(1_000);
  await enqueue(cluster, [urgent('last')]);
  await cluster.wait(cluster.broker('n1').run('createQueue', { ...PLACE, queue: 'late' }));
  expect(await order(cluster, { queue: 'late' })).toEqual(['first', 'second', 'third', 'last']);
});
