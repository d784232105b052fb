// @module-tag slow
/** Uploads and eviction in a cluster: no record leaves a disk before the archive is known to have it. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { StoreError } from '../../src/base/store.ts';
import { ObjectList } from '../../src/partition/archive/object-list.ts';
import { crc32cPortable, encodeRecordBatch } from '../../src/protocol/index.ts';
import { nameOf } from '../../storage/archive/index.ts';
import { acceptEnd, isBad, repairDirectory, verifyFiles } from '../../storage/index.ts';
import { damageFile, fileBytes, putFile, segmentsOf } from '../broker/support/files.ts';
import { append } from '../broker/support/records.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { NODES, SEGMENT_BYTES } from './support/cluster.ts';
import { LOG, WatchedCluster } from './support/replicas.ts';

const MiB = 1024 * 1024;
const RESERVE = '/data/reserve';
/** Limits that upload everything and evict nothing. */
const KEEPING = { localMs: 1e9 };
const EVICTING = { localMs: 1, isPaused: false };

function away(): never {
  throw new StoreError('unavailable', 'memory/ is away', { cause: { secretAccessKey: 'hunter2' } });
}

function hang(): Promise<never> {
  return new Promise(() => undefined);
}

function gate(): { readonly opened: Promise<void>; open(): void } {
  let open = (): void => undefined;
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  return { opened, open };
}

function createOther({ cluster }: WatchedCluster, partitions: number): Promise<unknown> {
  return cluster.wait(cluster.broker('n1').run('createTopic', { name: 'u', partitions, archive: { localMs: 1 } }));
}

function listedNames(scene: WatchedCluster, id = scene.leader): string[] {
  const { archive } = scene.replica(id);
  return [...archive.objects].map((object) => nameOf(archive.owner, object));
}

async function expectHistory(scene: WatchedCluster, from = 0): Promise<void> {
  for (const id of NODES) expect(await scene.read(id, from)).toEqual(scene.values.slice(from));
}

describe('before a segment leaves a disk', () => {
  test('the leader reads its object back, and lists none that the store has altered', async () => {
    const scene = await new WatchedCluster().start();
    scene.before = ({ kind, name }) => kind === 'read' && scene.store.objects.get(name)!.fill(0, 10, 20);
    await scene.fill(5);
    await scene.cluster.time.advance(2_000);
    expect([listedNames(scene), scene.localOffsets]).toEqual([[], [0, 0, 0]]);
    expect(scene.failuresOn(scene.leader)).toHaveLength(1);
    scene.before = () => undefined;
    await scene.evicted(12);
    await expectHistory(scene);
  });

  test('each replica reads the object through its own store', async () => {
    const scene = await new WatchedCluster().start();
    const [blind, other] = scene.followers as [string, string];
    scene.before = ({ id }) => id === blind && away();
    await scene.fill(6);
    await scene.evicted(12, [scene.leader, other]);
    await scene.cluster.time.advance(2_000);
    expect(scene.replica(blind).archive.localOffset).toBe(0);
    expect(scene.waitingSecondsOn(blind)).toBeGreaterThanOrEqual(2);
    scene.before = () => undefined;
    await scene.evicted(12);
  });

  test.each(['missing', 'altered'])('the leader replaces an object that is %s by then', async (fault) => {
    const scene = await new WatchedCluster().start(KEEPING);
    await scene.fill(6);
    await scene.uploaded();
    const [lost] = listedNames(scene) as [string];
    if (fault === 'missing') scene.store.objects.delete(lost);
    else scene.store.objects.get(lost)!.fill(0, 10, 20);
    await scene.run('configureTopic', { archive: EVICTING });
    await scene.evicted(12);
    expect([...scene.replica('n1').archive.objects][0]).toMatchObject({ firstOffset: 0, generation: 1 });
    expect(scene.failuresOn(scene.leader)).toMatchObject([{ reason: `memory/${lost} was lost, and is replaced` }]);
    await expectHistory(scene);
  });

  test('a stored snapshot lists the object, so an accepted loss of the end forgets no evicted record', async () => {
    const scene = await new WatchedCluster().start(KEEPING);
    const { cluster } = scene;
    // The rows follow all records, in the active segment. No further row is added.
    scene.before = away;
    await scene.fill(5);
    scene.before = () => undefined;
    await scene.uploaded();
    scene.before = ({ kind }) => kind === 'create' && away();
    await scene.run('configureTopic', { archive: EVICTING });
    await scene.evicted(12);
    await cluster.time.advance(500);
    await append(cluster, 'n1', 'lost');
    for (const id of NODES) await cluster.stop(id);
    for (const id of NODES) {
      const active = (await segmentsOf(cluster, id, LOG)).at(-1)!;
      await putFile(cluster, id, active, (await fileBytes(cluster, id, active)).subarray(0, 4096));
      expect(await acceptEnd(cluster.node(id).disk, '/data', 1)).toBe(true);
    }
    await cluster.startAll();
    await cluster.ready();
    await cluster.until(() => scene.leader !== undefined, 'a leader');
    await cluster.time.advance(500);
    await expectHistory(scene);
  });
});

