/** The operation commitBatch, on simulated nodes. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { Home } from '../../../src/features/transactions/home.ts';
import { crc32c } from '../../../src/partition/index.ts';
import {
  decodeRecords,
  encodeRecordBatch,
  enqueueHeaderOf,
  MARKER_HEADER,
  type NewRecord,
  optionsIn,
  partitionOfKey,
} from '../../../src/protocol/index.ts';
import { failure, leaderOf, started, THREE, valuesOn } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { holding } from '../../broker/support/holding.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { COARSE_TICKS } from '../support/node-options.ts';

afterEach(crashAll);
afterEach(() => void vi.restoreAllMocks());

type Outputs = Readonly<Record<string, readonly NewRecord[]>>;
const value = Buffer.from('v');
const key = Buffer.from('k');

async function withTopics(ids: readonly string[] = ['n1'], options = {}): Promise<SimCluster> {
  const cluster = await started(ids, { ...COARSE_TICKS, ...options });
  for (const topic of ['in', 'out']) await cluster.createTopic(topic);
  return cluster;
}

async function joined(cluster: SimCluster, api = cluster.broker('n1'), group = 'g') {
  const run = (name: string, fields: object) => cluster.wait(api.run(name, { ...fields }));
  const member = { group, consumer: 'c' };
  const sync = api.run('syncConsumer', { ...member, topics: ['in'], waitMs: 5_000, sessionMs: 300_000 });
  const fields = { ...member, topic: 'in', partition: 0, grant: (await cluster.wait(sync)).partitions[0]!.grant };
  const send = (from: number, outputs: Outputs, more = {}) => {
    const batches = Object.values(outputs).map((records) => encodeRecordBatch(records, { nowMs: 1, crc32c }));
    return api.run(
      'commitBatch',
      { ...fields, from, next: from + 1, outputs: Object.keys(outputs), ...more },
      undefined,
      Buffer.concat(batches),
    );
  };
  const commit: typeof send = (...parameters) => cluster.wait(send(...parameters));
  const position = async () => (await cluster.wait(api.run('describeGroup', { group }))).partitions[0]?.next;
  return { run, member, send, commit, position };
}

async function recordsIn(cluster: SimCluster, name: string, partition = 0) {
  const read = { start: { kind: 'earliest' }, bytesMax: 4_000_000, waitMs: 0, level: 'any' } as const;
  const { batches } = await cluster.wait(cluster.broker('n1').read({ topic: { name }, partition, ...read }));
  return batches.flatMap((batch) => decodeRecords(batch));
}

test('commits three outputs of 1 KiB for each of 1,000 records, once, and counts them', async () => {
  const cluster = await withTopics();
  await cluster.createTopic('wide', { partitions: 3 });
  const { commit, position } = await joined(cluster);
  const records = Array.from({ length: 3_000 }, (_, n) => ({ key: Buffer.from(`${n}`), value: Buffer.alloc(1_024) }));
  const outputs = { wide: records.slice(1_000), out: records.slice(0, 1_000) };
  await commit(0, outputs, { next: 1_000 });
  expect(await failure(commit(0, outputs))).toMatchObject({ code: 'POSITION_MOVED', details: { offset: 1_000 } });
  expect(await position()).toBe(1_000);
  expect(await recordsIn(cluster, 'out')).toHaveLength(1_000);
  const keysOf = (some: readonly NewRecord[]) => some.map((record) => Buffer.from(record.key!).toString());
  for (const partition of [0, 1, 2]) {
    const own = outputs.wide.filter((record) => partitionOfKey(record.key, 3) === partition);
    expect(keysOf(await recordsIn(cluster, 'wide', partition))).toEqual(keysOf(own));
  }
  const usages = await cluster.wait(cluster.node('n1').broker!.topicUses());
  expect(usages.find(({ topic }) => topic === 'wide')).toMatchObject({ appendedRecords: 2_000 });
});

test('honors job options, and tells tombstones from empty values', async () => {
  const cluster = await withTopics();
  const { run, commit } = await joined(cluster);
  await run('createTopic', { name: 'table', compaction: { keepsEmpty: true } });
  await run('createQueue', { topic: 'out', queue: 'jobs' });
  const empty = { key, value: Buffer.alloc(0) };
  await commit(0, {
    out: [{ value }, { value, headers: [enqueueHeaderOf({ priority: 3, at: 9_000 })] }],
    table: [
      { ...empty, isNull: true },
      { ...empty, isNull: false },
    ],
  });
  await commit(1, {}, { records: [{ topic: 'out', value: 'v', maxDeliveries: 2 }] });
  const options = (await recordsIn(cluster, 'out')).map((record) => optionsIn(record, 'out'));
  expect(options).toMatchObject([undefined, { priority: 3, dueMs: 9_000 }, { maxDeliveries: 2 }]);
  expect((await recordsIn(cluster, 'table')).map(({ isNull }) => isNull)).toEqual([true, false]);
});

test('refuses output before anything is stored, and names the record', async () => {
  const cluster = await withTopics(['n1'], { recordBytesMax: 1_000, batchBytesMax: 5_000 });
  const admin = cluster.broker('n1');
  await cluster.createTopic('other');
  await cluster.wait(admin.run('createTopic', { name: 'table', compaction: { keepsEmpty: false } }));
  await cluster.wait(admin.run('createTopic', { name: 'chats', streams: true }));
  const rights = { names: ['g'], read: ['in'], append: ['out', 'other', 'table', 'chats', 'absent'] };
  await cluster.wait(admin.run('setUser', { user: 'root', admin: true }));
  await cluster.wait(admin.run('setUser', { user: 'app', ...rights }));
  const { token } = await cluster.wait(admin.run('createToken', { user: 'app' }));
  const user = await admin.login({ token, isForwarded: false, address: '', protocol: 'http' });
  const { commit, position } = await joined(cluster, user);
  const proposed = vi.spyOn(Home.prototype, 'propose');
  const good = { key, value };
  const empty = { key, value: Buffer.alloc(0) };
  const cases: readonly (readonly [string, string, ...NewRecord[]])[] = [
    ['TOPIC_NOT_FOUND', 'absent', good],
    ['TOPIC_NOT_FOUND', '.schedules', good],
    ['FORBIDDEN', 'in', good],
    ['INVALID', 'chats', good],
    ['INVALID', 'table', good, { value }],
    ['INVALID', 'table', good, empty],
    ['INVALID', 'other', good, { value, headers: [enqueueHeaderOf({ afterMs: 1 })] }],
    ['INVALID', 'table', good, { ...empty, isNull: false }],
    ['INVALID', 'table', good, { ...good, headers: [enqueueHeaderOf({ priority: 1 })] }],
    ['INVALID', 'other', good, { value, headers: [enqueueHeaderOf({ name: 'n' })] }],
    ['INVALID', 'other', good, { value, headers: [enqueueHeaderOf({ priority: 99 })] }],
    ['FORBIDDEN', 'other', good, { ...empty, headers: [{ key: MARKER_HEADER, value: Buffer.from('delete') }] }],
    ['TOO_LARGE', 'other', good, { value: Buffer.alloc(1_001) }],
  ];
  for (const [code, topic, ...records] of cases) {
    const refusal = await commit(0, { out: [good], [topic]: records }).catch((error: unknown) => error);
    expect(refusal).toMatchObject({ code, outcome: 'none', details: { topic, records: `${records.length}` } });
  }
  const tooMuch = await failure(commit(0, { out: Array(6).fill({ value: Buffer.alloc(900) }) }));
  expect([tooMuch.code, tooMuch.details.records]).toEqual(['TOO_LARGE', undefined]);
  for (const more of [{ next: 1 }, { consumer: '.' }, { outputs: [] }, { records: [{ topic: 'out', value: '' }] }])
    expect(await failure(commit(1, { out: [good] }, more))).toMatchObject({ code: 'INVALID' });
  expect(proposed).not.toHaveBeenCalled();
  expect(await position()).toBeUndefined();
});

test('needs the group and the input, and charges the quota once for all outputs', async () => {
  const cluster = await withTopics();
  const admin = cluster.broker('n1');
  await cluster.createTopic('other');
  const rights = { names: ['g'], read: ['in'], append: ['out', 'other'], quota: { appendBytesPerSecond: 100 } };
  await cluster.wait(admin.run('setUser', { user: 'root', admin: true }));
  await cluster.wait(admin.run('setUser', { user: 'app', ...rights }));
  const { token } = await cluster.wait(admin.run('createToken', { user: 'app' }));
  const user = await admin.login({ token, isForwarded: false, address: '', protocol: 'http' });
  const { commit, position } = await joined(cluster, user);
  for (const more of [{ group: 'foreign' }, { topic: 'out' }])
    expect(await failure(commit(0, {}, more))).toMatchObject({ code: 'FORBIDDEN' });
  const large = [{ value: Buffer.alloc(50_000) }];
  await commit(0, { out: large, other: large });
  const { code, outcome, details } = await failure(commit(1, { out: [{ value }] }));
  expect([code, outcome, await position()]).toEqual(['OVERLOADED', 'none', 1]);
  expect(details.retryAfterMs! / 1_000_000).toBeCloseTo(1, 1);
});

test('refuses a delayed commit after the group was reset', async () => {
  const cluster = await withTopics();
  const { run, member, commit, position } = await joined(cluster);
  await commit(0, { out: [{ value }] });
  await run('removeConsumer', member);
  await run('savePositions', { group: 'g', positions: [{ topic: 'in', partition: 0, next: 0 }] });
  await joined(cluster);
  expect(await failure(commit(0, { out: [{ value }] }))).toMatchObject({ code: 'CONSUMER_FENCED' });
  expect([await position(), await valuesOn(cluster, 'n1', 'out')]).toEqual([0, ['0:v']]);
});

test('removes spent parcels after a minute, and not after each commit', async () => {
  const cluster = await withTopics();
  const { commit } = await joined(cluster);
  const { disk } = cluster.node('n1');
  // A fenced commit is stored only in its home.
  await failure(commit(0, { out: [{ value: Buffer.from('never published') }] }, { grant: 9_999 }));
  const segments = async () => (await holding(disk, 'never published')).filter((path) => !path.includes('journal'));
  await cluster.time.advance(30_000);
  expect(await segments()).toHaveLength(1);
  await cluster.time.advance(45_000);
  expect(await segments()).toEqual([]);
});

test('a stalled commit takes one slot, blocks no other target, and survives a restart of all nodes', async () => {
  const cluster = await withTopics(THREE);
  await cluster.createTopic('lone', { replicas: 1 });
  const down = (await leaderOf(cluster, 'lone'))!;
  const up = THREE.filter((id) => id !== down);
  const homeOf = (group: string) => crc32c(Buffer.from(`${group} 0`)) % 8;
  const neighbor = Array.from({ length: 100 }, (_, n) => `g${n}`).find((name) => homeOf(name) === homeOf('g'))!;
  const stalled = await joined(cluster, cluster.broker(up[0]!));
  const other = await joined(cluster, cluster.broker(up[0]!), neighbor);
  await stalled.commit(0, { lone: [{ value }] });
  await cluster.crash(down);
  await cluster.time.advance(5_000);

  const proposed = vi.spyOn(Home.prototype, 'propose');
  const outputs = { lone: [{ value }], out: [{ value }] };
  const concurrent = await cluster.wait(Promise.all([stalled.send(1, outputs), stalled.send(1, outputs)].map(failure)));
  for (const error of [
    ...concurrent,
    await failure(stalled.commit(1, {})),
    await failure(other.commit(0, { lone: [{ value }] })),
  ])
    expect(error).toMatchObject({ code: 'TIMEOUT', outcome: 'unknown' });
  expect(proposed).toHaveBeenCalledTimes(1);
  const startMs = cluster.time.nowMs;
  await other.commit(0, { out: [{ value: Buffer.from('other') }] });
  expect(cluster.time.nowMs - startMs).toBeLessThan(500);
  expect(await stalled.position()).toBe(1);

  // The home seals its segment meanwhile, and must keep it.
  await cluster.time.advance(75_000);
  for (const id of up) await cluster.crash(id);
  await cluster.startAll();
  await cluster.time.advance(15_000);
  expect(await (await joined(cluster)).position()).toBe(2);
  expect(await valuesOn(cluster, down, 'lone')).toEqual(['0:v', '1:v']);
  expect(await valuesOn(cluster, down, 'out')).toEqual(['0:v', '1:other']);
});
