/** A client whose cached id of a topic is stale, because a failback or a restore has created the topic again. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

const STEPS = { name: 'orders.steps', streams: true } as const;

let broker: TestBroker;
let client: Client;

beforeEach(async () => {
  broker = await testBroker();
  client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  await client.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true });
  const { admin } = broker.client();
  await admin.deleteTopic(STEPS.name);
  await admin.createTopic({ ...STEPS, partitions: 3 });
});
afterEach(() => broker.stop());

test('a job runs its steps in its first attempt', async () => {
  await client.topic('orders', utf8).append({ value: 'a' });
  const outcomes: unknown[] = [];
  const queue = client.topic('orders').queue('ship');
  const worker = queue.work(async (job) => void outcomes.push(await job.step('pay', () => 'paid').catch(String)));
  await eventually(() => outcomes.length > 0, { what: 'the job' });
  await worker.drain();
  expect(outcomes).toEqual(['paid']);
});

test('a stream is read from the new topic', async () => {
  await broker.client().topic(STEPS.name, utf8).stream('s').append('new');
  const stream = client.topic(STEPS.name, utf8).stream('s');
  expect((await stream.fold((all: string, value) => all + value, '')).state).toBe('new');
});

test('a stream is followed in its partition of the new topic', async () => {
  const names = ['a', 'b', 'c', 'd'];
  for (const name of names) {
    const stream = broker.client().topic(STEPS.name, utf8).stream(name);
    await stream.append(name);
    await stream.close();
  }
  const follow = async (name: string): Promise<readonly string[]> => {
    const values: string[] = [];
    for await (const { value } of client.topic(STEPS.name, utf8).stream(name).read()) values.push(value);
    return values;
  };
  expect((await Promise.all(names.map(follow))).flat()).toEqual(names);
});

test('a delayed record is accepted for the new topic', async () => {
  const later = await client.topic(STEPS.name, utf8).stream('s').appendLater('new', { afterMs: 3_600_000 });
  expect(await later.cancel()).toBe(true);
});

test('a topic that stays deleted is reported', async () => {
  await broker.client().admin.deleteTopic(STEPS.name);
  const stream = client.topic(STEPS.name, utf8).stream('s');
  await expect(stream.append('lost')).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
});
