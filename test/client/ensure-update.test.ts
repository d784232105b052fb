/** The option `update` of ensureTopic() and ensureQueue(). */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

const UPDATE = { update: true };
const QUEUE = { topic: 'orders', name: 'mails' };

test('processes that start at once leave the highest retention and number of partitions', async () => {
  await using broker = await testBroker({ nodes: 3 });
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders', retention: { maxRecords: 1 } });
  const all = [5, 9, 3, 2];
  await Promise.all(all.map((maxRecords) => admin.ensureTopic({ name: 'orders', retention: { maxRecords } }, UPDATE)));
  await Promise.all(
    all.map((partitions) => admin.ensureTopic({ name: 'orders', partitions }, { update: { addPartitions: true } })),
  );
  const { retention, partitions } = await admin.ensureTopic({ name: 'orders' }, UPDATE);
  expect([retention.maxRecords, partitions.length]).toEqual([9, 9]);
});

test('a raise that arrives after a higher one lowers nothing', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders', retention: { maxRecords: 1 } });
  for (const maxRecords of [9, 5]) await admin.run('setRetention', { topic: 'orders', maxRecords, raiseOnly: true });
  expect((await admin.describeTopic('orders')).retention).toEqual({ maxRecords: 9 });
});

test('lowering one limit does not undo a concurrent raise of another', async () => {
  await using broker = await testBroker({ nodes: 3 });
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders', retention: { maxRecords: 10, maxAgeMs: 100, settled: true } });
  await Promise.all([
    admin.ensureTopic({ name: 'orders', retention: { maxRecords: 20, settled: false } }, UPDATE),
    admin.ensureTopic({ name: 'orders', retention: { maxAgeMs: 50 } }, { update: { lowerRetention: true } }),
  ]);
  expect((await admin.ensureTopic({ name: 'orders' }, UPDATE)).retention).toEqual({ maxRecords: 20, maxAgeMs: 50 });
});

test('irreversible changes are reported until they are allowed, and omitted limits stay', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders', retention: { maxAgeMs: 100, maxRecords: 10 } });
  const retention = { maxAgeMs: 50, maxRecords: 20, maxBytes: 1e9, settled: true };
  const spec = { name: 'orders', partitions: 2, retention };
  expect((await admin.ensureTopic(spec)).retention).toEqual({ maxAgeMs: 100, maxRecords: 10 });
  const raised = await admin.ensureTopic(spec, UPDATE);
  expect([raised.retention, raised.differences.length]).toEqual([{ maxAgeMs: 100, maxRecords: 20 }, 4]);
  const update = { lowerRetention: true, addPartitions: true };
  expect((await admin.ensureTopic({ ...spec, streams: true }, { update })).differences).toEqual([]);
  const longer = await admin.ensureTopic({ name: 'orders', retention: { maxAgeMs: 70 } }, UPDATE);
  expect(longer.retention).toEqual({ ...retention, maxAgeMs: 70 });
  const kept = await admin.ensureTopic({ name: 'orders', retention: { settled: false } }, UPDATE);
  expect(kept.retention).toEqual({ ...longer.retention, settled: undefined });
});

test('replicas are added, but never removed', async () => {
  await using broker = await testBroker({ nodes: 3 });
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders', replicas: 1 });
  await admin.ensureTopic({ name: 'orders', replicas: 3 }, UPDATE);
  await eventually(
    async () => (await admin.ensureTopic({ name: 'orders', replicas: 1 }, UPDATE)).differences[0]?.actual === 3,
    { what: 'three replicas' },
  );
  await expect(admin.ensureTopic({ name: 'orders', replicas: 5 }, UPDATE)).rejects.toMatchObject({ code: 'INVALID' });
});

test("a queue gets the settings of one of its processes, and keeps the operator's", async () => {
  await using broker = await testBroker({ nodes: 3 });
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders' });
  await admin.ensureQueue({ ...QUEUE, paused: true }, UPDATE);
  await expect(admin.ensureQueue({ ...QUEUE, maxDeliveries: 2 })).rejects.toMatchObject({ code: 'QUEUE_EXISTS' });
  await Promise.all(
    [2, 3, 4].map((count) =>
      broker.client().admin.ensureQueue({ ...QUEUE, from: 'latest', maxDeliveries: count, backoffMs: [count] }, UPDATE),
    ),
  );
  const queue = await admin.describeQueue('orders', 'mails');
  expect(queue).toMatchObject({ paused: true, from: 'earliest', backoffMs: [queue.maxDeliveries] });
});

test('only a difference needs the permission `manage`', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders', retention: { maxRecords: 5 } });
  await admin.ensureQueue(QUEUE);
  await admin.setUser({ name: 'mailer', work: ['orders'] });
  const own = broker.client({ auth: { token: (await admin.createToken('mailer')).token } }).admin;
  await own.ensureTopic({ name: 'orders', retention: { maxRecords: 5 } }, UPDATE);
  await own.ensureQueue(QUEUE, UPDATE);
  await expect(own.ensureTopic({ name: 'orders', retention: { maxRecords: 6 } }, UPDATE)).rejects.toThrow('`manage`');
  await expect(own.ensureQueue({ ...QUEUE, maxDeliveries: 2 }, UPDATE)).rejects.toThrow('`manage`');
});

test.each([
  { spec: { compaction: {} }, why: 'it is compacted' },
  { spec: { streams: true }, why: 'it has streams' },
])('the warning about more partitions does not advise addPartitions if $why', async ({ spec, why }) => {
  await using broker = await testBroker();
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  const { admin } = broker.client();
  for (const partitions of [1, 2]) await admin.ensureTopic({ name: 'prices', partitions, ...spec });
  expect(write.mock.calls.join()).toContain(`1, not 2. None can be added, because ${why}.`);
});
