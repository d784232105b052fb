/** While uploads keep up, a topic with a local limit leaves the disks however quiet it is, and keeps no disk full. */
// @module-tag slow
import { describe, expect, test, vi } from 'vitest';
import { StoreError } from '../../src/base/store.ts';
import { type ArchiveSettings, crc32cPortable, encodeRecordBatch } from '../../src/protocol/index.ts';
import { nameOf } from '../../storage/archive/index.ts';
import { Log, StorageError } from '../../storage/index.ts';
import { append } from '../broker/support/records.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { NODES, SEGMENT_BYTES } from './support/cluster.ts';
import { WatchedCluster } from './support/replicas.ts';

const KiB = 1024;
const KEEPING = { localMs: 1e9 };
/** Appends are refused below this much free space, and records leave early below twice as much. */
const KEPT_BYTES = 1024 * KiB;

function away(): never {
  throw new StoreError('unavailable', 'memory/ is away');
}

async function withDisks(archive: ArchiveSettings, segmentBytes = SEGMENT_BYTES, sealMs = 3_600_000) {
  const space = {
    warnBelowBytes: KEPT_BYTES,
    warnBelowPercent: 100,
    rejectBelowBytes: KEPT_BYTES,
    rejectBelowPercent: 100,
  };
  const scene = new WatchedCluster({ space, segmentBytes, archivePeriods: { lookMs: 100, retryMs: 100, sealMs } });
  const { cluster } = scene;
  const disks = new Map(NODES.map((id) => [id, new ModelDisk()]));
  for (const [id, disk] of disks) cluster.node(id).disk = disk;
  await scene.start(archive);
  const leave = (id: string, freeBytes: number): void => {
    disks.get(id)!.capacityBytes = disks.get(id)!.usedBytes() + freeBytes;
  };
  const freeOn = (id: string): number => disks.get(id)!.capacityBytes - disks.get(id)!.usedBytes();
  return { scene, cluster, leave, freeOn };
}

/** Creates the topic `u`, whose partitions are the groups from 2 on, and appends one record of each size. */
async function createOther(
  { cluster }: WatchedCluster,
  archive: ArchiveSettings,
  sizes: readonly number[],
): Promise<void> {
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'u', partitions: sizes.length, archive }));
  await cluster.time.advance(2_000);
  for (const [partition, bytes] of sizes.entries()) {
    const batch = encodeRecordBatch([{ value: Buffer.alloc(bytes) }], { nowMs: 1, crc32c: crc32cPortable });
    await cluster.wait(
      cluster.broker('n1').append({ topic: { name: 'u' }, partition, producer: undefined, redirect: false, batch }),
    );
  }
}

describe('by age', () => {
  test('a quiet topic leaves the disks entirely, and not before its limit', async () => {
    const scene = await new WatchedCluster({ tickMs: 250 }).start({ localMs: 90_000 });
    await scene.fill(2.5);
    await scene.cluster.time.advance(85_000);
    expect([scene.localOffsets, scene.replica('n1').archive.end]).toEqual([[0, 0, 0], 8]);
    await scene.cluster.time.advance(10_000);
    expect(scene.replica(scene.leader).archive.localOffset).toBe(10);
    // The segment of a follower may end with the entry that lists the object, and is then as young as that entry.
    await scene.cluster.time.advance(90_000);
    expect(scene.localOffsets).toEqual([10, 10, 10]);
    expect(await scene.read('n2')).toEqual(scene.values);
  });

  test('a trickle makes one object immediately, and the next one after a pause', async () => {
    const scene = await new WatchedCluster({ archivePeriods: { lookMs: 100, retryMs: 100, sealMs: 10_000 } }).start();
    const { cluster } = scene;
    await append(cluster, 'n1', 'first');
    await scene.evicted(1);
    for (let left = 8; left > 0; left--) {
      await append(cluster, 'n1', 'small');
      await cluster.time.advance(1_000);
    }
    expect(scene.localOffsets).toEqual([1, 1, 1]);
    await cluster.time.advance(3_000);
    expect([scene.localOffsets, scene.replica('n1').archive.count]).toEqual([[9, 9, 9], 2]);
  });

  test('a seal that has failed is repeated without that pause', async () => {
    const scene = await new WatchedCluster().start();
    using roll = vi.spyOn(Log.prototype, 'roll').mockRejectedValue(new StorageError('FULL', 'no space'));
    await append(scene.cluster, 'n1', 'first');
    await scene.cluster.time.advance(1_000);
    expect(scene.replica(scene.leader).archive.count).toBe(0);
    roll.mockRestore();
    await scene.evicted(1);
  });
});

