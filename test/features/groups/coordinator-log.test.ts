/** The log under consumer groups: bounded, quick to open, and written on a full disk too. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import type { PositionUpdate } from '../../../src/protocol/index.ts';
import { append, failure, started, THREE } from '../../broker/support/clients.ts';
import { crashAll, endLater } from '../../broker/support/endings.ts';
import { FaultyDisk } from '../../broker/support/faulty-disk.ts';
import { SimCluster, type SimNode } from '../../broker/support/sim-cluster.ts';

afterEach(crashAll);

const MiB = 1024 * 1024;
/** As much as an hour of saves of a hundred partitions, once a second. */
const SAVES = 400;
const NOTE = 'n'.repeat(4_000);

function positionsAt(next: number, partitions: number): readonly PositionUpdate[] {
  return Array.from({ length: partitions }, (_, partition) => ({ topic: 'orders', partition, next, note: NOTE }));
}

async function nextOf(cluster: SimCluster, on: string): Promise<readonly (number | undefined)[]> {
  const { partitions } = await cluster.wait(cluster.broker(on).run('describeGroup', { group: 'billing' }));
  return [...new Set(partitions.map(({ next }) => next))];
}

/** Bytes of the largest log of a node. */
async function largestLog({ disk }: SimNode): Promise<number> {
  let most = 0;
  for (const { name } of await disk.list('/data/logs')) {
    let bytes = 0;
    for (const file of await disk.list(`/data/logs/${name}`)) {
      bytes += (await disk.stat(`/data/logs/${name}/${file.name}`))?.bytes ?? 0;
    }
    most = Math.max(most, bytes);
  }
  return most;
}

test('millions of bytes of saves leave little, and a node that was away gets their result', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders', { partitions: 10, replicas: 1 });
  const save = (next: number): Promise<object> =>
    cluster.wait(cluster.broker('n1').run('savePositions', { group: 'billing', positions: positionsAt(next, 10) }));
  await save(1);
  await cluster.crash('n3');
  for (let next = 2; next <= SAVES; next += 1) {
    await save(next);
    // Upkeep comes once a second.
    if (next % 20 === 0) await cluster.time.advance(1_000);
  }
  await cluster.start('n3');
  await cluster.ready();
  for (const node of ['n1', 'n2']) await cluster.wait(cluster.broker('n3').run('drainNode', { node }));
  // A node has the lag of the groups that it leads.
  while ((await cluster.wait(cluster.node('n3').broker!.features.groups.lags())).length === 0)
    await cluster.time.advance(100);
  expect(await nextOf(cluster, 'n3')).toEqual([SAVES]);
  for (const id of THREE) expect(await largestLog(cluster.node(id))).toBeLessThan(4 * MiB);
});

test('positions are saved while the disks are too full for records', async () => {
  const space = { warnBelowBytes: 8 * MiB, warnBelowPercent: 50, rejectBelowBytes: 2 * MiB, rejectBelowPercent: 20 };
  const cluster = new SimCluster(THREE, { segmentBytes: 65_536, space });
  endLater(cluster);
  const disks = THREE.map((id) => {
    const disk = new FaultyDisk();
    cluster.node(id).disk = disk;
    return disk;
  });
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('orders');
  const save = (next: number): Promise<object> =>
    cluster.wait(cluster.broker('n1').run('savePositions', { group: 'billing', positions: positionsAt(next, 1) }));
  await save(1);
  for (const disk of disks) disk.freeBytes = MiB;
  await cluster.time.advance(2_000);
  expect(await cluster.wait(failure(append(cluster, 'orders', ['x'])))).toMatchObject({ code: 'STORAGE_FULL' });
  await save(2);
  await cluster.wait(cluster.broker('n2').run('acquireLock', { lock: 'nightly', owner: 'a' }));
  expect(await nextOf(cluster, 'n2')).toEqual([2]);
});
