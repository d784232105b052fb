/** A follower loses the end of its log while the leader, which has the only other copy of those records, is down. */
// @module-tag slow
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { PartitionState } from '../../src/partition/state/partition-state.ts';
import { acceptEnd, StorageError } from '../../storage/index.ts';
import { framesOf } from '../sim/faults/disk-faults.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { THREE, valuesOn } from './support/clients.ts';
import { crashAll, endLater } from './support/endings.ts';
import { fileBytes, putFile, segmentsOf } from './support/files.ts';
import { Growing } from './support/growth.ts';
import { append } from './support/records.ts';
import { SimCluster } from './support/sim-cluster.ts';

const LOG = '/data/logs/0000000001';
const CATALOG_LOG = '/data/logs/0000000000';
afterEach(crashAll);

type Damage = (bytes: Uint8Array) => Uint8Array;
const positionOfPaid = (bytes: Uint8Array): number => Buffer.from(bytes).indexOf('paid');
const frameOfPaid = (bytes: Uint8Array): number => framesOf(bytes).findLast((at) => at < positionOfPaid(bytes))!;
const DAMAGES = {
  'zeros from within a frame': (bytes) => bytes.fill(0, positionOfPaid(bytes)),
  'zeros from a frame boundary': (bytes) => bytes.fill(0, frameOfPaid(bytes)),
  'a cut at a frame boundary': (bytes) => bytes.subarray(0, frameOfPaid(bytes)),
} satisfies Record<string, Damage>;
const tear: Damage = (bytes) => Buffer.concat([bytes, Buffer.from('torn')]);

async function change(cluster: SimCluster, id: string, damage: Damage, log = LOG): Promise<void> {
  const path = (await segmentsOf(cluster, id, log)).at(-1)!;
  await putFile(cluster, id, path, damage(await fileBytes(cluster, id, path)));
}

/** n1 leads, and only n1 and n2 hold the record 'paid'. n2 and n3 are down. */
async function withoutFollowers(): Promise<SimCluster> {
  const cluster = new SimCluster(THREE, { segmentBytes: 65_536 });
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t');
  await cluster.createTopic('other');
  await append(cluster, 'n1', 'early');
  await cluster.time.advance(100);
  await cluster.crash('n3');
  await append(cluster, 'n1', 'paid');
  await cluster.time.advance(600);
  // Only the regular write of the witness counts, not the one at shutdown.
  const witness = await fileBytes(cluster, 'n2', '/data/witness');
  await cluster.crash('n2');
  await putFile(cluster, 'n2', '/data/witness', witness);
  return cluster;
}

async function waiting(damage: Damage): Promise<SimCluster> {
  const cluster = await withoutFollowers();
  await cluster.crash('n1');
  await change(cluster, 'n2', damage);
  await cluster.start('n2');
  await cluster.start('n3');
  await cluster.time.advance(4_000);
  return cluster;
}

async function expectRecovered(cluster: SimCluster, ids: readonly string[]): Promise<void> {
  await cluster.ready();
  await cluster.time.advance(2_000);
  for (const id of ids) {
    expect(await valuesOn(cluster, id, 't')).toEqual(['0:early', '1:paid']);
    expect(await cluster.node(id).disk.stat(`${LOG}/doubt`)).toBeUndefined();
    expect(cluster.damageOn(id)).toBe('no damage known');
    expect(cluster.node(id).metrics.get('logdrive_partitions_in_doubt')).toBe(0);
  }
}

test.each(Object.entries(DAMAGES))('after %s, the partition waits and loses nothing', async (_, damage) => {
  const cluster = await waiting(damage);
  // The first start has cut the log and overwritten the witness.
  await cluster.crash('n2');
  await cluster.start('n2');
  await cluster.time.advance(4_000);
  await expect(append(cluster, 'n3', 'new')).rejects.toMatchObject({ code: 'NO_LEADER' });
  await cluster.start('n1');
  await expectRecovered(cluster, THREE);
});

