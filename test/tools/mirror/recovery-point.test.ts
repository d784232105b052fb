/** The recovery point covers what should be copied, and no deletion undoes what lies before it. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import {
  type BatchReadResult,
  type Client,
  type Job,
  LogError,
  nodePlatform,
  utf8,
} from '../../../src/client/index.ts';
import { setDemotion } from '../../../src/tools/copy/demotion.ts';
import type { StatusRow } from '../../../src/tools/mirror/status.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { copy, HOUR_MS, intercepted, listOf, Mirror, QUICK, Region, until, withoutRecords } from './support.ts';

const TOPICS = ['orders', 'orders.dead', 'orders.steps'];

let eu: Region;
let us: Region;

beforeEach(async () => {
  [eu, us] = await Promise.all([Region.start(), Region.start()]);
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true });
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

async function rowOf(name: string): Promise<StatusRow> {
  return (await us.status()).find(({ topic }) => topic === name)!;
}

/** A source that yields one batch per read of a topic, and none from the offset that `limit` returns. */
function upTo(topic: string, limit: () => number): (client: Client) => Client {
  return (client) =>
    intercepted(client, async (method, [name, request], call) => {
      if (method !== 'readBatches' || name !== topic) return await call();
      const { from, level } = request as { from: { offset: number }; level?: string };
      if (level !== 'any') return await call();
      if (from.offset >= limit()) throw new LogError('TIMEOUT', 'The link is too slow.');
      const read = (await call()) as BatchReadResult;
      return { ...read, batches: read.batches.slice(0, 1) };
    });
}

test('copies the deletion of steps only after the completion of their job, also after a restart', async () => {
  const streamsIn = async ({ admin }: Region): Promise<number> =>
    (await listOf(admin.listStreams('orders.steps'))).length;
  let id: string | undefined;
  const queue = eu.client.topic('orders').queue('ship');
  const worker = queue.work(async (job: Job<unknown, unknown>) => {
    await job.step('charge', () => 1);
    id = job.id;
    await job.waitFor('approval');
  });
  await eu.append('orders', 'book');
  await until('the step', () => id);
  await copy(eu, us, TOPICS);
  await queue.answer(id!, 'approval', true);
  await until('the deletion', async () => (await streamsIn(eu)) === 0);
  await worker.drain();
  let isBlocked = true;
  const source = (client: Client): Client =>
    intercepted(client, (_, [operation], call) =>
      isBlocked && operation === 'exportJobs' ? Promise.reject(new LogError('TIMEOUT')) : call(),
    );
  await using mirror = new Mirror(eu, us, { source });
  await until('the answer', async () => (await streamsIn(us)) === 2);
  await mirror.round('orders.dead');
  await mirror.round('orders.dead');
  expect(await streamsIn(us)).toBe(2);
  isBlocked = false;
  await mirror.round(...TOPICS);
  expect(await streamsIn(us)).toBe(0);
  await us.promote();
  expect(await listOf(us.admin.listJobs('orders', 'ship'))).toEqual([]);
});

test('does not pass a compaction gap before the newer record of its key is copied', async () => {
  await eu.admin.createTopic({ name: 'prices', compaction: {} });
  const set = (key: string, value: string): Promise<unknown> => eu.client.topic('prices', utf8).append({ key, value });
  await set('tea', 'old');
  await set('milk', 'kept');
  let limit = 0;
  await using mirror = new Mirror(eu, us, { source: upTo('prices', () => limit) });
  await mirror.logged('too slow');
  await mirror.round('orders');
  await until('the compaction', async () => {
    await set('tea', 'new');
    await eu.admin.snapshot('prices', 0);
    await eu.broker.advance(HOUR_MS);
    return !(await eu.values('prices')).includes('old');
  });
  limit = 2;
  await until('the gap', async () => (await us.values('prices')).includes('kept'));
  await mirror.round('orders');
  expect(await rowOf('prices')).toMatchObject({ copied: 2, syncedAtMs: undefined, stateAtMs: undefined });
  limit = Number.POSITIVE_INFINITY;
  await until('the new price', async () => (await us.values('prices')).includes('new'));
  await mirror.round('prices');
  expect(await rowOf('prices')).toMatchObject({ recoveryPointMs: expect.any(Number) });
});

