/** Whole nodes on which long polls have reached a limit: workers keep their leases and steps, and results arrive. */
// @module-tag slow
import { Agent, get } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { SUBSCRIPTIONS_PER_CONNECTION_MAX } from '../../src/protocol/index.ts';
import type { NodeServer } from '../../src/server/index.ts';
import { eventually } from '../support/eventually.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { metricOf, openCluster, openNode } from './support/real-node.ts';

afterEach(closeAll);

const HOLD_MS = 2_000;
const used = (node: NodeServer, limit: string): Promise<number> =>
  metricOf(node, `logdrive_limit_used_ratio{limit="${limit}"}`);

async function clientOf(node: NodeServer, token?: string): Promise<Client> {
  const client = await connect(node.clientUrl!, token === undefined ? {} : { auth: { token } });
  closeLater(() => client.close());
  return client;
}

/** Creates the queues `ship` and `stuck` of the topic `orders`. @returns the id of a job that `stuck` never runs. */
async function setUp(client: Client): Promise<string> {
  await client.admin.createTopic({ name: 'orders' });
  const settings = { topic: 'orders', history: true, holdMs: HOLD_MS };
  await client.admin.ensureQueue({ ...settings, name: 'stuck' });
  const { id } = await client.topic('orders', utf8).enqueue({ value: 'chair' });
  await client.admin.ensureQueue({ ...settings, name: 'ship', steps: true, from: 'latest' });
  return id;
}

/** Runs a job with steps that outlasts its lease twice, on a worker that is idle before. */
async function runLongJob(client: Client): Promise<string> {
  const orders = client.topic('orders', utf8);
  const deliveries: number[] = [];
  const worker = orders.queue('ship').work(async (job) => {
    deliveries.push(job.deliveries);
    await job.step('charge', () => true);
    await sleep(2 * HOLD_MS, undefined, { signal: job.signal });
    return await job.step('send', () => 'sent');
  });
  await sleep(100);
  const { id } = await orders.enqueue({ value: 'table' });
  await sleep(2 * HOLD_MS + 500);
  expect(deliveries).toEqual([1]);
  const status = await client.admin.run('jobResult', { topic: 'orders', queue: 'ship', job: id });
  expect(status).toMatchObject({ state: 'completed' });
  await worker.drain();
  return id;
}

test('more result() calls than a connection allows take turns, and disturb no worker of their client', async () => {
  const node = await openNode();
  const client = await clientOf(node);
  const job = await setUp(client);
  const stuck = client.topic('orders', utf8).queue('stuck');
  const results = Promise.all(Array.from({ length: 16_500 }, () => stuck.result(job)));
  await eventually(async () => (await used(node, 'connection-requests')) === 1, { what: 'a full pool' });

  const id = await runLongJob(client);
  expect(await client.topic('orders', utf8).queue('ship').result(id)).toBe('sent');
  stuck.work(() => 'done');
  expect(new Set(await results)).toEqual(new Set(['done']));
  expect(await used(node, 'connection-requests')).toBeLessThan(0.01);
});