test('zeros over both the witness and the end of a log lose nothing', async () => {
  const cluster = await withoutFollowers();
  await cluster.crash('n1');
  await change(cluster, 'n2', DAMAGES['zeros from a frame boundary']);
  await putFile(cluster, 'n2', '/data/witness', (await fileBytes(cluster, 'n2', '/data/witness')).fill(0));
  for (const id of ['n2', 'n3']) await cluster.start(id);
  await cluster.time.advance(4_000);
  await cluster.start('n1');
  await expectRecovered(cluster, THREE);
});

test('a waiting partition reports the reason and the remedy', async () => {
  const cluster = await waiting(tear);
  const report = /1 \(in doubt on n2 of n1, n2, n3\): start .* `logdrive wal accept-end DIR`/;
  expect(cluster.damageOn('n2')).toMatch(report);
  const { problems } = await cluster.wait(cluster.broker('n3').run('overview', {}));
  expect(problems.find(({ kind }) => kind === 'damage')?.text).toMatch(report);
  const { metrics, lines } = cluster.node('n2');
  expect(metrics.get('logdrive_partitions_in_doubt')).toBe(1);
  expect(lines.filter(({ message }) => message.startsWith('a partition waits'))).toMatchObject([
    { fields: { group: 1, inDoubt: ['n2'], remedy: expect.stringContaining('accept-end') } },
  ]);
});

test('the check `logs` fails until the partition can lose its leader, and does not affect readiness', async () => {
  const cluster = await withoutFollowers();
  await cluster.start('n3');
  await cluster.time.advance(2_000);
  await change(cluster, 'n2', tear);
  await cluster.start('n2');
  cluster.disconnect('n1', 'n2');
  await cluster.time.advance(5_000);
  const logs = () =>
    cluster
      .broker('n2')
      .readiness()
      .find(({ name }) => name === 'logs')!;
  expect(logs()).toMatchObject({ isOk: false, isCounted: false, detail: expect.stringMatching(/in doubt .*: 1$/) });
  cluster.connect('n1', 'n2');
  await cluster.until(() => logs().isOk, 'n2 has caught up');
  await cluster.crash('n1');
  await expectRecovered(cluster, ['n2', 'n3']);
});

test('three replicas with torn ends elect a leader', async () => {
  const cluster = await withoutFollowers();
  await cluster.crash('n1');
  for (const id of THREE) await change(cluster, id, tear);
  await cluster.startAll();
  await expectRecovered(cluster, THREE);
});

test('replicas with torn ends do not wait for one that reports the loss of its log', async () => {
  const cluster = await withoutFollowers();
  await cluster.crash('n1');
  for (const id of ['n1', 'n2']) await change(cluster, id, tear);
  await cluster.node('n3').disk.remove(`${LOG}/manifest`);
  await cluster.startAll();
  await expectRecovered(cluster, THREE);
});

test('catalogs with torn ends do not wait for an unreadable one, which is then replaced', async () => {
  const cluster = await withoutFollowers();
  await cluster.crash('n1');
  for (const id of ['n1', 'n2']) await change(cluster, id, tear, CATALOG_LOG);
  await cluster.node('n3').disk.remove(`${CATALOG_LOG}/manifest`);
  await cluster.startAll();
  await expectRecovered(cluster, THREE);
});

test('a replica with a torn end does not wait for one whose uncommitted entry is damaged', async () => {
  const cluster = await withoutFollowers();
  await expect(append(cluster, 'n1', 'uncommitted')).rejects.toMatchObject({ outcome: 'unknown' });
  await cluster.crash('n1');
  await change(cluster, 'n1', (bytes) => {
    bytes[Buffer.from(bytes).indexOf('uncommitted')]! ^= 1;
    return bytes;
  });
  await change(cluster, 'n2', tear);
  await cluster.startAll();
  await cluster.time.advance(5_000);
  await expectRecovered(cluster, THREE);
});

