/** Errors on their way from a handler to the cluster's disk. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Client, type FailedAttempt, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

const QUEUE = { topic: 'mails', queue: 'send' };

/** Fails each job once, which makes it a dead letter. */
async function failAll(client: Client, count: number, errorOf: (offset: number) => unknown): Promise<void> {
  await client.admin.createTopic({ name: 'mails', partitions: 1 });
  await client.admin.ensureQueue({ topic: 'mails', name: 'send', maxDeliveries: 1 });
  const mails = client.topic('mails', utf8);
  await mails.appendBatch(Array.from({ length: count }, () => ({ value: 'x' })));
  const options = { concurrency: count, onFailed: () => undefined };
  const worker = mails.queue('send').work(({ offset }) => Promise.reject(errorOf(offset)), options);
  const isDead = async () => (await client.admin.describeQueue('mails', 'send')).partitions[0]!.dead === count;
  await Promise.race([worker.closed, eventually(isDead, { what: 'all jobs are dead', timeoutMs: 30_000 })]);
  await worker.drain();
}

async function attemptsIn(client: Client): Promise<FailedAttempt[][]> {
  let attempts: FailedAttempt[][] = [];
  await eventually(
    async () => {
      const { jobs } = await client.admin.run('exportJobs', { ...QUEUE, partition: 0 });
      attempts = jobs.map((job) => [...(job.attempts ?? [])]);
      return attempts.every(({ length }) => length > 0);
    },
    { what: 'an attempt of each job', timeoutMs: 30_000, pollMs: 200 },
  );
  return attempts;
}

test('the stack and the causes are stored, and the dead letter names the causes', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  const error = new TypeError('fetch failed', { cause: new AggregateError([new Error('refused')]) });
  await failAll(client, 2, (offset) => [error, { status: 402 }][offset]);
  expect(await attemptsIn(client)).toMatchObject([
    [{ delivery: 1, error: { name: 'TypeError', stack: error.stack, cause: { errors: [{ message: 'refused' }] } } }],
    [{ error: { message: '{"status":402}' } }],
  ]);
  const { records } = await client.topic('mails.dead', utf8).read();
  const reasons = records.map(({ headers }) => JSON.parse(Buffer.from(headers.at(-1)!.value).toString()).reason);
  expect(reasons.sort()).toEqual(['fetch failed: refused', '{"status":402}']);
});

test('more errors than one request can carry are all reported, and the worker survives', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  const messageOf = (offset: number): string => `${offset} ${'€'.repeat(1_500)} ${offset}`;
  await failAll(client, 100, (offset) => new Error(messageOf(offset)));
  const messages = (await attemptsIn(client)).map((attempts) => attempts.map(({ error }) => error.message));
  expect(messages).toEqual(Array.from({ length: 100 }, (_, offset) => [messageOf(offset)]));
});

test('errors that share their end with another one arrive whole', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  // The two faces differ in their first code unit only, and every fourth error equals the first one.
  const stackOf = (offset: number): string =>
    `${offset % 4} ${offset % 2 ? '\u{1f600}' : '\u{1fa00}'}${' at f'.repeat(900)}`;
  await failAll(client, 60, (offset) => Object.assign(new Error('down'), { stack: stackOf(offset) }));
  const stacks = (await attemptsIn(client)).map((attempts) => attempts.map(({ error }) => error.stack));
  expect(stacks).toEqual(Array.from({ length: 60 }, (_, offset) => [stackOf(offset)]));
});
