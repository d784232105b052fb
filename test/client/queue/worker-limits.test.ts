/** Workers at the ends of their settings, under rate limits, and with handlers that fail in unusual ways. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { activeFields, inTrace, removeOpenTelemetry } from '../../support/open-telemetry.ts';

async function queueOf(client: Client, name: string, jobs: number, settings = {}, partitions = 1) {
  await client.admin.createTopic({ name, partitions });
  await client.admin.ensureQueue({ topic: name, name: 'send', backoffMs: [100], ...settings });
  const topic = client.topic(name, utf8);
  for (let partition = 0; partition < partitions; partition += 1) {
    await topic.appendBatch(Array.from({ length: jobs }, () => ({ key: 'ann', value: name, partition })));
  }
  return topic.queue('send');
}

test('a worker with the highest concurrency completes a fan-out and its retries', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  const done = new Set<number>();
  const worker = (await queueOf(client, 'mails', 1)).work(
    async (job) => {
      if (job.offset === 0) await client.topic('mails', utf8).appendBatch(Array(3_000).fill({ value: 'mail' }));
      if (job.offset % 500 === 1 && job.deliveries === 1) await job.retry();
      else done.add(job.offset);
    },
    { concurrency: 1_000 },
  );
  await eventually(() => done.size === 3_001, { what: 'all jobs' });
  await worker.drain();
});

test.each([
  { settings: { ratePerSecond: 2 }, partitions: 1, concurrency: 4, bulkMs: 30, least: 19 },
  { settings: { ratePerSecond: 2 }, partitions: 3, concurrency: 4, bulkMs: 70, least: 18 },
  { settings: { ratePerSecond: 2 }, partitions: 1, concurrency: 1, bulkMs: 220, least: 16 },
  { settings: { ratePerSecond: 2 }, partitions: 1, concurrency: 1, bulkMs: 1_400, least: 7 },
  { settings: { ratePerKey: 2 }, partitions: 1, concurrency: 4, bulkMs: 30, least: 17 },
])('a queue gets its rate beside a busy queue of lower priority: %j', async (scene) => {
  const { settings, partitions, concurrency, bulkMs, least } = scene;
  await using broker = await testBroker();
  const client = broker.client();
  const queues = [await queueOf(client, 'urgent', 50, settings, partitions), await queueOf(client, 'bulk', 2_000)];
  let urgent = 0;
  const handler = async ({ topic }: { readonly topic: string }): Promise<void> => {
    if (topic === 'urgent') urgent += 1;
    await sleep(topic === 'urgent' ? 5 : bulkMs);
  };
  const worker = client.work(queues, handler, { concurrency, strict: true });
  await sleep(10_000);
  await worker.drain();
  expect(urgent).toBeGreaterThanOrEqual(least);
  expect(urgent).toBeLessThanOrEqual(21);
});

test('a job that the application hands back still counts toward the rate', async () => {
  await using broker = await testBroker();
  let deliveries = 0;
  const worker = (await queueOf(broker.client(), 'mails', 1, { ratePerSecond: 2 })).work((job) => {
    deliveries += 1;
    return job.handBack();
  });
  await sleep(2_750);
  await worker.drain();
  expect(deliveries).toBe(6);
});

test.each(['throws', 'returns', 'throws in a step'])(
  'a handler that %s a revoked proxy fails only its job',
  async (how) => {
    await using broker = await testBroker();
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    const [errors, deliveries]: [unknown[], number[]] = [[], []];
    const worker = (await queueOf(broker.client(), 'mails', 1, { steps: true })).work(
      (job) => {
        if (deliveries.push(job.deliveries) > 1) return undefined;
        if (how === 'throws') throw proxy;
        return how === 'returns' ? proxy : job.step('send', () => Promise.reject(proxy));
      },
      { onFailed: (_, error) => errors.push(error) },
    );
    await sleep(1_000);
    await worker.drain();
    expect([errors, deliveries]).toEqual([[expect.any(Error)], [1, 2]]);
  },
);

test('onFailed runs in the trace of its job', async () => {
  onTestFinished(removeOpenTelemetry);
  await using broker = await testBroker();
  const traceOf = (digit: string) => ({ traceparent: `00-${digit.repeat(32)}-${digit.repeat(16)}-01` });
  const queue = await inTrace(traceOf('a'), () => queueOf(broker.client(), 'mails', 1));
  const seen = new Promise((resolve) => {
    const onFailed = (): void => resolve(activeFields());
    inTrace(traceOf('b'), () => queue.work(() => Promise.reject(new Error('no')), { onFailed }));
  });
  expect(await seen).toEqual(traceOf('a'));
});