test.each([
  { streams: true, before: 1, kept: ['a', 'b', 'c'] },
  { streams: false, before: 2, kept: ['a', 'c'] },
])('keeps records until the snapshot that replaces them is copied: %j', async ({ streams, before, kept }) => {
  await eu.admin.createTopic({ name: 'events', streams });
  await eu.append('events', 'a');
  await copy(eu, us, ['events']);
  const { recoveryPointMs } = await rowOf('events');
  await eu.append('events', 'b', 'c', 'snapshot');
  await eu.admin.trim('events', before);
  for (let start = 0; start < 2; start++) {
    await using mirror = new Mirror(eu, us, { source: upTo('events', () => 3) });
    await mirror.logged('too slow');
    await mirror.round('orders');
  }
  expect(await rowOf('events')).toMatchObject({ recoveryPointMs });
  await us.promote();
  expect(await us.values('events')).toEqual(kept);
});

test('stays before a trim that is not applied', async () => {
  await eu.append('orders', 'a');
  await copy(eu, us, TOPICS);
  const { recoveryPointMs } = await rowOf('orders');
  await eu.admin.trim('orders', 1);
  const target = (client: Client): Client =>
    intercepted(client, (method, _, call) => (method === 'trim' ? Promise.reject(new LogError('TIMEOUT')) : call()));
  const trimmedAtMs = Date.now();
  await copy(eu, us, TOPICS, { target });
  expect((await rowOf('orders')).recoveryPointMs).toSatisfy((ms) => ms >= recoveryPointMs! && ms <= trimmedAtMs);
});

test('waits for the steps of a topic', async () => {
  await using mirror = new Mirror(eu, us, { source: withoutRecords('orders.steps', () => true) });
  await mirror.round(...TOPICS);
  await eu.append('orders.steps', 'step');
  await mirror.logged('too slow');
  await mirror.round('orders');
  const [orders, steps] = [await rowOf('orders'), await rowOf('orders.steps')];
  expect(orders.recoveryPointMs).toBe(steps.recoveryPointMs);
  expect(orders.recoveryPointMs).toBeLessThan(orders.stateAtMs!);
});

test.each(['orders.steps', 'orders.dead'])('is unknown if --topic leaves out %s', async (omitted) => {
  const topics = TOPICS.filter((name) => name !== omitted);
  await using mirror = new Mirror(eu, us, { topics });
  await mirror.round(...topics);
  expect(await rowOf('orders')).toMatchObject({
    recoveryPointMs: undefined,
    problem: expect.stringContaining(omitted),
  });
  expect(mirror.lags!.recoveryAge().get('orders')).toBe(Number.POSITIVE_INFINITY);
});

test('is unknown for a topic that a drill has left promoted, until it is copied again', async () => {
  await using mirror = new Mirror(eu, us);
  await mirror.round(...TOPICS);
  await us.promote(['orders.steps']);
  await mirror.round('orders');
  await until('its row', async () => (await rowOf('orders.steps'))?.problem?.includes('was promoted'));
  expect(await rowOf('orders')).toMatchObject({ recoveryPointMs: undefined });
  expect(mirror.lags!.recoveryAge().get('orders.steps')).toBe(Number.POSITIVE_INFINITY);
  await us.admin.deleteTopic('orders.steps');
  await mirror.round(...TOPICS);
  await until('a healthy status', async () => (await us.status()).every(({ problem }) => problem === undefined));
  expect([...mirror.lags!.recoveryAge().values()].map(Number.isFinite)).toEqual([true, true, true]);
});

