/** Consumers report why they are stuck, and the cluster shows that to those who may read the topic. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, type MockInstance, test, vi } from 'vitest';
import { type Admin, json, type RunOptions, utf8 } from '../../../src/client/index.ts';
import { GROUP_FAILURES_MAX } from '../../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { stallCommits } from '../../features/transactions/support/stalls.ts';

const SESSION_MS = 3_000;
const ONE_RECORD = { count: 1, lastOffset: 0, badOffset: 0 };

let broker: TestBroker;
let stderr: MockInstance;
afterEach(async () => {
  await broker.stop();
  vi.restoreAllMocks();
});

async function setUp(partitions = 1, nodes: 1 | 3 = 1) {
  broker = await testBroker({ nodes });
  stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders', partitions });
  const orders = client.topic('orders', utf8);
  for (let partition = 0; partition < partitions; partition++) await orders.append({ partition, value: 'order' });
  const subscribe = (sessionMs = SESSION_MS) => orders.subscribe({ group: 'billing', sessionMs });
  function fail(error: unknown, options: RunOptions = {}, sessionMs = SESSION_MS) {
    const state = { isFailing: true, subscription: subscribe(sessionMs) };
    void state.subscription.run(() => (state.isFailing ? Promise.reject(error) : undefined), options);
    return state;
  }
  return { admin: client.admin, subscribe, fail };
}

async function failuresOf(admin: Admin) {
  const { partitions } = await admin.describeGroup('billing', { details: true });
  return partitions.flatMap(({ failure }) => failure ?? []);
}

async function problemsOf(admin: Admin) {
  return (await admin.overview()).problems.filter(({ group }) => group === 'billing').map(({ text }) => text);
}

async function adminOf(user: string, rights: object): Promise<Admin> {
  const { admin } = broker.client();
  await admin.setUser({ name: 'root', admin: true });
  await admin.setUser({ name: user, ...rights });
  return broker.client({ auth: { token: (await admin.createToken(user)).token } }).admin;
}

test('a failing batch is shown without its message, and forgotten with the save that passes it', async () => {
  const { admin, fail } = await setUp(1, 3);
  const state = fail(Object.assign(new Error('password=secret'), { code: 'ECONNREFUSED' }), {}, 30_000);
  await sleep(70_500);
  expect(await failuresOf(admin)).toEqual([{ offset: 0, records: ONE_RECORD, attempt: 9, code: 'ECONNREFUSED' }]);
  expect(await problemsOf(admin)).toEqual([
    'Group billing is stuck in partition 0 of orders: attempt 9 at offset 0 failed with ECONNREFUSED.',
  ]);
  expect(JSON.stringify([(await admin.overview()).nodes, await admin.describeGroup('billing')])).not.toContain('ECONN');
  state.isFailing = false;
  await state.subscription.caughtUp();
  await state.subscription.save();
  expect(await failuresOf(admin)).toEqual([]);
  await sleep(11_000);
  expect([await failuresOf(admin), await problemsOf(admin)]).toEqual([[], []]);
});

test('a message is cut at 1 KiB, stays text, and needs the permission to read the topic', async () => {
  const { fail } = await setUp();
  fail(new TypeError(`\u001b[2J${'€'.repeat(1_000)}`), { reportMessages: true });
  await sleep(SESSION_MS);
  const reader = await adminOf('reader', { monitor: true, read: ['orders'] });
  expect(await failuresOf(reader)).toMatchObject([{ code: 'TypeError', message: `\u001b[2J${'€'.repeat(340)}` }]);
  expect(await problemsOf(reader)).toEqual([expect.stringContaining('TypeError: \\u001b[2J€')]);
  const monitor = await adminOf('monitor', { monitor: true, append: ['orders'] });
  expect([await failuresOf(monitor), await problemsOf(monitor)]).toEqual([[], []]);
});

test('a group keeps a bounded number of failures, which end with a seek or with their member', async () => {
  const { admin, fail } = await setUp(GROUP_FAILURES_MAX + 2);
  const [first, second] = [fail('no database'), fail('no database')];
  await sleep(SESSION_MS);
  expect(await failuresOf(admin)).toHaveLength(GROUP_FAILURES_MAX);
  expect(await problemsOf(admin)).toHaveLength(1);
  second.subscription.pause();
  await first.subscription.drain();
  await sleep(SESSION_MS);
  expect(await failuresOf(admin)).toHaveLength(GROUP_FAILURES_MAX / 2 + 1);
  second.subscription.seek('earliest');
  await sleep(SESSION_MS);
  expect(await failuresOf(admin)).toEqual([]);
});

test('a fatal failure outlasts its consumers, counts each of them once, and ends with a reset', async () => {
  const { admin } = await setUp(1, 3);
  const failure = { offset: 0, attempt: 1, code: 'ValueError', isFatal: true };
  for (const consumer of ['a', 'b', 'c']) {
    const member = { group: 'billing', consumer, topics: ['orders'] };
    const { seen, partitions } = await admin.run('syncConsumer', { ...member, waitMs: 5_000 });
    const place = { topic: 'orders', partition: 0, grant: partitions[0]!.grant };
    await admin.run('savePositions', { group: 'billing', consumer, positions: [{ ...place, next: 0 }] });
    for (const failures of [[{ ...place, failure }], [{ ...place, failure }], []]) {
      await admin.run('syncConsumer', { ...member, seen, failures });
    }
    await admin.run('removeConsumer', { group: 'billing', consumer });
    await sleep(20_000);
  }
  expect(await failuresOf(admin)).toEqual([{ ...failure, attempt: 3 }]);
  expect(await problemsOf(admin)).toEqual([expect.stringContaining('attempt 3 at offset 0 failed with ValueError')]);
  await admin.run('savePositions', { group: 'billing', positions: [{ topic: 'orders', partition: 0, next: 1 }] });
  expect(await failuresOf(admin)).toEqual([]);
});

test('a stalled commit is logged, and shows its target to those who may know it', async () => {
  const { admin, subscribe } = await setUp();
  await admin.createTopic({ name: 'invoices' });
  const stall = stallCommits('billing');
  const subscription = subscribe();
  void subscription.run(({ append }) => append({ topic: 'invoices', value: '' }), {
    exactlyOnce: true,
    reportMessages: true,
  });
  await sleep(13_000);
  const stalled = { offset: 0, records: ONE_RECORD, attempt: 1, code: 'TIMEOUT', isStalled: true };
  expect(await failuresOf(admin)).toMatchObject([{ ...stalled, target: 'invoices' }]);
  expect(await problemsOf(admin)).toContainEqual(expect.stringContaining('offset 0 is stalled at topic invoices'));
  expect(stderr.mock.calls.join()).toMatch(/A commit of group "billing" .* is stalled: .* wait for topic "invoices"/);
  expect(stderr.mock.calls.join()).toContain('repeats it automatically');
  const reader = await adminOf('reader', { names: ['billing'], read: ['orders'] });
  expect(await failuresOf(reader)).toEqual([{ ...stalled, target: '(hidden)' }]);
  stall.end();
  await subscription.caughtUp();
  expect(await failuresOf(admin)).toEqual([]);
});

async function setUpBatch(values: readonly string[]) {
  broker = await testBroker();
  stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  await client.topic('orders', utf8).appendBatch(values.map((value) => ({ value })));
  return {
    admin: client.admin,
    subscribe: () => client.topic('orders', json()).subscribe({ group: 'billing', sessionMs: SESSION_MS }),
  };
}

test('a failure has the range of its batch, which begins after the position that the handler has saved', async () => {
  const { admin, subscribe } = await setUpBatch(['0', '1', '2', '3']);
  const subscription = subscribe();
  let saved = 0;
  void subscription.run(() => subscription.save({ 0: saved }).then(() => Promise.reject(new Error('a bug'))));
  await sleep(10_000);
  expect(await failuresOf(admin)).toMatchObject([{ offset: 0, records: { count: 4, lastOffset: 3 } }]);
  expect(await problemsOf(admin)).toEqual([expect.stringContaining(' at offsets 0 to 3 failed with Error.')]);
  saved = 3;
  await sleep(10_000);
  expect(await failuresOf(admin)).toMatchObject([{ offset: 3, records: { count: 1, lastOffset: 3, badOffset: 3 } }]);
});

test('the group keeps the offset of a record that the codec refuses, although it ends each consumer', async () => {
  const { admin, subscribe } = await setUpBatch(['0', '1', 'no JSON', '3']);
  for (const attempt of [1, 2]) {
    await expect(subscribe().run(() => undefined)).rejects.toMatchObject({ code: 'INVALID' });
    const records = { count: 1, lastOffset: 2, badOffset: 2 };
    expect(await failuresOf(admin)).toEqual([{ offset: 2, records, attempt, code: 'INVALID', isFatal: true }]);
  }
});