describe('near a full disk', () => {
  test('the oldest listed segments leave until the margin is free, and the node logs that once', async () => {
    const { scene, cluster, leave, freeOn } = await withDisks(KEEPING);
    await scene.fill(12);
    await createOther(scene, KEEPING, [2 * SEGMENT_BYTES]);
    await append(cluster, 'n1', 'seals the segment', 'u');
    await scene.uploaded();
    leave('n2', 2 * KEPT_BYTES + SEGMENT_BYTES);
    await cluster.time.advance(3_000);
    expect(scene.localOffsets).toEqual([0, 0, 0]);
    for (const _ of [1, 2]) {
      leave('n2', 2 * KEPT_BYTES - 2 * SEGMENT_BYTES);
      await cluster.time.advance(5_000);
      expect(freeOn('n2')).toBeGreaterThanOrEqual(2 * KEPT_BYTES);
    }
    expect(scene.localOffsets).toEqual([0, expect.toSatisfy((offset) => offset >= 8 && offset <= 32), 0]);
    expect(scene.replica('n2', 2).archive.localOffset).toBe(0);
    expect(cluster.node('n2').lines.filter(({ message }) => message.includes('before their local limit'))).toHaveLength(
      1,
    );
    expect(await scene.read('n2')).toEqual(scene.values);
  });

  test.each([
    ['is paused', { ...KEEPING, isPaused: true }],
    ['has no local limit', { localMs: null }],
  ])('a topic that %s keeps its records', async (_, archive) => {
    const { scene, cluster, leave } = await withDisks(KEEPING);
    await scene.fill(4.5);
    await scene.uploaded();
    await scene.run('configureTopic', { archive });
    await cluster.time.advance(500);
    leave('n2', KEPT_BYTES / 2);
    leave('n3', 1.5 * KEPT_BYTES);
    await cluster.time.advance(5_000);
    expect([scene.localOffsets, scene.replica('n1').archive.end]).toEqual([[0, 0, 0], 16]);
  });

  test('a segment whose object cannot be read stays, and holds up no other partition', async () => {
    const { scene, cluster, leave } = await withDisks(KEEPING);
    await scene.fill(8);
    await createOther(scene, KEEPING, [2 * SEGMENT_BYTES]);
    await append(cluster, 'n1', 'seals the segment', 'u');
    await cluster.time.advance(1_000);
    scene.before = ({ groupId }) => groupId === 1 && away();
    leave('n2', 2 * KEPT_BYTES - SEGMENT_BYTES);
    await cluster.until(() => scene.replica('n2', 2).archive.localOffset > 0, 'the eviction of the newer segment');
    expect(scene.localOffsets).toEqual([0, 0, 0]);
  });

  test.each([
    ['every disk', NODES],
    ['one disk', ['n2']],
  ])('the active segments of quiet partitions free %s', async (_, full) => {
    const { scene, cluster, leave, freeOn } = await withDisks(KEEPING, 512 * KiB);
    await createOther(scene, { localBytes: 1 }, [KiB, ...Array<number>(6).fill(400 * KiB)]);
    for (const id of full) leave(id, KEPT_BYTES / 2);
    await cluster.time.advance(20_000);
    for (const id of full) expect(freeOn(id)).toBeGreaterThanOrEqual(2 * KEPT_BYTES);
    await scene.fill(0.25);
  });

  test('a small segment stays if larger ones free the margin', async () => {
    const { scene, cluster, leave, freeOn } = await withDisks(KEEPING, 512 * KiB);
    await createOther(scene, { localBytes: 1 }, [KiB, ...Array<number>(6).fill(400 * KiB)]);
    for (const id of NODES) leave(id, 1.5 * KEPT_BYTES);
    await cluster.time.advance(20_000);
    for (const id of NODES) expect(freeOn(id)).toBeGreaterThanOrEqual(2 * KEPT_BYTES);
    expect(scene.replica('n2', 2).archive.count).toBe(0);
  });

  test.each([
    ['every disk is nearly full', NODES, 1.5],
    ['every disk is full', NODES, 0.9],
    ['one disk is full', ['n2'], 0.9],
  ])('many partitions with small active segments leave when %s', async (_, short, keptShare) => {
    const { scene, cluster, leave, freeOn } = await withDisks(KEEPING, 512 * KiB);
    await createOther(scene, { localBytes: 1 }, Array<number>(18).fill(100 * KiB));
    for (const id of short) leave(id, Math.ceil(keptShare * KEPT_BYTES));
    await cluster.time.advance(20_000);
    for (const id of short) expect(freeOn(id)).toBeGreaterThanOrEqual(2 * KEPT_BYTES);
    await scene.fill(0.25);
  });

  test.each([300, 1_000, 2_500])('an append every %i ms makes one small object in each pause', async (everyMs) => {
    const { scene, cluster, leave } = await withDisks(KEEPING, 512 * KiB, 20_000);
    for (const id of NODES) leave(id, 1.5 * KEPT_BYTES);
    for (let leftMs = 50_000; leftMs > 0; leftMs -= everyMs) {
      await append(cluster, 'n1', 'small');
      await cluster.time.advance(everyMs);
    }
    expect(scene.replica('n1').archive.count).toBe(3);
  });

  test('a disk that stays nearly full makes one small object, and an outage no further seals', async () => {
    const { scene, cluster, leave } = await withDisks(KEEPING, 4 * SEGMENT_BYTES);
    await scene.fill(3);
    for (const id of NODES) leave(id, 1.5 * KEPT_BYTES);
    await scene.evicted(12);
    const { count } = scene.replica('n1').archive;
    for (let left = 10; left > 0; left--) {
      await append(cluster, 'n1', 'small');
      await cluster.time.advance(1_000);
    }
    expect(scene.replica('n1').archive.count).toBeLessThanOrEqual(count + 1);
    scene.before = away;
    const { length } = scene.replica(scene.leader).segments();
    for (let left = 3; left > 0; left--) {
      await scene.fill(left === 3 ? 2 : 1.25);
      await cluster.time.advance(1_000);
    }
    expect(scene.replica(scene.leader).segments()).toHaveLength(length + 1);
  });

  test('a follower that an outage has filled is freed, although its leader has space', async () => {
    const { scene, cluster, leave } = await withDisks(KEEPING);
    const [leader, full] = [scene.leader, scene.followers[0]!];
    scene.before = away;
    await scene.fill(3, leader);
    leave(full, KEPT_BYTES / 2);
    await cluster.time.advance(2_000);
    await scene.fill(6, leader);
    scene.before = () => undefined;
    await scene.evicted(12, [full]);
    // The disk stays full, and that costs the leader no further segment.
    await cluster.time.advance(5_000);
    expect(scene.replica(leader).archive.localOffset).toBeLessThanOrEqual(16);
  });

  test('a full follower keeps the records of a lost object until they are due on its leader', async () => {
    const { scene, cluster, leave, freeOn } = await withDisks(KEEPING);
    const [leader, full] = [scene.leader, scene.followers[0]!];
    await scene.fill(6, leader);
    await scene.uploaded();
    const { owner, objects } = scene.replica(leader).archive;
    const lost = nameOf(owner, [...objects][0]!);
    scene.store.objects.delete(lost);
    leave(full, KEPT_BYTES - KiB);
    await cluster.time.advance(20_000);
    // The leader has the records too, but checks their object only when they are due on its own disk.
    expect(scene.localOffsets).toEqual([0, 0, 0]);
    expect(scene.failuresOn(full)).toMatchObject([{ step: 'eviction', reason: `memory/${lost} is missing` }]);

    await scene.run('configureTopic', { archive: { localBytes: 1 } }, leader);
    await scene.evicted(12, [full]);
    expect(freeOn(full)).toBeGreaterThan(KEPT_BYTES);
    expect(await scene.read(full)).toEqual(scene.values);
  });
});