test('the log start stays through eviction, elections, restarts and the offline tools', async () => {
  const scene = await new WatchedCluster().start();
  const { cluster } = scene;
  await scene.fill(6);
  await scene.evicted(12);
  await scene.transferTo(scene.followers[0]!);
  for (const id of NODES) await cluster.stop(id);
  const { disk } = cluster.node('n1');
  for await (const { file, state } of verifyFiles(disk, '/data')) expect(isBad(state), file).toBe(false);
  expect(await repairDirectory(disk, '/data')).toEqual([]);
  scene.requests.length = 0;
  await cluster.startAll();
  await cluster.ready();
  await cluster.time.advance(1_000);
  expect(NODES.map((id) => scene.replica(id).reads.earliest)).toEqual([0, 0, 0]);
  await expectHistory(scene);
});

test('a gap before the first segment of every replica prevents no election, and the log names its remedy', async () => {
  const scene = await new WatchedCluster().start({ isPaused: true });
  const { cluster } = scene;
  // The objects are listed after all these segments, so the snapshot at the start of the log lists none.
  await scene.fill(4);
  await scene.run('configureTopic', { archive: { isPaused: false, localBytes: 2 * SEGMENT_BYTES } });
  await scene.evicted(4);
  await scene.run('configureTopic', { archive: { isPaused: true } });
  await scene.fill(1);
  for (const id of NODES) await cluster.stop(id);
  // The replicas start from the snapshots at the start of their logs, and do not find the rows that follow.
  for (const id of NODES) {
    const { disk } = cluster.node(id);
    const snapshots = (await disk.list(LOG)).filter(({ name }) => name.startsWith('snapshot-'));
    const later = snapshots.map(({ name }) => name).sort();
    for (const name of later.slice(1)) await disk.remove(`${LOG}/${name}`);
  }
  const listing = vi.spyOn(ObjectList.prototype, 'with').mockReturnThis();
  onTestFinished(() => listing.mockRestore());
  await cluster.startAll();
  await cluster.ready();
  await cluster.until(() => scene.leader !== undefined, 'a leader');
  await scene.fill(1);
  listing.mockRestore();
  const { localOffset } = scene.replica(scene.leader).archive;
  expect(NODES.map((id) => scene.replica(id).archive.end < scene.replica(id).archive.localOffset)).not.toContain(false);
  await scene.run('configureTopic', { archive: EVICTING });
  await cluster.time.advance(500);
  expect(scene.failuresOn(scene.leader).at(-1)!.reason).toContain(`trim the partition before ${localOffset}`);
  await scene.run('trim', { partition: 0, before: localOffset });
  await scene.uploaded();
  await expectHistory(scene, localOffset);
});

test('objects stay adjacent when a deposed leader finishes its upload late', async () => {
  const scene = await new WatchedCluster().start();
  const { leader: old, followers } = scene;
  const next = followers[0]!;
  const late = gate();
  scene.before = ({ id, kind }) => id === old && kind === 'commit' && late.opened;
  // The next leader seals at other offsets.
  await scene.fill(0.5);
  await scene.cluster.wait(scene.replica(next).snapshots.take());
  await scene.fill(5);
  await scene.cluster.until(() => scene.requests.some(({ kind }) => kind === 'commit'), 'an upload');
  await scene.transferTo(next);
  await scene.uploaded();
  late.open();
  await scene.fill(1);
  await scene.transferTo(old);
  await scene.fill(5);
  await scene.evicted(28);
  const objects = [...scene.replica(old).archive.objects];
  expect(objects.map(({ firstOffset }) => firstOffset)).toEqual([0, ...objects.slice(0, -1).map((o) => o.nextOffset)]);
  expect(objects[0]!.nextOffset).toBe(2);
  await expectHistory(scene);
});

