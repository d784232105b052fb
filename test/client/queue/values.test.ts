/** The values of jobs through a cluster, and the promises that handlers return inside their results. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { type Client, json, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';

const ID = 1669859068457630241n;

async function start(nodes: 1 | 3 = 1): Promise<Client> {
  const broker = await testBroker({ nodes });
  onTestFinished(() => broker.stop());
  return broker.client();
}

/** Sends nothing for a second, and fails the first time for `failing`. */
function mailer(failing?: unknown): { sent: unknown[]; send: (to: unknown) => Promise<unknown> } {
  const sent: unknown[] = [];
  let hasFailed = false;
  const send = async (to: unknown): Promise<unknown> => {
    await sleep(1_000);
    if (to === failing && !hasFailed) {
      hasFailed = true;
      throw new Error('not sent');
    }
    sent.push(to);
    return to;
  };
  return { sent, send };
}

test('a long integer keeps its digits in a job, its step, progress, answer and result', async () => {
  const client = await start(3);
  // Some partitions have another leader than the node that gets the request.
  await client.admin.createTopic({ name: 'posts', partitions: 3 });
  const queue = await client.queue<{ id: bigint }>('posts');
  queue.work(async (job) => {
    const step = await job.step('read', () => job.value.id + 1n);
    const answer = await job.waitFor('reply');
    job.progress({ at: step });
    return [step, answer];
  });
  for (const key of 'abcdef') {
    const { id } = await queue.enqueue({ key, value: { id: ID } });
    await queue.answer(id, 'reply', -ID);
    expect(await queue.result(id)).toEqual([ID + 1n, -ID]);
    await sleep(2_000);
    expect(await queue.getJob(id)).toMatchObject({ value: { id: ID }, progress: { at: ID + 1n } });
  }
  expect(await listOf(queue.listJobs({ state: 'completed' }))).toHaveLength(6);
});

test('a forwarded record keeps its digits', async () => {
  const client = await start();
  await client.admin.createTopic({ name: 'clicks' });
  await client.topic('clicks', utf8).append({ value: `{"id":${ID}}` });
  const topic = client.topic('clicks', json());
  const [record] = await listOf(topic.subscribe({ from: 'earliest', to: 'tail' }));
  await topic.append({ value: record!.value });
  const texts = await listOf(client.topic('clicks', utf8).subscribe({ from: 'earliest', to: 'tail' }));
  expect(texts.map(({ value }) => value)).toEqual([`{"id":${ID}}`, `{"id":${ID}}`]);
});

test('a Set is refused in a job, a schedule, an answer and progress, and omitted from a result', async () => {
  const client = await start();
  const queue = await client.queue('mails');
  const value = { to: new Set(['ada']) };
  const refusal = { code: 'INVALID', message: expect.stringContaining('value.to is an instance of Set') };
  await expect(queue.enqueue({ value })).rejects.toMatchObject(refusal);
  const record = { topic: client.topic('mails', json()), value };
  await expect(client.schedule('digest', { everyMs: 60_000 }, record)).rejects.toMatchObject(refusal);
  const { id } = await queue.enqueue({ value: 1 });
  await expect(queue.answer(id, 'reply', value)).rejects.toMatchObject(refusal);
  queue.work((job) => {
    expect(() => job.progress(value)).toThrow('value.to is an instance of Set');
    return value;
  });
  await expect(queue.result(id)).rejects.toMatchObject({ code: 'RESULT_UNAVAILABLE' });
  expect(await queue.getJob(id)).toMatchObject({ state: 'completed', deliveries: 1, resultOmitted: 'not JSON' });
});

test('a job and a step wait for the promises that they return, and fail with them', async () => {
  const queue = await (await start()).queue<string[]>('mails');
  const { send } = mailer('bob');
  const handlers = [
    () => ['ada', 'bob'].map(send),
    async () => ({ sent: ['ada'].map(send), nested: Promise.resolve([send('cy')]) }),
  ];
  queue.work((job) => handlers[job.offset]?.() ?? job.step('send', () => job.value.map(send)), {
    onFailed: () => undefined,
  });
  const ids: string[] = [];
  for (let count = 0; count < 3; count++) ids.push((await queue.enqueue({ value: ['di'] })).id);
  const results = await Promise.all(ids.map((id) => queue.result(id)));
  expect(results).toEqual([['ada', 'bob'], { sent: ['ada'], nested: ['cy'] }, ['di']]);
  expect(await queue.getJob(ids[0]!)).toMatchObject({ deliveries: 2 });
});

test('a generator fails its job, and a getter that throws does not', async () => {
  const queue = await (await start()).queue<boolean>('mails', { maxDeliveries: 1 });
  const unreadable = {
    get total(): number {
      throw new Error('not loaded');
    },
  };
  queue.work((job) => (job.value ? (function* () {})() : unreadable), { onFailed: () => undefined });
  const resultOf = async (value: boolean): Promise<unknown> => queue.result((await queue.enqueue({ value })).id);
  await expect(resultOf(true)).rejects.toMatchObject({ code: 'JOB_FAILED' });
  await expect(resultOf(false)).rejects.toMatchObject({ code: 'RESULT_UNAVAILABLE' });
});

test.each(['map', 'forEach'] as const)('a batch comes again if a callback of %s() fails', async (method) => {
  const client = await start();
  await client.admin.createTopic({ name: 'mails' });
  const topic = client.topic('mails', utf8);
  await topic.append({ value: 'ada' });
  const { sent, send } = mailer('ada');
  const subscription = topic.subscribe({ group: 'mailer', from: 'earliest' });
  const running = subscription.run(({ records }) => records[method](({ value }) => send(value)));
  await subscription.caughtUp();
  expect(sent).toEqual(['ada']);
  await subscription.close();
  await running;
});

test('delivery waits for the promises that onGained returns in a list', async () => {
  const client = await start();
  await client.admin.createTopic({ name: 'mails' });
  const topic = client.topic('mails', utf8);
  await topic.append({ value: 'ada' });
  const { sent, send } = mailer();
  const subscription = topic.subscribe({ group: 'mailer', from: 'earliest', onGained: (gained) => gained.map(send) });
  for await (const _ of subscription) break;
  expect(sent).toEqual([0]);
});

test('a scheduled run is repeated if a promise in its list fails', async () => {
  const client = await start();
  const { sent, send } = mailer('ada');
  await client.schedule('digest', { cron: '0 0 29 2 *' }, () => ['ada'].map(send));
  await client.runSchedule('digest');
  await eventually(() => sent.length === 1, { what: 'the run is repeated', timeoutMs: 600_000 });
});
