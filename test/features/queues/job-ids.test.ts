/** Jobs keep their identity when their topic is copied into another cluster and promoted there. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, type Job, utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { copyTopic, listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';

const QUEUE = { topic: 'orders', name: 'ship', steps: true } as const;
let brokers: readonly [TestBroker, TestBroker];
let eu: Client;
let us: Client;

beforeEach(async () => {
  brokers = [await testBroker(), await testBroker()];
  [eu, us] = [brokers[0].client(), brokers[1].client()];
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue(QUEUE);
});
afterEach(() => Promise.all(brokers.map((broker) => broker.stop())));

type Ids = Pick<Job<string>, 'id' | 'eventId'>;

const append = (client: Client, value: string): Promise<unknown> => client.topic('orders', utf8).append({ value });

/** Works on the queue until it has seen so many jobs. @returns their ids by value. */
async function idsOf(client: Client, count: number, isRejected = false): Promise<Readonly<Record<string, Ids>>> {
  const ids: Record<string, Ids> = {};
  for await (const job of client.topic('orders', utf8).queue('ship').jobs()) {
    ids[job.value] = { id: job.id, eventId: job.eventId };
    await (isRejected ? job.reject('no') : job.ack());
    if (Object.keys(ids).length === count) break;
  }
  return ids;
}

async function listed(client: Client, state: 'waiting' | 'postponed' | 'dead'): Promise<readonly string[]> {
  return (await listOf(client.admin.listJobs('orders', 'ship', { state }))).map(({ job }) => job);
}

async function promote(client: Client, ...topics: readonly string[]): Promise<void> {
  for (const topic of topics) await client.admin.promoteTopic(topic);
  await client.admin.ensureQueue({ ...QUEUE, from: 'earliest' });
}

test('a copied job keeps both ids, and a new one never gets those of a lost one', async () => {
  await append(eu, 'copied');
  await copyTopic(eu, us, 'orders');
  await append(eu, 'lost');
  // This client has cached the topic as a copy, and learns of the new timeline from the jobs alone.
  const worker = brokers[1].client();
  await worker.topic('orders').tail();
  await promote(us, 'orders');
  await append(us, 'new');
  const [before, shown] = [await idsOf(eu, 2), await listed(us, 'waiting')];
  await expect(us.admin.dropJobs('orders', 'ship', { job: before.lost!.id })).rejects.toThrow('no job of this id');
  const after = await idsOf(worker, 2);
  expect(after.copied).toEqual(before.copied);
  const { id, timelines } = await us.admin.describeTopic('orders');
  const { number } = timelines!.at(-1)!;
  expect(number).toBeGreaterThanOrEqual(2 ** 32);
  expect(id).not.toBe(timelines![0]!.number);
  expect(after.new).toEqual({ id: `${number}-0-1`, eventId: `${us.cluster.id}-${number}-0-1` });
  expect(shown).toEqual([after.copied!.id, after.new!.id]);
});

test('a stored step does not run again, the next one has the same key, and a saved id answers the job', async () => {
  const calls: string[] = [];
  const answers: unknown[] = [];
  const work = (client: Client) =>
    client
      .topic('orders', utf8)
      .queue('ship')
      .work(async (job) => {
        await job.step('charge', (key) => void calls.push(key));
        answers.push(await job.waitFor('approval'));
        await job.step('mail', (key) => void calls.push(key));
      });
  const waits = async (client: Client): Promise<boolean> => (await listed(client, 'postponed')).length === 1;
  await append(eu, 'book');
  const first = work(eu);
  await eventually(() => waits(eu), { what: 'the job to wait' });
  await first.drain();
  const [saved] = await listed(eu, 'postponed');
  for (const topic of ['orders', 'orders.steps']) await copyTopic(eu, us, topic);
  await promote(us, 'orders', 'orders.steps');
  const second = work(us);
  await eventually(() => waits(us), { what: 'the job to wait in the copy' });
  await us.topic('orders').queue('ship').answer(saved!, 'approval', 'yes');
  await eventually(async () => calls.length >= 2, { what: 'the second step' });
  await second.drain();
  expect(calls).toEqual(['charge', 'mail'].map((step) => `${eu.cluster.id}-${saved}/ship/${step}`));
  expect(answers).toEqual(['yes']);
});

test('a dead letter names the job by its id, which it has again after a redrive', async () => {
  await append(eu, 'book');
  await copyTopic(eu, us, 'orders');
  await promote(us, 'orders');
  const original = await idsOf(eu, 1);
  expect(await idsOf(us, 1, true)).toEqual(original);
  const letters = async () => (await us.topic('orders.dead').read()).records;
  await eventually(async () => (await letters()).length === 1, { what: 'the dead letter' });
  const header = (await letters())[0]!.headers.find(({ key }) => key === 'logdrive-dead')!;
  expect(JSON.parse(Buffer.from(header.value).toString()).origin).toBe(original.book!.id);
  await eventually(async () => (await listed(us, 'dead')).length === 1, { what: 'the dead job' });
  await us.admin.redriveQueue('orders', 'ship', { job: original.book!.id });
  expect(await idsOf(us, 1)).toEqual(original);
});

test('idle steps stay while their job exists or its topic is a copy, and those of a lost job go', async () => {
  await append(eu, 'copied');
  await copyTopic(eu, us, 'orders');
  await append(eu, 'lost');
  const [kept, lost] = (await listed(eu, 'waiting')).map((id) => `ship/${id}`) as [string, string];
  await us.admin.createTopic({ name: 'orders.steps', streams: true, retention: { streamIdleMs: 60_000 } });
  for (const name of [kept, lost]) await us.topic('orders.steps', utf8).stream(name).append('{}');
  const streams = async (): Promise<readonly string[]> =>
    (await listOf(us.admin.listStreams('orders.steps'))).map(({ stream }) => stream).sort();
  await brokers[1].advance(300_000);
  expect(await streams()).toEqual([kept, lost]);
  await promote(us, 'orders');
  await append(us, 'new');
  const isSwept = async (): Promise<boolean> => {
    await brokers[1].advance(120_000);
    return (await streams()).length < 2;
  };
  await eventually(isSwept, { what: 'the deletion of idle streams' });
  expect(await streams()).toEqual([kept]);
});

test('workers over HTTP get the same ids', { tags: 'slow' }, async () => {
  await using third = await testBroker({ listen: true });
  await append(eu, 'copied');
  await copyTopic(eu, third.client(), 'orders');
  await promote(third.client(), 'orders');
  await append(third.client(), 'new');
  const url = `${new URL(third.url!.replace(/^ws/, 'http')).origin}/v1/topics/orders/queues/ship/take`;
  const body = JSON.stringify({ worker: 'w', max: 2 });
  const response = await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  const { jobs } = (await response.json()) as { readonly jobs: readonly Ids[] };
  const { clusterId, number } = (await third.client().admin.describeTopic('orders')).timelines!.at(-1)!;
  const fresh = { id: `${number}-0-1`, eventId: `${clusterId}-${number}-0-1` };
  expect(jobs).toMatchObject([(await idsOf(eu, 1)).copied, fresh]);
});