test('a pause stops uploads and eviction, and resuming leaves no gap', async () => {
  const scene = await new WatchedCluster().start(KEEPING);
  await scene.fill(5);
  await scene.uploaded();
  await scene.run('configureTopic', { archive: { localMs: 1, isPaused: true } });
  scene.requests.length = 0;
  await scene.fill(5);
  await scene.cluster.time.advance(1_000);
  expect([scene.requests, scene.localOffsets, scene.waitingSecondsOn(scene.leader)]).toEqual([[], [0, 0, 0], 0]);
  await scene.run('configureTopic', { archive: EVICTING });
  await scene.evicted(28);
  await expectHistory(scene);
});

test('localBytes keeps that many bytes on each disk, and balancing sees only those', async () => {
  const scene = await new WatchedCluster().start({ localBytes: 5 * SEGMENT_BYTES });
  await scene.fill(15);
  await scene.uploaded();
  await scene.cluster.time.advance(1_000);
  for (const id of NODES) {
    expect(scene.replica(id).status.unpackedBytes).toBeGreaterThanOrEqual(5 * SEGMENT_BYTES);
    expect(scene.replica(id).status.unpackedBytes).toBeLessThan(8 * SEGMENT_BYTES);
  }
});

test('append times in the future pin neither segments nor objects', async () => {
  const scene = await new WatchedCluster().start({ localMs: 500 });
  const { cluster } = scene;
  const restart = async (skewMs: number): Promise<void> => {
    for (const id of NODES) await cluster.stop(id);
    for (const id of NODES) cluster.node(id).life.skewMs = skewMs;
    await cluster.startAll();
    await cluster.ready();
  };
  await restart(1e11);
  await scene.fill(0.25);
  await restart(0);
  await scene.fill(6);
  await scene.evicted(12);
  await scene.run('setRetention', { maxAgeMs: 3_000 });
  await cluster.until(() => scene.replica('n1').archive.count === 0, 'retention removes the objects');
});

