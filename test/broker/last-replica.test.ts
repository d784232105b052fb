/** A partition is reduced to one replica only when that one is intact, because no peer can repair it afterward. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { killAll } from './support/endings.ts';
import { damageFile, segmentsOf } from './support/files.ts';
import { Growing, MIB } from './support/growth.ts';

afterEach(killAll);

const LOG = '/data/logs/0000000001';
const NODES = ['n1', 'n2'];
const SMALL_SEGMENTS = 65_536;

/** Topic "t" has 180 kB on both nodes, and reads come from the disk. */
async function filled(segmentBytes: number): Promise<Growing> {
  const cluster = await Growing.of(2, { replicas: 2 }, () => ({ segmentBytes, cacheBytesMax: 1 }));
  for (let left = 30; left > 0; left -= 1) await cluster.append(0, 6_000);
  await cluster.time.advance(500);
  return cluster;
}

function reduce(cluster: Growing, replicas = 1): Promise<object> {
  return cluster.run('reduceReplicas', { topic: 't', replicas, force: true });
}

/** Damages another record on each node, so that the one that stays needs a repair. */
async function damageRecords(cluster: Growing): Promise<void> {
  for (const [at, id] of NODES.entries()) {
    await damageFile(cluster, id, (await segmentsOf(cluster, id, LOG))[0]!, 15_000 + 24_000 * at);
  }
}

async function damageSnapshot(cluster: Growing, id: string): Promise<void> {
  const names = (await cluster.node(id).disk.list(LOG)).map(({ name }) => name);
  const snapshots = names.filter((name) => name.startsWith('snapshot-')).sort();
  await damageFile(cluster, id, `${LOG}/${snapshots.at(-1)}`, 40);
}

test.each([
  ['a sealed', SMALL_SEGMENTS],
  ['the active', MIB],
])('damage in %s segment that nobody has read is repaired first', async (_, segmentBytes) => {
  const cluster = await filled(segmentBytes);
  await damageRecords(cluster);
  await reduce(cluster);
  await cluster.done();
  await cluster.time.advance(2_000);
  expect([(await cluster.replicas())[0]!.length, await cluster.missing()]).toEqual([1, []]);
});

test('damage is also repaired before a removal leaves one replica', async () => {
  const cluster = await filled(SMALL_SEGMENTS);
  await reduce(cluster, 2);
  await damageRecords(cluster);
  await cluster.run('removeNode', { node: 'n2' });
  await cluster.until(() => cluster.stateOf('n2') === undefined, 'n2 has left');
  expect([await cluster.replicas(), await cluster.missing()]).toEqual([[['n1']], []]);
});

test.each([
  ['n1', 'n2'],
  ['n2', 'n1'],
])('if a snapshot on %s is damaged, the replica on %s stays', async (damaged, intact) => {
  const cluster = await filled(SMALL_SEGMENTS);
  await damageSnapshot(cluster, damaged);
  await reduce(cluster);
  await cluster.done();
  expect([await cluster.replicas(), await cluster.missing()]).toEqual([[[intact]], []]);
});

test('both replicas stay while neither is intact, and the status says why', async () => {
  const cluster = await filled(SMALL_SEGMENTS);
  for (const id of NODES) await damageSnapshot(cluster, id);
  await reduce(cluster);
  await cluster.time.advance(8_000);
  await cluster.status(({ waitsFor }) => waitsFor?.endsWith('is damaged.') === true);
  expect((await cluster.replicas())[0]).toHaveLength(2);
});

test('a later reduction does not rely on the verification of an earlier one', async () => {
  const cluster = await filled(SMALL_SEGMENTS);
  await reduce(cluster);
  await cluster.done();
  await cluster.run('setReplicas', { topic: 't', replicas: 2 });
  await cluster.done();
  await damageRecords(cluster);
  await reduce(cluster);
  await cluster.done();
  await cluster.time.advance(2_000);
  expect(await cluster.missing()).toEqual([]);
});
