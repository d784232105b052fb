// @module-tag slow
/** The limit on the running jobs of a whole queue. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import type { QueueSettings } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

/** Three workers for 30 jobs, each of which runs until it is finished or aborted. */
async function setUp(settings: Partial<QueueSettings>, nodes: 1 | 3 = 1) {
  const broker = await testBroker({ nodes });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'exports' });
  await admin.ensureQueue({ topic: 'exports', name: 'run', ...settings });
  await client
    .topic('exports', utf8)
    .appendBatch(Array.from({ length: 30 }, (_, at) => ({ key: `k${at % 5}`, value: 'a' })));
  const running = new Map<string, () => void>();
  const counts = { most: 0, started: 0 };
  for (let workers = 0; workers < 3; workers += 1) {
    broker
      .client()
      .topic('exports')
      .queue('run')
      .work(
        ({ id, signal }) =>
          new Promise<void>((resolve) => {
            const finish = (): void => {
              running.delete(id);
              resolve();
            };
            running.set(id, finish);
            signal.addEventListener('abort', finish);
            counts.started += 1;
            counts.most = Math.max(counts.most, running.size);
          }),
      );
  }
  const finishAll = async (): Promise<void> => {
    for (const finish of [...running.values()]) finish();
    await sleep(100);
  };
  await sleep(500);
  return { broker, admin, running, counts, finishAll };
}

test.each([{}, { perKey: 1 }, { share: 'key' }, { order: 'key' }] as const)(
  'uses all slots and no more with %o',
  async (rules) => {
    const { counts, finishAll } = await setUp({ concurrency: 3, ...rules });
    for (let round = 1; round <= 5; round += 1) {
      expect(counts).toEqual({ most: 3, started: 3 * round });
      await finishAll();
    }
  },
);

test('holds across a failover, and while running jobs are dropped', async () => {
  const { broker, admin, counts } = await setUp({ concurrency: 2 }, 3);
  await broker.kill('leader', 'exports');
  await sleep(1_000);
  expect(await admin.dropJobs('exports', 'run', { state: 'running' })).toBe(2);
  await eventually(() => counts.started === 4, { what: 'the next two jobs' });
  expect(counts.most).toBe(2);
});

test('applies a lowered limit as jobs finish, and can be removed', async () => {
  const { admin, running, finishAll } = await setUp({ concurrency: 4 });
  await admin.setQueue('exports', 'run', { concurrency: 1 });
  expect(running.size).toBe(4);
  await finishAll();
  expect(running.size).toBe(1);
  await admin.setQueue('exports', 'run', { concurrency: null });
  await eventually(() => running.size > 4, { what: 'more running jobs' });
});

test('excludes several partitions', async () => {
  const { admin } = await setUp({ concurrency: 1 });
  await expect(admin.setPartitions('exports', 2)).rejects.toThrow('needs one partition');
  await admin.setQueue('exports', 'run', { concurrency: null });
  await admin.setPartitions('exports', 2);
  await expect(admin.setQueue('exports', 'run', { concurrency: 1 })).rejects.toThrow('a topic with one partition');
});