describe('a store that is away', () => {
  test('delays no retention, shows in the metric, and is logged once a minute without its cause', async () => {
    const scene = await new WatchedCluster().start();
    const { cluster, leader } = scene;
    await scene.fill(6);
    await scene.evicted(12);
    await cluster.time.advance(500);
    expect(NODES.map((id) => scene.waitingSecondsOn(id))).toEqual([0, 0, 0]);
    scene.before = away;
    await scene.fill(6);
    await cluster.time.advance(15_000);
    expect(scene.waitingSecondsOn(leader)).toBeCloseTo(15, 0);
    expect(scene.failuresOn(leader).filter(({ step }) => step === 'upload')).toHaveLength(1);
    expect(JSON.stringify(scene.failuresOn(leader))).not.toContain('hunter2');
    scene.before = hang;
    await scene.run('setRetention', { maxRecords: 4 });
    await cluster.until(() => scene.localOffsets.every((offset) => offset > 36), 'the trim', 3_000);
    expect(scene.replica(leader).archive.count).toBe(0);
  });

  test.each([
    ['hangs', hang],
    ['fails', away],
  ])('for one partition, which %s, holds up no other', async (_, fault) => {
    const scene = await new WatchedCluster().start();
    await createOther(scene, 1);
    await scene.run('transferLeader', { topic: 'u', partition: 0, to: scene.leader });
    scene.before = ({ groupId }) => groupId === 2 && fault();
    for (let left = 8; left > 0; left--) await append(scene.cluster, 'n1', '.'.repeat(SEGMENT_BYTES / 2), 'u');
    await scene.cluster.until(() => scene.requests.length > 0, 'the first upload');
    await scene.fill(6);
    await scene.evicted(12);
    expect(scene.replica('n1', 2).archive.count).toBe(0);
  });

  test('gets at most four uploads of a node at once, delays no shutdown, and gets no later one', async () => {
    const scene = await new WatchedCluster().start();
    const { cluster } = scene;
    await createOther(scene, 18);
    const back = gate();
    scene.before = () => back.opened;
    const batch = () =>
      encodeRecordBatch([{ value: Buffer.alloc(SEGMENT_BYTES) }], { nowMs: 1, crc32c: crc32cPortable });
    for (let at = 0; at < 36; at++) {
      const request = { topic: { name: 'u' }, partition: at % 18, producer: undefined, redirect: false };
      await cluster.wait(cluster.broker('n1').append({ ...request, batch: batch() }));
    }
    await cluster.time.advance(1_000);
    expect(NODES.map((id) => scene.requests.filter((request) => request.id === id).length)).toEqual([4, 4, 4]);
    await cluster.wait(Promise.all(NODES.map((id) => cluster.node(id).broker!.stop())), 1_000);
    scene.requests.length = 0;
    back.open();
    await cluster.time.advance(2_000);
    expect(new Set(scene.requests.map(({ kind }) => kind))).toEqual(new Set(['abort', 'remove']));
    expect(NODES.flatMap((id) => scene.failuresOn(id))).toEqual([]);
  });

  test.each(['entries', 'snapshots'])('fills the disks, and eviction frees them without room for %s', async (what) => {
    const space = { warnBelowBytes: MiB, warnBelowPercent: 100, rejectBelowBytes: MiB, rejectBelowPercent: 100 };
    const scene = new WatchedCluster({ space });
    const { cluster } = scene;
    let isFull = false;
    const disks = NODES.map((id) => {
      const needsReserve = (path: string): boolean => path.includes('snapshot-') && disk.files().includes(RESERVE);
      const disk: ModelDisk = new ModelDisk({
        onCall: ({ kind, path }) => (isFull && kind.startsWith('write') && needsReserve(path) ? 'ENOSPC' : undefined),
      });
      cluster.node(id).disk = disk;
      return disk;
    });
    await scene.start({ localBytes: 1 });
    scene.before = away;
    // Too few segments for an early seal on a disk that has space.
    await scene.fill(1.25);
    await cluster.time.advance(500);
    expect(scene.replica('n1').segments()).toHaveLength(3);
    expect(disks[0]!.files()).toContain(RESERVE);
    for (const disk of disks) disk.capacityBytes = disk.usedBytes() + (what === 'entries' ? 0 : MiB / 4);
    isFull = true;
    await cluster.time.advance(1_500);
    await expect(append(cluster, 'n1', 'refused')).rejects.toMatchObject({ code: 'STORAGE_FULL' });
    scene.before = () => undefined;
    await scene.evicted(4);
    await expectHistory(scene);
  });

  function withDisks() {
    const space = { warnBelowBytes: MiB, warnBelowPercent: 100, rejectBelowBytes: MiB, rejectBelowPercent: 100 };
    const scene = new WatchedCluster({ space });
    const disks = new Map(NODES.map((id) => [id, new ModelDisk()]));
    for (const [id, disk] of disks) scene.cluster.node(id).disk = disk;
    return { scene, cluster: scene.cluster, disks };
  }

  test('fills a follower of a quiet partition, whose leader then seals early, but not forever', async () => {
    const { scene, cluster, disks } = withDisks();
    await scene.start({ localMs: 1 });
    const [leader, full] = [scene.leader, scene.followers[0]!];
    scene.before = away;
    await scene.fill(1.25, leader);
    disks.get(full)!.capacityBytes = disks.get(full)!.usedBytes() + MiB / 2;
    await cluster.time.advance(2_000);
    await scene.fill(0.25, leader);
    scene.before = () => undefined;
    await cluster.until(() => scene.replica(full).archive.localOffset > 0, 'the follower loses its segments', 10_000);
    // The disk stays full. Records that trickle in must not get an object each.
    const { end } = scene.replica(leader).archive;
    for (let count = 0; count < 10; count++) {
      await append(cluster, leader, 'small');
      await cluster.time.advance(1_000);
    }
    expect(scene.replica(leader).archive.end).toBeLessThanOrEqual(end + 2);
  });

  test.each(['the same', 'another'])('fills a follower that lags, which %s leader frees', async (which) => {
    const { scene, cluster, disks } = withDisks();
    await scene.start({ localMs: 30_000 });
    const [first, full, other] = [scene.leader, ...scene.followers];
    scene.before = away;
    await scene.fill(3, first);
    await cluster.time.advance(30_000);
    await scene.fill(1.5, first);
    disks.get(full!)!.capacityBytes = disks.get(full!)!.usedBytes() + MiB / 2;
    await cluster.time.advance(2_000);
    await scene.fill(4, first);
    if (which === 'another') await scene.transferTo(other!);
    const lacked = scene.replica(full!).reads.tail;
    scene.before = () => undefined;
    // The entries that list the objects follow records that the full disk refuses, and that are not due for long.
    const isFreed = (): boolean => scene.replica(full!).archive.localOffset > lacked;
    await cluster.until(isFreed, 'the follower loses its segments', 10_000);
    // The disk stays full, and that costs the leader no further segment.
    await cluster.time.advance(5_000);
    expect(scene.replica(scene.leader).archive.localOffset).toBeLessThanOrEqual(lacked + 4);
    disks.get(full!)!.capacityBytes += 4 * MiB;
    await cluster.until(() => scene.replica(full!).reads.tail === scene.values.length, 'the follower catches up');
    await expectHistory(scene);
  });

  test('fills a follower that lags, and after the loss of the other one, a lower threshold frees it', async () => {
    const { scene, cluster, disks } = withDisks();
    await scene.start({ localMs: 1 });
    const [leader, full, lost] = [scene.leader, ...scene.followers];
    const fillDisk = async (id: string): Promise<void> => {
      disks.get(id)!.capacityBytes = disks.get(id)!.usedBytes() + MiB / 2;
      await cluster.time.advance(2_000);
    };
    scene.before = away;
    await scene.fill(3, leader);
    await fillDisk(full!);
    await scene.fill(1, leader);
    await fillDisk(leader);
    await cluster.stop(lost!);
    scene.before = () => undefined;
    // No object can be listed, because its entry follows records that the only other replica refuses.
    await cluster.time.advance(30_000);
    expect([leader, full!].map((id) => scene.replica(id).archive.localOffset)).toEqual([0, 0]);

    await cluster.stop(full!);
    const space = { warnBelowBytes: MiB, warnBelowPercent: 100, rejectBelowBytes: 0, rejectBelowPercent: 0 };
    await cluster.start(full!, { space });
    await scene.evicted(12, [leader, full!]);
    await cluster.start(lost!);
    await expectHistory(scene);
  });
});

