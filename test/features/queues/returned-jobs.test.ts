// @module-tag slow
/** Jobs that a worker has prefetched, and returns without starting them. */
import { describe, expect, test } from 'vitest';
import type { TakenRange } from '../../../src/protocol/index.ts';
import { enqueue, poll, runAll, settle, type TestJob } from './enqueued-jobs.ts';
import { A, acked, B, changeLeader, take, withQueue } from './workers.ts';

const SURPLUS = { how: 'return', isSurplus: true } as const;
const URGENT: TestJob = ['a urgent', { priority: 31 }];

async function withLeased(settings: object, jobs: readonly TestJob[], max = 1, options = {}) {
  const cluster = await withQueue(0, { holdMs: 60_000, ...settings }, options);
  await enqueue(cluster, jobs);
  const { taken } = await poll(cluster, { max });
  return { cluster, taken };
}

describe.each<[string, object, TestJob]>([
  ['an ordered record', { order: 'key' }, 'a first'],
  ['an ordered job with a priority', { order: 'key' }, ['a first', { priority: 1 }]],
  ['a record under a limit per key', { perKey: 1 }, 'a first'],
])('%s that is returned', (_, settings, first) => {
  test('follows an urgent job of its key, and precedes the later ones', async () => {
    const { cluster, taken } = await withLeased(settings, [first, 'a second']);
    await settle(cluster, taken, SURPLUS);
    // The response was lost.
    await settle(cluster, taken, SURPLUS);
    await enqueue(cluster, [URGENT]);
    expect((await runAll(cluster)).flat()).toEqual(['a urgent', 'a first', 'a second']);
  });
});

describe('in an ordered queue', () => {
  test('an urgent job that has overtaken a returned one keeps the key under the next leader', async () => {
    const { cluster, taken } = await withLeased({ order: 'key' }, ['a first']);
    await settle(cluster, taken, SURPLUS);
    await enqueue(cluster, [URGENT]);
    await settle(cluster, (await poll(cluster)).taken, { how: 'retry', delayMs: 4_000 });
    await changeLeader(cluster);
    expect((await poll(cluster)).values).toEqual([]);
    await cluster.time.advance(4_000);
    expect((await runAll(cluster)).flat()).toEqual(['a urgent', 'a first']);
  });

  test('a job that has started before keeps its key', async () => {
    const { cluster, taken } = await withLeased({ order: 'key' }, ['a first']);
    await settle(cluster, taken, { how: 'return', reason: 'interrupted' });
    await settle(cluster, (await poll(cluster)).taken, SURPLUS);
    await enqueue(cluster, [URGENT]);
    expect((await runAll(cluster)).flat()).toEqual(['a first', 'a urgent']);
  });
});

describe.each([
  [{}, 0],
  [{}, 1],
  [{ order: 'key' }, 0],
  [{ order: 'key' }, 1],
  [{ perKey: 1 }, 0],
])('with %j and priority %i, jobs go oldest first', (settings, priority) => {
  const values = ['a 1', 'keyless', 'c 3', 'd 4', 'e 5'];
  const jobs = values.map((value): TestJob => [value, { priority }]);

  test.each(['the same', 'the next'])('after they are returned in any order, under %s leader', async (leader) => {
    const { cluster, taken } = await withLeased(settings, jobs, 3);
    const jobAt = (offset: number): TakenRange => ({ ...taken[0]!, first: offset, last: offset });
    for (const offset of [2, 0, 1]) await settle(cluster, [jobAt(offset)], SURPLUS);
    if (leader === 'the next') await changeLeader(cluster);
    expect((await runAll(cluster)).flat()).toEqual(values);
  });

  test('after a drain has overtaken their response', async () => {
    const { cluster } = await withLeased(settings, jobs, 3);
    await cluster.wait(take(cluster, A, { max: 0, isLeaving: true }));
    expect((await runAll(cluster)).flat()).toEqual(values);
  });
});

test('under the next leader, the returned jobs of a key precede its new ones', async () => {
  const values = ['a 1', 'a 2', 'a 3', 'a 4'];
  const { cluster, taken } = await withLeased({ perKey: 2 }, values, 2);
  await settle(cluster, taken, SURPLUS);
  await changeLeader(cluster);
  const running = await poll(cluster, { max: 1 }, B);
  expect([...running.values, ...(await runAll(cluster)).flat()]).toEqual(values);
});

test('the request that returns a job gets that one before newer ones', async () => {
  const { cluster, taken } = await withLeased({}, ['first', 'second']);
  const answer = await cluster.wait(take(cluster, A, { max: 1, settle: [{ ...taken[0]!, ...SURPLUS }] }));
  expect(answer.values).toEqual(['first']);
});

test('the request that frees the key of an urgent job gets that job', async () => {
  const { cluster, taken } = await withLeased({ perKey: 1 }, ['b bulk', URGENT, URGENT]);
  expect((await cluster.wait(take(cluster, A, { max: 1, settle: acked(taken) }))).values).toEqual(['a urgent']);
});
