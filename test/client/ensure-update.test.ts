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

test('without update, applications that start at once each get the limits that they name', async () => {
  await using broker = await testBroker({ nodes: 3 });
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders', retention: { maxRecords: 1, maxAgeMs: 100, maxBytes: 1e9 } });
  const all = [{ maxRecords: 9 }, { maxRecords: 5, maxAgeMs: 50 }, { maxAgeMs: 200 }];
  await Promise.all(all.map((retention) => broker.client().admin.ensureTopic({ name: 'orders', retention })));
  const { retention } = await admin.ensureTopic({ name: 'orders', retention: { maxRecords: 2 } });
  expect(retention).toEqual({ maxRecords: 9, maxAgeMs: 200, maxBytes: 1e9 });
});

test('only a literal {} lifts all limits, and no later call brings one back', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  const limits = { maxAgeMs: 100, settled: true };
  await admin.createTopic({ name: 'orders', retention: limits });
  expect((await admin.ensureTopic({ name: 'orders' })).retention).toEqual(limits);
  expect((await admin.ensureTopic({ name: 'orders', retention: { maxAgeMs: undefined } })).retention).toEqual(limits);
  expect((await admin.ensureTopic({ name: 'orders', retention: {} })).retention).toEqual({});
  expect((await admin.ensureTopic({ name: 'orders', retention: limits })).retention).toEqual({});
});

test.each(['tombstoneRetentionMs', 'minLagMs'])('a longer %s is refused before any change', async (period) => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'prices', compaction: { [period]: 5_000 }, retention: { maxRecords: 1 } });
  await admin.ensureTopic({ name: 'prices', compaction: { [period]: 4_000 } });
  const spec = { name: 'prices', compaction: { [period]: 6_000 }, retention: {} };
  for (const update of [false, true]) {
    await expect(admin.ensureTopic(spec, { update })).rejects.toThrow(`setCompaction('prices', { ${period}: 6000 })`);
  }
  expect((await admin.ensureTopic({ name: 'prices', compaction: {} })).retention).toEqual({ maxRecords: 1 });
});

test('the defaults of a queue raise no retention, but a given keepDeadMs does', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  const { admin } = client;
  const names = ['mails', 'mails.dead', 'first', 'second'];
  for (const name of names) await admin.createTopic({ name, retention: { maxAgeMs: 5_000 } });
  await admin.createTopic({ name: 'mails.steps', streams: true, retention: { streamIdleMs: 5_000 } });
  await admin.ensureQueue({ topic: 'mails', name: 'other', steps: true });
  await (await client.queue('mails', { from: 'earliest' })).set({ deadLetters: 'first' });
  await (await client.queue('bills', { keepDeadMs: 9_000 })).set({ deadLetters: 'second' });
  const topics = await Promise.all([...names, 'mails.steps'].map((name) => admin.describeTopic(name)));
  const kept = topics.map(({ retention }) => retention.maxAgeMs ?? retention.streamIdleMs);
  expect(kept).toEqual([5_000, 5_000, 5_000, 9_000, 5_000]);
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
  expect((await admin.ensureTopic(spec)).retention).toEqual({ maxAgeMs: 100, maxRecords: 20 });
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
  await own.ensureTopic({ name: 'orders', retention: { maxRecords: 4 } });
  for (const retention of [{ maxRecords: 6 }, {}]) {
    await expect(own.ensureTopic({ name: 'orders', retention })).rejects.toMatchObject({
      code: 'FORBIDDEN',
      message: expect.stringMatching(/maxRecords is 5.*logdrive topic set orders.*or pass the stored retention/),
    });
  }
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

test('a user with a permission on some streams learns that the topic keeps less', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'chats', streams: true, retention: { maxAgeMs: 1_000 } });
  await admin.setUser({ name: 'acme', read: ['chats/acme*'], append: ['chats/acme*'] });
  const user = broker.client({ auth: { token: (await admin.createToken('acme')).token } });
  await user.admin.ensureTopic({ name: 'chats', retention: { maxAgeMs: 1_000 } });
  const raising = user.admin.ensureTopic({ name: 'chats', retention: { maxAgeMs: 2_000 } });
  await expect(raising).rejects.toMatchObject({ code: 'FORBIDDEN' });
});

test('the retention of a copy is not raised, because its mirror would lower it again', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  const mirror = { source: 'eu:4437', clusterId: 'eu', topicId: 900, epoch: 1 };
  const timelines = [{ clusterId: 'eu', number: 900, firstOffsets: [] }];
  await admin.run('createTopic', { name: 'orders', retention: { maxAgeMs: 1_000 }, mirror, timelines });
  const spec = { name: 'orders', retention: { maxAgeMs: 2_000 } };
  await expect(admin.ensureTopic(spec)).rejects.toThrow('is a copy of eu:4437');
  await admin.promoteTopic('orders');
  expect((await admin.ensureTopic(spec)).retention.maxAgeMs).toBe(2_000);
});