describe('a trim', () => {
  test('that overtakes an upload leaves no row, and the next object begins at the log start', async () => {
    const scene = await new WatchedCluster().start();
    const trimmed = gate();
    scene.before = ({ kind }) => kind === 'commit' && trimmed.opened;
    await scene.fill(6);
    await scene.cluster.until(() => scene.requests.some(({ kind }) => kind === 'commit'), 'an upload');
    await scene.run('trim', { partition: 0, before: 10 });
    trimmed.open();
    await scene.evicted(16);
    expect([...scene.replica('n1').archive.objects][0]!.firstOffset).toBe(10);
    expect(scene.failuresOn(scene.leader)).toEqual([]);
    await expectHistory(scene, 10);
  });

  test('into the middle of a batch voids no upload, however often it happens', async () => {
    const scene = await new WatchedCluster().start();
    const records = Array.from({ length: 50 }, (_, at) => String(at));
    const batch = encodeRecordBatch(
      records.map((value) => ({ value: Buffer.from(value) })),
      { nowMs: 1, crc32c: crc32cPortable },
    );
    const request = { topic: { name: 't' }, partition: 0, producer: undefined, redirect: false };
    await scene.cluster.wait(scene.cluster.broker('n1').append({ ...request, batch }));
    scene.values.push(...records);
    await scene.run('trim', { partition: 0, before: 5 });
    let logStart = 5;
    scene.before = ({ kind, id }) => kind === 'commit' && scene.replica(id).proposeTrim(++logStart);
    await scene.fill(6);
    await scene.evicted(62);
    await scene.uploaded();
    expect([...scene.replica('n1').archive.objects][0]!.firstOffset).toBe(5);
    await expectHistory(scene, logStart);
  });
});

test('packed segments, segments without records, and a batch of many segments are archived', async () => {
  const scene = await new WatchedCluster({ packAfterMs: 0 }).start({ localMs: 1, isPaused: true });
  await scene.fill(1);
  for (const _ of [1, 2]) {
    await scene.run('takeSnapshot', { partition: 0 });
    await scene.cluster.wait(scene.replica(scene.leader).proposeTrim(0));
  }
  scene.values.push('large'.repeat(100_000));
  await append(scene.cluster, 'n1', scene.values.at(-1)!);
  await scene.fill(5);
  const leader = scene.replica(scene.leader);
  expect(leader.segments().some(({ firstOffset, nextOffset }) => firstOffset === nextOffset)).toBe(true);
  await scene.cluster.until(() => leader.packable().length === 0, 'the segments are packed');
  await scene.run('configureTopic', { archive: EVICTING });
  await scene.evicted(17);
  await expectHistory(scene);
});

