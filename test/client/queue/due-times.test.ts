/** Every way to add a job reads its `at` as appendLater() does. */
// @module-tag slow
import { expect, test } from 'vitest';
import type { Client, WorkQueue } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

interface Scene {
  readonly client: Client;
  readonly topic: WorkQueue<number, string>;
  send(method: string, path: string, body: object): Promise<void>;
}

const DAY_MS = 86_400_000;
const HOURLY = { everyMs: 3_600_000 };

const WAYS: Readonly<Record<string, (scene: Scene, at: number) => Promise<unknown>>> = {
  'enqueue()': ({ topic }, at) => topic.enqueue({ value: 1, at }),
  'an outbox': async ({ client, topic }, at) =>
    (await client.outbox('shop', { check: () => 'commit' }).prepare({ topic, value: 1, at })).commit(),
  'schedule()': ({ client, topic }, at) => client.schedule('trial', HOURLY, { topic, value: 1, at }),
  'storeSchedule()': ({ client, topic }, at) => client.admin.storeSchedule('trial', HOURLY, { topic, value: 1, at }),
  'an HTTP parameter': ({ send }, at) => send('POST', `topics/trials/jobs?at=${at}`, { records: [{ value: '1' }] }),
  'an HTTP list': ({ send }, at) => send('POST', 'topics/trials/jobs', { jobs: [{ value: '1', at }] }),
  'an HTTP schedule': ({ send }, at) =>
    send('PUT', 'schedules/trial', { ...HOURLY, topic: 'trials', record: { value: '1', at } }),
};

test.each(Object.keys(WAYS))('%s takes a Unix time in seconds', async (way) => {
  await using broker = await testBroker({ listen: true });
  const client = broker.client();
  const topic = await client.queue<number>('trials');
  const send: Scene['send'] = async (method, path, body) => {
    const request = { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
    const response = await fetch(`${broker.url!.replace(/^ws(.*)\/v1\/ws$/, 'http$1')}/v1/${path}`, request);
    expect(response.ok, await response.text()).toBe(true);
  };
  const at = Math.floor((Date.now() + DAY_MS) / 1_000);
  await WAYS[way]!({ client, topic, send }, at);
  for (const ms of [HOURLY.everyMs, 5_000]) await broker.advance(ms);
  await broker.idle();
  const dueTimes: unknown[] = [];
  for await (const { dueMs } of topic.listJobs({ state: 'postponed' })) dueTimes.push(dueMs);
  expect(dueTimes).toEqual([at * 1_000]);
});

test('a Date that reads like a Unix time in seconds is in the past, also for a node', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  const topic = await client.queue<number>('trials');
  const job = { topic, value: 1, at: new Date('1971-01-01') };
  await (await client.outbox('shop', { check: () => 'commit' }).prepare(job)).commit();
  await client.admin.storeSchedule('trial', HOURLY, job);
  const ran: number[] = [];
  topic.work(({ value }) => void ran.push(value));
  for (const ms of [HOURLY.everyMs, 5_000]) await broker.advance(ms);
  await broker.idle();
  expect(ran).toEqual([1, 1]);
});
