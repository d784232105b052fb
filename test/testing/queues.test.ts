/** Work queues in tests of applications, and on an embedded broker. */
// @module-tag slow
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { type Client, createBroker, utf8 } from '../../src/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

async function withQueue(client: Client): Promise<void> {
  await client.admin.ensureTopic({ name: 'orders' });
  await client.admin.ensureQueue({ topic: 'orders', name: 'mails' });
}

test.each([1, 3] as const)('with %i nodes, time that advances passes over the delays of retries', async (nodes) => {
  await using broker = await testBroker({ nodes });
  const client = broker.client();
  await withQueue(client);
  const deliveries: number[] = [];
  const worker = client
    .topic('orders', utf8)
    .queue('mails')
    .work((job) => {
      deliveries.push(job.deliveries);
      throw new Error('the mail server is down');
    });
  await client.topic('orders', utf8).append({ value: 'book' });
  // As the defaults have them: a second, ten, a minute, and then ten minutes each.
  for (const [at, delayMs] of [0, 1_000, 10_000, 60_000, 600_000, 600_000, 600_000, 600_000].entries()) {
    await broker.advance(delayMs);
    await eventually(() => deliveries.length >= at + 1, { what: `delivery ${at + 1}` });
  }
  const reasons: string[] = [];
  for await (const { headers } of client.topic('orders.dead').subscribe()) {
    reasons.push(JSON.parse(new TextDecoder().decode(headers[0]!.value)).reason);
    break;
  }
  expect([deliveries, reasons]).toEqual([[1, 2, 3, 4, 5, 6, 7, 8], ['the mail server is down']]);
  await worker.drain();
});

test.each([1, 3] as const)('with %i nodes, a day that passes at once takes no job from its worker', async (nodes) => {
  await using broker = await testBroker({ nodes });
  const client = broker.client();
  await withQueue(client);
  const seen: string[] = [];
  let finish = (): void => undefined;
  const worker = client
    .topic('orders', utf8)
    .queue('mails')
    .work(
      async (job) => {
        seen.push(`${job.value} ${job.deliveries}`);
        await new Promise<void>((resolve) => {
          finish = resolve;
        });
        seen.push(`done, ${job.signal.aborted ? 'lost' : 'held'}`);
      },
      { timeoutMs: 24 * 3_600_000 },
    );
  await client.topic('orders', utf8).append({ value: 'book' });
  await eventually(() => seen.length === 1, { what: 'the job' });
  await broker.advance(12 * 3_600_000);
  finish();
  await worker.drain();
  const { partitions } = await client.admin.describeQueue('orders', 'mails');
  expect(partitions).toMatchObject([{ held: 0, waiting: 0, lag: 0 }]);
  expect(seen).toEqual(['book 1', 'done, held']);
});

test('an embedded broker without a socket keeps its queues over a restart', async () => {
  const dataDir = await mkdtemp(join(tmpdir(), 'logdrive-embedded-'));
  try {
    const run = async (value: string): Promise<readonly string[]> => {
      await using broker = await createBroker({ dataDir, listen: false, log: { level: 'error' } });
      await broker.ready();
      const client = broker.client();
      await withQueue(client);
      await client.topic('orders', utf8).append({ value });
      const seen: string[] = [];
      const worker = client
        .topic('orders', utf8)
        .queue('mails')
        .work((job) => void seen.push(job.value));
      await eventually(() => seen.length > 0, { what: 'a job' });
      await worker.drain();
      return seen;
    };
    expect([await run('book'), await run('pen')]).toEqual([['book'], ['pen']]);
  } finally {
    await rm(dataDir, { recursive: true, force: true });
  }
});

test.each([1, 3] as const)('with %i nodes, ensureQueue() waits for no tick', async (nodes) => {
  await using broker = await testBroker({ nodes });
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders', partitions: 3 });
  await admin.createTopic({ name: 'orders.dead' });
  const startMs = performance.now();
  for (const name of ['a', 'b', 'c', 'd']) await admin.ensureQueue({ topic: 'orders', name });
  expect(performance.now() - startMs).toBeLessThan(100);
});