test('forwarded waits that fill a link leave the other clients their jobs, leases and results', async () => {
  const nodes = await openCluster(2);
  const job = await setUp(await clientOf(nodes[0]!));
  const { partitions } = await nodes[0]!.broker!.run('describeTopic', { topic: 'orders' });
  const leader = nodes.find(({ nodeId }) => nodeId === partitions[0]!.leader)!;
  const api = nodes.find((node) => node !== leader)!.broker!;
  const where = { topic: 'orders', queue: 'ship' };
  const worker = {
    topic: { name: 'orders' },
    partition: 0,
    queue: 'ship',
    worker: 'ab'.repeat(16),
    bytesMax: 1_000,
    ahead: 0,
  };
  const take = { ...worker, held: [], settle: [], recordsMax: 1, waitMs: 500, isLeaving: false };
  const { id } = await (await clientOf(leader)).topic('orders', utf8).enqueue({ value: 'table' });

  const wait = { ...where, queue: 'stuck', job, waitMs: 30_000 };
  const waits = Promise.allSettled(Array.from({ length: 32_768 }, () => api.run('jobResult', wait)));
  await eventually(async () => (await used(leader, 'forwarded-requests')) === 1, { what: 'a full link' });
  await expect(api.run('jobResult', wait)).rejects.toMatchObject({
    code: 'OVERLOADED',
    message: expect.stringContaining('at most 32768'),
  });

  const { taken } = await api.take(take);
  expect(taken).toHaveLength(1);
  expect(await api.take({ ...take, held: taken })).toMatchObject({ notHeld: [] });
  await api.take({ ...take, settle: [{ ...taken[0]!, how: 'ack' }], waitMs: 0 });
  expect(await api.run('jobResult', { ...where, job: id, waitMs: 10_000 })).toMatchObject({ state: 'completed' });
  expect(await used(leader, 'forwarded-requests')).toBe(1);
  await api.run('dropJobs', { ...where, queue: 'stuck', job });
  expect((await waits).filter(({ status }) => status === 'rejected')).toEqual([]);
});

test("waits for results leave a user's quota of requests to its steps", async () => {
  const node = await openNode();
  const owner = await clientOf(node);
  const job = await setUp(owner);
  const topics = ['orders*'];
  const quota = { requestsPerSecond: 10 };
  await owner.admin.setUser({ name: 'shop', append: topics, read: topics, work: topics, quota });
  const client = await clientOf(node, (await owner.admin.createToken('shop')).token);
  const stuck = client.topic('orders', utf8).queue('stuck');
  for (let at = 0; at < 300; at++) stuck.result(job).catch(() => undefined);
  await runLongJob(client);
});

test('a user above its quota of requests keeps its lock', async () => {
  const node = await openNode();
  const owner = await clientOf(node);
  await owner.admin.createTopic({ name: 'orders' });
  await owner.admin.setUser({ name: 'shop', read: ['orders'], names: ['*'], quota: { requestsPerSecond: 10 } });
  const client = await clientOf(node, (await owner.admin.createToken('shop')).token);
  const lock = await client.lock('billing', { sessionMs: 2_000 });
  await Promise.all(Array.from({ length: 100 }, () => client.admin.describeTopic('orders')));
  await sleep(2_000);
  expect(lock.signal.reason).toBeUndefined();
});

test('long polls over HTTP that use all connections leave a reserve to workers', async () => {
  const node = await openNode({ limits: { connectionsMax: 20 } });
  const owner = await clientOf(node);
  const job = await setUp(owner);
  await owner.close();
  await sleep(100);
  const agent = new Agent({ keepAlive: true });
  closeLater(() => agent.destroy());
  const poll = (): Promise<string> =>
    new Promise((resolve, reject) => {
      const url = `${node.httpUrl}/v1/topics/orders/queues/stuck/result?job=${job}&waitMs=10000`;
      get(url, { agent }, (response) => resolve(`${response.resume().statusCode} ${response.headers.connection}`)).on(
        'error',
        reject,
      );
    });
  const polls = Array.from({ length: 20 }, poll);
  await sleep(100);
  expect(await used(node, 'limits.connectionsMax')).toBe(1);
  expect(await poll()).toBe('503 close');

  await runLongJob(await clientOf(node));
  // The connections are not kept for the next polls, so that refused ones get a turn.
  expect(await Promise.all(polls)).toContain('200 close');
});

test('hundreds of subscriptions with a backlog leave a worker of their connection its lease', async () => {
  const node = await openNode();
  const client = await clientOf(node);
  await setUp(client);
  await client.admin.createTopic({ name: 'events', partitions: 1 });
  const events = client.topic('events', utf8);
  await events.append({ value: 'x'.repeat(100_000) });
  for (let at = 0; at < 300; at++) await events.subscribe({ from: 'earliest' })[Symbol.asyncIterator]().next();
  expect(await used(node, 'connection-subscriptions')).toBe(300 / SUBSCRIPTIONS_PER_CONNECTION_MAX);
  await runLongJob(client);
});