test('a replica that lost its log gets the list and the local segments, reads no old object, and leads', async () => {
  const scene = await new WatchedCluster().start();
  const { cluster } = scene;
  await scene.fill(10);
  await scene.uploaded();
  await scene.evicted(28);
  await cluster.time.advance(500);
  const id = scene.followers.find((other) => other !== 'n1')!;
  const { localOffset, end } = scene.replica(scene.leader).archive;
  await cluster.stop(id);
  for (const path of await segmentsOf(cluster, id, LOG)) await cluster.node(id).disk.remove(path);
  await cluster.node(id).disk.remove(`${LOG}/manifest`);
  scene.requests.length = 0;
  await cluster.start(id);
  const isBack = (): boolean => !scene.replica(id).isClosed && scene.replica(id).status.rejoining === undefined;
  await cluster.until(() => isBack() && scene.replica(id).archive.end === end, 'the replica has rejoined');
  expect(scene.replica(id).archive.localOffset).toBeGreaterThanOrEqual(localOffset);
  const old = listedNames(scene).slice(0, localOffset / 4 - 1);
  expect(scene.requests.filter(({ name }) => old.includes(name))).toEqual([]);
  await scene.transferTo(id);
  await scene.fill(5);
  await scene.evicted(48);
  await expectHistory(scene);
});

describe('a damaged entry', () => {
  async function damage(scene: WatchedCluster, ids: readonly string[]): Promise<void> {
    const { cluster } = scene;
    for (const id of ids) await damageFile(cluster, id, (await segmentsOf(cluster, id, LOG))[0]!, 6_000);
    const found = await cluster.wait(Promise.all(ids.map((id) => scene.replica(id).scrub(async () => undefined))));
    expect(found).toEqual(ids.map(() => 1));
  }

  test('that the other replicas have evicted goes with its segment', async () => {
    const scene = await new WatchedCluster().start();
    const [slow, other] = scene.followers as [string, string];
    scene.before = ({ id }) => id === slow && away();
    await scene.fill(6);
    await scene.evicted(12, [scene.leader, other]);
    await damage(scene, [slow]);
    await scene.cluster.time.advance(1_500);
    scene.before = () => undefined;
    await scene.cluster.until(() => scene.replica(slow).status.damage.length === 0, 'the damage is gone');
    await scene.transferTo(slow);
    await expectHistory(scene);
  });

  test('that only the archive has intact is evicted before it is due, and the partition continues', async () => {
    const scene = await new WatchedCluster().start(KEEPING);
    await scene.fill(0.5);
    await scene.run('takeSnapshot', { partition: 0 });
    for (const id of scene.followers) await scene.cluster.wait(scene.replica(id).snapshots.take());
    await scene.uploaded();
    await scene.cluster.time.advance(200);
    await damage(scene, NODES);
    await scene.evicted(2);
    await scene.cluster.until(() => scene.leader !== undefined, 'a leader');
    await scene.fill(1);
    await expectHistory(scene);
  });
});

test('eviction continues after a crash between a seal and its snapshot', async () => {
  const scene = await new WatchedCluster().start(KEEPING);
  const { cluster } = scene;
  await scene.fill(1.25);
  await scene.uploaded();
  const id = scene.followers.find((other) => other !== 'n1')!;
  await cluster.time.advance(200);
  await cluster.wait(scene.replica(id).snapshots.take());
  await cluster.stop(id);
  const { disk } = cluster.node(id);
  for (const { name } of await disk.list(LOG)) if (name.startsWith('snapshot-')) await disk.remove(`${LOG}/${name}`);
  await cluster.start(id);
  await scene.run('configureTopic', { archive: EVICTING });
  await scene.evicted(3, [id]);
});

test.each([
  ['maxRecords', { maxRecords: 24 }],
  ['maxBytes', { maxBytes: 6.5 * SEGMENT_BYTES }],
])('%s counts objects and segments together', async (_, retention) => {
  const scene = await new WatchedCluster().start();
  await scene.fill(12);
  await scene.evicted(36);
  await scene.run('setRetention', retention);
  await scene.cluster.time.advance(2_500);
  const { earliest } = scene.replica('n1').reads;
  expect(48 - earliest).toBeGreaterThanOrEqual(20);
  expect(48 - earliest).toBeLessThanOrEqual(28);
  expect([...scene.replica('n1').archive.objects][0]!.firstOffset).toBe(earliest);
  await expectHistory(scene, earliest);
});