test('is not expected of topics that were switched', async () => {
  await eu.admin.createTopic({ name: 'other' });
  await using mirror = new Mirror(eu, us);
  const sides = { source: eu.client, target: us.client, topics: ['orders*'], timeoutMs: 40_000 };
  await switchOver({ env: nodePlatform, intervals: QUICK, ...sides, log: () => {}, warn: () => {} });
  await mirror.round('other');
  await until('the end of their metrics', () => mirror.lags!.recoveryAge().size === 1);
  await mirror.round('other');
  expect(await us.status()).toMatchObject([{ topic: 'other', problem: undefined }]);
});

test('stays before a pending result until the steps topic has it in the target', async () => {
  await eu.admin.run('setQueue', { topic: 'orders', queue: 'ship', history: true });
  let isBlocked = true;
  await using mirror = new Mirror(eu, us, { source: withoutRecords('orders.steps', () => isBlocked) });
  await mirror.round(...TOPICS);
  // A demoted steps topic keeps the result pending.
  await setDemotion(eu.client, await eu.admin.describeTopic('orders.steps'), { reason: 'switch', clusterId: 'us' });
  let ackedAtMs: number | undefined;
  const worker = eu.client
    .topic('orders')
    .queue('ship')
    .work(async (job: Job<unknown, unknown>) => {
      await job.ack('receipt');
      ackedAtMs = Date.now();
    });
  await eu.append('orders', 'book');
  await until('the result', () => ackedAtMs);
  await worker.drain();
  await mirror.round(...TOPICS);
  await setDemotion(eu.client, await eu.admin.describeTopic('orders.steps'), undefined);
  await mirror.logged('too slow');
  await mirror.round('orders');
  expect((await rowOf('orders')).recoveryPointMs).toBeLessThanOrEqual(ackedAtMs!);
  isBlocked = false;
  await mirror.round(...TOPICS);
  expect((await rowOf('orders')).recoveryPointMs).toBeGreaterThan(ackedAtMs!);
});

test('keeps the earlier state of a queue whose pending history a promotion would refuse', async () => {
  await eu.admin.run('setQueue', { topic: 'orders', queue: 'ship', history: true });
  await eu.append('orders', 'book');
  const result = JSON.stringify('x'.repeat(16_000));
  const row = { first: 0, last: 0, outcome: 'completed', deliveries: 1, error: '', result, progress: '' };
  let backlog: object | undefined;
  const source = (client: Client): Client =>
    intercepted(client, async (_, [operation], call) =>
      operation === 'exportJobs' ? { ...((await call()) as object), ...backlog } : await call(),
    );
  {
    await using mirror = new Mirror(eu, us, { source });
    await mirror.round(...TOPICS);
    // The jobs that were running when deliveries paused have taken the partition to 33 MiB.
    backlog = { finished: Array.from({ length: 2_150 }, (_, timeMs) => ({ ...row, timeMs })) };
    await eu.work('orders', 'ship', 1);
    await mirror.requestRound();
    await until('the problem', async () => (await rowOf('orders')).problem?.includes('unwritten history'));
  }
  await us.promote();
  expect(await us.work('orders', 'ship', 1)).toEqual(['book']);
});

test.each(['orders.steps', 'orders.dead', '(hidden)'])(
  "is unknown if the mirror's user may not see %s",
  async (hidden) => {
    const read = TOPICS.filter((name) => name !== hidden);
    const source = (client: Client): Client =>
      intercepted(client, async (method, [operation], call) => {
        if (method === 'whoami') return { name: 'mirror', read };
        if (operation === 'listTopics') {
          return { topics: (await listOf(client.admin.listTopics())).filter(({ name }) => name !== hidden) };
        }
        if (operation !== 'listQueues' || hidden !== '(hidden)') return await call();
        const { queues } = (await call()) as { queues: readonly object[] };
        return { queues: queues.map((queue) => ({ ...queue, deadLetters: hidden })) };
      });
    await using mirror = new Mirror(eu, us, { source, topics: read });
    await mirror.round(...read);
    expect(await rowOf('orders')).toMatchObject({
      recoveryPointMs: undefined,
      problem: expect.stringContaining(hidden),
    });
    expect(mirror.lags!.recoveryAge().get('orders')).toBe(Number.POSITIVE_INFINITY);
  },
);
