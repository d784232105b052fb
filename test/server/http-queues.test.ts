/** Work queues over HTTP, on a real node: everything that a program without the client library needs. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { closeAll } from './support/closing.ts';
import { call, startNode } from './support/real-node.ts';
import type { Answer } from './support/test-http.ts';

const take = (worker: string, more: object = {}, signal?: AbortSignal) =>
  call('POST /v1/topics/orders/queues/mails/take', { worker, ...more }, signal);

interface Job {
  readonly partition: number;
  readonly offset: number;
  readonly grant: number;
  readonly value: string;
  readonly deliveries: number;
}

const placeOf = ({ partition, offset, grant }: Job) => ({ partition, offset, grant });
const valuesOf = ({ json }: Pick<Answer, 'json'>): string[] => json.jobs.map((job: Job) => job.value).sort();
const append = (partition: number, ...values: string[]) =>
  call(`POST /v1/topics/orders/records?partition=${partition}`, { records: values.map((value) => ({ value })) });

async function openJobs(): Promise<readonly number[]> {
  const { partitions } = (await call('GET /v1/topics/orders/queues/mails')).json;
  return partitions.map(({ held, waiting, lag }: Record<string, number>) => held! + waiting! + lag!);
}

beforeEach(async () => {
  await startNode();
  await call('POST /v1/topics', { name: 'orders', partitions: 3 });
  await call('POST /v1/topics/orders/queues', { queue: 'mails', holdMs: 1_500, backoffMs: [100] });
});
afterEach(closeAll);

describe('a worker', () => {
  test('gets jobs of all partitions, settles them, and gets the next', async () => {
    await append(0, 'a0', 'a1');
    await append(2, 'c0');
    const first = await take('w1', { max: 2 });
    expect(first).toMatchObject({ status: 200, json: { notHeld: [], holdMs: 1_500 } });
    const [job] = first.json.jobs;
    const { id } = (await call('GET /v1/topics/orders')).json;
    expect(job).toEqual({
      id: `${id}-${job.partition}-${job.offset}`,
      eventId: `${(await call('GET /v1/cluster')).json.clusterId}-${job.id}`,
      partition: expect.any(Number),
      offset: expect.any(Number),
      grant: expect.any(Number),
      deliveries: 1,
      isLastAttempt: false,
      timestamp: expect.any(Number),
      key: null,
      value: expect.any(String),
      headers: {},
    });
    const second = await take('w1', { max: 9, settle: first.json.jobs.map(placeOf) });
    expect([...valuesOf(first), ...valuesOf(second)].sort()).toEqual(['a0', 'a1', 'c0']);
    await take('w1', { max: 0, settle: second.json.jobs.map(placeOf) });
    expect(await openJobs()).toEqual([0, 0, 0]);
  });

  test('that has no job and wants none is answered as any other', async () => {
    await append(0, 'a0');
    const answer = await take('w1', { max: 0, held: [] });
    expect(answer).toMatchObject({ status: 200, json: { jobs: [], notHeld: [], holdMs: 1_500 } });
  });

  test('waits for the first record in any partition', async () => {
    for (const partition of [0, 1, 2]) {
      const waiting = take('w1', { waitMs: 10_000 });
      // An answer without a job ends a wait after a third of the hold.
      await new Promise((resolve) => setTimeout(resolve, 50));
      await append(partition, `new in ${partition}`);
      const answer = await waiting;
      expect(valuesOf(answer)).toEqual([`new in ${partition}`]);
      await take('w1', { max: 0, settle: answer.json.jobs.map(placeOf) });
    }
    expect((await take('w1', { waitMs: 100 })).json.jobs).toEqual([]);
  });

  test('gets no more jobs than it wants when all partitions have some at once', async () => {
    const waiting = take('w1', { waitMs: 10_000 });
    await new Promise((resolve) => setTimeout(resolve, 50));
    await Promise.all([append(0, 'a'), append(1, 'b'), append(2, 'c')]);
    const one = await waiting;
    expect(one.json.jobs).toHaveLength(1);
    const others = await take('w2', { max: 9, waitMs: 500 });
    expect([...valuesOf(one), ...valuesOf(others)].sort()).toEqual(['a', 'b', 'c']);
    expect(others.json.jobs.map((job: Job) => job.deliveries)).toEqual([1, 1]);
  });

  test('gets a job again that it does not name, and keeps one that it names', async () => {
    await append(1, 'a');
    const lost = await take('w1');
    const again = await take('w1');
    expect(again.json.jobs).toEqual(lost.json.jobs);
    const held = again.json.jobs.map(placeOf);
    for (let at = 0; at < 4; at += 1) {
      expect((await take('w1', { held, waitMs: 1_000 })).json).toEqual({
        jobs: [],
        notHeld: [],
        unavailable: [],
        holdMs: 1_500,
        topicId: expect.any(Number),
      });
      expect((await take('w2')).json.jobs).toEqual([]);
    }
    // Silent for too long: another worker has it.
    const other = await take('w2', { waitMs: 400, partition: 1 });
    const { jobs } = other.json.jobs.length > 0 ? other.json : await waitForJob('w2');
    expect(jobs).toMatchObject([{ value: 'a', deliveries: 2 }]);
    expect((await take('w1', { held, max: 0 })).json.notHeld).toEqual(held);
    expect((await take('w1', { settle: held, max: 0 })).json.notHeld).toEqual(held);
  });

  test('decides how a job ends', async () => {
    await append(0, 'retry', 'reject', 'return');
    const { jobs } = (await take('w1', { max: 3 })).json;
    const settle = jobs.map((job: Job) => ({ ...placeOf(job), how: job.value, reason: 'as its value says' }));
    const returned = await take('w1', { settle, partition: 0 });
    expect(returned.json.jobs).toMatchObject([{ value: 'return', deliveries: 1 }]);
    const held = returned.json.jobs.map(placeOf);
    expect((await take('w1', { held, waitMs: 450 })).json.jobs).toMatchObject([{ value: 'retry', deliveries: 2 }]);
  });

  test('gets a dead letter again under its first id, and none of another queue', async () => {
    await call('POST /v1/topics/orders/queues', { queue: 'other' });
    await append(0, 'a');
    const first = await take('w1');
    await take('w1', { max: 0, settle: first.json.jobs.map((job: Job) => ({ ...placeOf(job), how: 'reject' })) });
    const other = 'POST /v1/topics/orders/queues/other/take';
    const [done] = (await call(other, { worker: 'w1' })).json.jobs;
    await call(other, { worker: 'w1', max: 0, settle: [placeOf(done)] });
    const redrive = () => call('POST /v1/topics/orders/queues/mails/redrive', {});
    await eventually(async () => (await redrive()).json.records === 1, { what: 'the dead letter' });
    const again = await take('w1', { waitMs: 400 });
    expect(again.json.jobs).toMatchObject([{ id: first.json.jobs[0].id, value: 'a', deliveries: 1 }]);
    expect((await call(other, { worker: 'w1', waitMs: 400 })).json.jobs).toEqual([]);
    const { partitions } = (await call('GET /v1/topics/orders/queues/other')).json;
    expect(partitions[0]).toMatchObject({ held: 0, lag: 0 });
  });

  test('that hangs up while it waits leaves later records to others', async () => {
    const client = new AbortController();
    const waiting = take('w1', { waitMs: 10_000 }, client.signal).catch((error) => error.name);
    await new Promise((resolve) => setTimeout(resolve, 100));
    client.abort();
    expect(await waiting).toBe('AbortError');
    await new Promise((resolve) => setTimeout(resolve, 100));
    await append(0, 'a');
    expect(valuesOf(await take('w2', { waitMs: 400 }))).toEqual(['a']);
  });
});

async function waitForJob(worker: string): Promise<{ readonly jobs: readonly Job[] }> {
  for (;;) {
    const { json } = await take(worker, { waitMs: 400 });
    if (json.jobs.length > 0) return json;
  }
}

const job = { partition: 0, offset: 0, grant: 1 };

test('requests that do not fit are refused', async () => {
  const refused: readonly [code: string, body: object][] = [
    ['INVALID', {}],
    ['INVALID', { worker: 7 }],
    ['INVALID', { worker: 'w1', max: -1 }],
    ['INVALID', { worker: 'w1', most: 1 }],
    ['INVALID', { worker: 'w1', held: [{ partition: 0, offset: 0 }] }],
    ['INVALID', { worker: 'w1', held: Array(1_001).fill(job) }],
    ['INVALID', { worker: 'w1', settle: [{ ...job, how: 'drop' }] }],
    ['INVALID', { worker: 'w1', settle: [{ ...job, how: 'retry', afterMs: '1' }] }],
    ['PARTITION_NOT_FOUND', { worker: 'w1', partition: 9 }],
    ['PARTITION_NOT_FOUND', { worker: 'w1', held: [{ ...job, partition: 9 }] }],
  ];
  for (const [code, body] of refused) {
    const { json } = await call('POST /v1/topics/orders/queues/mails/take', body);
    expect(json, JSON.stringify(body).slice(0, 100)).toMatchObject({ code, outcome: 'none' });
  }
});

test('an unknown queue or topic is refused', async () => {
  const unknown = await call('POST /v1/topics/orders/queues/none/take', { worker: 'w1' });
  expect([unknown.status, unknown.json.code]).toEqual([404, 'QUEUE_NOT_FOUND']);
  const missing = await call('POST /v1/topics/none/queues/mails/take', { worker: 'w1' });
  expect([missing.status, missing.json.code]).toEqual([404, 'TOPIC_NOT_FOUND']);
});

test('a worker reports a whole error as an object, as a traceback, or as a long reason', async () => {
  await call('POST /v1/topics/orders/queues/mails/settings', { holdMs: 600_000 });
  await append(0, 'a', 'b', 'c');
  const jobs: Job[] = [];
  await eventually(
    async () => {
      jobs.push(...(await take('w1', { max: 3, partition: 0, held: jobs.map(placeOf) })).json.jobs);
      return jobs.length === 3;
    },
    { what: 'all jobs' },
  );
  const traceback = `Traceback:\n${'  File "worker.py"\n'.repeat(200)}KeyError: 'url'`;
  const error = { name: 'IOError', message: 'no image', cause: { name: 'Timeout', message: 'after 5 s' } };
  const failures = [{ error }, { reason: 'no url', error: traceback }, { reason: traceback }];
  const settle = jobs.map((job) => ({ ...placeOf(job), how: 'reject', ...failures[job.offset] }));
  const refused = await take('w1', { max: 0, settle: [{ ...settle[0], how: 'ack', error }] });
  expect([refused.status, refused.json.code]).toEqual([400, 'INVALID']);
  expect((await take('w1', { max: 0, settle })).status).toBe(200);
  let exported: { readonly error: string; readonly attempts?: unknown }[] = [];
  await eventually(
    async () => {
      exported = (await call('GET /v1/topics/orders/queues/mails/state/0')).json.jobs;
      return exported.every(({ attempts }) => Array.isArray(attempts));
    },
    { what: 'their attempts' },
  );
  expect(exported).toMatchObject([
    { error: 'no image: after 5 s', attempts: [{ worker: 'w1', delivery: 1, error }] },
    { error: 'no url', attempts: [{ error: { message: 'no url', stack: traceback } }] },
    { attempts: [{ error: { message: traceback } }] },
  ]);
});