test('the last leader is elected again with a doubtful vote, if it has kept running', async () => {
  const cluster = await withoutFollowers();
  await cluster.time.advance(3_000);
  await change(cluster, 'n2', DAMAGES['zeros from within a frame']);
  await cluster.start('n2');
  await expectRecovered(cluster, ['n1', 'n2']);
});

test('a leader ends the doubt of a follower without an election', async () => {
  const cluster = await withoutFollowers();
  await cluster.start('n3');
  await cluster.ready();
  await cluster.start('n2');
  await cluster.time.advance(2_000);
  await cluster.crash('n2');
  await change(cluster, 'n2', tear);
  await cluster.start('n2');
  await expectRecovered(cluster, THREE);
});

test.each([
  ['a topic', LOG],
  ['the catalog', CATALOG_LOG],
])('the first replica of %s does not lead alone again after it has grown to three', async (_, log) => {
  const cluster = await Growing.of(1, { replicas: 1 });
  await cluster.append();
  for (const id of ['n2', 'n3']) await cluster.add(id);
  await cluster.run('setReplicas', { topic: 't', replicas: 3 });
  await cluster.run('startBalance', {});
  await cluster.done();
  await cluster.createTopic('other', { replicas: 3 });
  await cluster.append();
  await cluster.time.advance(1_000);
  await cluster.crash('n1');
  await change(cluster, 'n1', (bytes) => bytes.fill(0, framesOf(bytes).slice(0, 3).at(-1)! + 8), log);
  await cluster.start('n1', { nodeIds: THREE });
  await cluster.time.advance(3_000);
  await cluster.append();
  await append(cluster, 'n1', 'new', 'other');
  expect(cluster.acked.map(({ offset }) => offset)).toEqual([0, 1, 2]);
  for (const id of THREE) {
    expect(await cluster.missing(id)).toEqual([]);
    expect(cluster.damageOn(id)).toBe('no damage known');
  }
});

test.each(['intact', 'damaged'])('growth waits for a seal on a full disk, and resumes with the end %s', async (end) => {
  const cluster = await Growing.of(3, { replicas: 1 });
  const first = (await cluster.replicas())[0]![0]!;
  const other = THREE.find((id) => id !== first)!;
  await cluster.append();
  const { disk } = cluster.node(first);
  const open = disk.open.bind(disk);
  const full = vi.spyOn(disk, 'open').mockImplementation(async (path, mode) => {
    if (mode === 'create' && path.startsWith(LOG) && path.includes('.segment')) throw new StorageError('FULL', 'full');
    return open(path, mode);
  });
  const apply = vi.spyOn(PartitionState.prototype, 'apply');
  onTestFinished(() => apply.mockRestore());
  const isGrowthCommitted = (): boolean =>
    apply.mock.contexts.some((state) => state instanceof PartitionState && state.growthIndex > 0);
  await cluster.run('setReplicas', { topic: 't', replicas: 3 });
  for (let starts = 0; starts < 3; starts += 1) {
    if (starts > 0) await cluster.start(first);
    await cluster.time.advance(3_000);
    // The first replica could still lose the entry that adds a voter, so that entry must not commit.
    expect(isGrowthCommitted()).toBe(false);
    expect(await cluster.replicas()).toEqual([[first]]);
    await cluster.crash(first);
  }
  full.mockRestore();
  // The last entry that names another node is the one that makes it a voter.
  if (end === 'damaged') await change(cluster, first, (bytes) => bytes.fill(0, Buffer.from(bytes).lastIndexOf(other)));
  await cluster.start(first);
  if (end === 'damaged') {
    // Without that entry it is the sole voter, and its witness proves the loss.
    await cluster.until(() => cluster.damageOn(first).includes('stopped groups'), 'the partition has stopped');
    const { logs } = await cluster.wait(cluster.broker(first).run('listLogEnds', {}));
    await cluster.run('acceptLogEnd', { node: first, log: 1, lostEntries: logs[0]!.lostEntries }, first);
  }
  await cluster.time.advance(5_000);
  expect(isGrowthCommitted()).toBe(true);
  await cluster.append();
  await cluster.crash(first);
  await cluster.time.advance(2_000);
  await cluster.append(0, 0, other);
  expect(cluster.acked.map(({ offset }) => offset)).toEqual([0, 1, 2]);
  expect(await cluster.missing(other)).toEqual([]);
});

