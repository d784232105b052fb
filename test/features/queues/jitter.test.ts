/** The setting `jitterPercent`. */
// @module-tag slow
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

const MINUTE_MS = 60_000;

test.each([
  { jitterPercent: 40, retry: {}, least: 6 },
  { jitterPercent: 0, retry: {}, least: 10 },
  { jitterPercent: 40, retry: { afterMs: 10 * MINUTE_MS }, least: 10 },
])(
  'jobs that fail together are due in $least to 10 minutes on every replica: $retry',
  async ({ jitterPercent, retry, least }) => {
    await using broker = await testBroker({ nodes: 3 });
    const client = broker.client();
    const { admin } = client;
    await admin.createTopic({ name: 'orders' });
    await admin.ensureQueue({ topic: 'orders', name: 'mails', backoffMs: [10 * MINUTE_MS], jitterPercent });
    await expect(admin.setQueue('orders', 'mails', { jitterPercent: 101 })).rejects.toThrow('from 0 to 100');
    const orders = client.topic('orders', utf8);
    await Promise.all(Array.from({ length: 100 }, () => orders.append({ value: 'book' })));
    orders.queue('mails').work((job) => job.retry(retry), { concurrency: 100 });
    await broker.idle();
    const delays = async (): Promise<number[]> => {
      const all: number[] = [];
      for await (const { dueMs, createdMs } of admin.listJobs('orders', 'mails')) all.push(dueMs! - createdMs!);
      return all;
    };
    const before = await delays();
    const minutes = new Set(before.map((ms) => Math.round(ms / MINUTE_MS)));
    expect([before.length, Math.min(...minutes) >= least, Math.max(...minutes) <= 10]).toEqual([100, true, true]);
    expect(minutes.size).toBeGreaterThanOrEqual(9 - least);
    await broker.kill('leader', 'orders');
    expect(await delays()).toEqual(before);
  },
);