test('a single replica on a full disk grows to three by using the reserve', async () => {
  const space = { warnBelowBytes: 65_536, warnBelowPercent: 50, rejectBelowBytes: 65_536, rejectBelowPercent: 50 };
  const cluster = new Growing(THREE, { space });
  endLater(cluster);
  const disk = new ModelDisk({});
  cluster.node('n1').disk = disk;
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t', { replicas: 1 });
  await cluster.append();
  expect(await cluster.replicas()).toEqual([['n1']]);
  disk.capacityBytes = disk.usedBytes();
  await cluster.time.advance(1_500);
  await cluster.run('setReplicas', { topic: 't', replicas: 3 }, 'n3');
  await cluster.time.advance(6_000);
  expect(await cluster.replicas('t', 'n3')).toEqual([THREE]);
  await cluster.append(0, 0, 'n3');
  expect(await cluster.missing('n3')).toEqual([]);
});

test('a single replica serves reads while its growth waits for space, and grows afterward', async () => {
  const cluster = new Growing(THREE);
  endLater(cluster);
  const disk = new ModelDisk({});
  cluster.node('n1').disk = disk;
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t', { replicas: 1 });
  await cluster.append();
  // Releasing the reserve frees nothing.
  disk.capacityBytes = 0;
  await cluster.run('setReplicas', { topic: 't', replicas: 3 }, 'n3');
  for (let look = 0; look < 4; look += 1) {
    await cluster.time.advance(2_000);
    expect(await cluster.missing('n3')).toEqual([]);
    expect(await cluster.replicas('t', 'n3')).toEqual([['n1']]);
  }
  disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  await cluster.time.advance(8_000);
  expect(await cluster.replicas('t', 'n3')).toEqual([THREE]);
  await cluster.append(0, 0, 'n3');
  expect(await cluster.missing('n3')).toEqual([]);
});

test('after a damaged end was accepted, the old leader stops only that partition, and keeps its records', async () => {
  const cluster = await waiting(DAMAGES['zeros from a frame boundary']);
  await cluster.stop('n2');
  expect(await acceptEnd(cluster.node('n2').disk, '/data', 1)).toBe(true);
  await cluster.start('n2');
  await cluster.ready();
  await append(cluster, 'n2', 'new');
  const path = (await segmentsOf(cluster, 'n1', LOG)).at(-1)!;
  const before = await fileBytes(cluster, 'n1', path);
  for (const value of ['first start', 'second start']) {
    await cluster.start('n1');
    await cluster.until(() => cluster.damageOn('n1').includes('stopped groups: 1 ('), 'n1 has stopped the partition');
    expect(cluster.node('n1').metrics.get('logdrive_partitions_stopped')).toBe(1);
    await cluster.ready();
    await append(cluster, 'n1', value, 'other');
    await cluster.time.advance(500);
    expect((await valuesOn(cluster, 'n1', 'other')).at(-1)).toContain(value);
    await cluster.stop('n1');
    expect(await fileBytes(cluster, 'n1', path)).toEqual(before);
  }
  // The remedy of the manual: without its log, the replica rejoins.
  await cluster.node('n1').disk.rename(LOG, `${LOG}.saved`);
  await cluster.start('n1');
  await cluster.time.advance(3_000);
  expect(await valuesOn(cluster, 'n1', 't')).toEqual(['0:early', '1:new']);
});
