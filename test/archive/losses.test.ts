// @module-tag slow
/** The archive after a loss: of the end of a majority's logs, or of an object. */
import { expect, test } from 'vitest';
import { StoreError } from '../../src/base/store.ts';
import { seenIn } from '../../src/protocol/cursor.ts';
import { crc32cPortable, encodeRecordBatch } from '../../src/protocol/index.ts';
import { Gaps } from '../../src/server/kafka/records/gaps.ts';
import { nameOf } from '../../storage/archive/index.ts';
import { acceptEnd } from '../../storage/index.ts';
import { fileBytes, putFile, segmentsOf } from '../broker/support/files.ts';
import { NODES } from './support/cluster.ts';
import { LOG, WatchedCluster } from './support/replicas.ts';

const LOST_RECORDS = 100;

/** Appends records that only the leader keeps through a loss. @returns the cluster before that loss. */
async function beforeLoss(count: number): Promise<WatchedCluster> {
  const scene = await new WatchedCluster().start({ localBytes: 1 });
  const { cluster, leader } = scene;
  for (const id of NODES) await cluster.wait(scene.replica(id).snapshots.take());
  const records = Array.from({ length: count }, () => ({ value: Buffer.from('lost') }));
  const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
  const request = { topic: { name: 't' }, partition: 0, producer: undefined, redirect: false, batch };
  await cluster.wait(cluster.broker(leader).append(request));
  await cluster.wait(scene.replica(leader).snapshots.take());
  await scene.evicted(count, [leader]);
  return scene;
}

/** The followers lose the records, and continue without their leader, which then installs their snapshot. */
async function lose(scene: WatchedCluster, beforeReturn?: () => void): Promise<void> {
  const { cluster, leader: absent, followers: others } = scene;
  for (const id of others) {
    cluster.cut.add(`${id}>${absent}`).add(`${absent}>${id}`);
    await cluster.stop(id);
    const active = (await segmentsOf(cluster, id, LOG)).at(-1)!;
    await putFile(cluster, id, active, (await fileBytes(cluster, id, active)).subarray(0, 4096));
    expect(await acceptEnd(cluster.node(id).disk, '/data', 1)).toBe(true);
  }
  for (const id of others) await cluster.start(id);
  await cluster.until(() => others.some((id) => !scene.replica(id).isClosed && scene.leader === id), 'a new leader');
  await cluster.time.advance(1_000);
  await scene.fill(6, others[0]);
  await scene.evicted(12, others);
  await scene.run('configureTopic', { archive: { isPaused: true } }, others[0]);

  const replica = scene.replica(absent);
  beforeReturn?.();
  cluster.cut.clear();
  for (const id of others) cluster.connect(id, absent);
  await cluster.until(() => replica.reads.tail === scene.values.length, 'a snapshot has replaced the log');
}

test('a replica that has evicted lost records keeps the new records with their offsets', async () => {
  const scene = await beforeLoss(LOST_RECORDS);
  const { leader: absent, followers: others } = scene;
  await lose(scene);
  await scene.fill(3, others[0]);
  await scene.cluster.time.advance(500);
  const { archive } = scene.replica(absent);
  expect(archive.localOffset).toBeLessThanOrEqual(archive.end);
  expect(await scene.read(absent)).toEqual(scene.values);
});

test('a reader that has passed lost records does not continue in the archive of the new ones', async () => {
  const scene = await beforeLoss(2);
  const { cluster, leader: absent } = scene;
  const { reads } = scene.replica(absent);
  const request = { topic: { name: 't' }, partition: 0, start: { kind: 'offset', offset: 2 }, level: 'any' } as const;
  const reader = await cluster.wait(cluster.broker(absent).subscribe(request));
  const gaps = new Gaps();
  gaps.remember(reads, { start: 0, end: 2 });
  expect(gaps.skip(reads, 0)).toBe(2);
  await lose(scene);
  const outcome = await cluster.wait(reader.next(1).catch((error: unknown) => error));
  expect.soft(outcome).toMatchObject({ code: 'NOT_YET', message: expect.stringContaining('replaced the log') });
  expect(gaps.skip(reads, 0)).toBe(0);
});

test('a read that waits for the store while a snapshot replaces the log has its cursor checked again', async () => {
  const scene = await beforeLoss(2);
  const { cluster, leader: absent } = scene;
  const request = { topic: { name: 't' }, partition: 0, bytesMax: 1_024, waitMs: 0, level: 'any' } as const;
  const seen = seenIn(await cluster.wait(cluster.broker(absent).read({ ...request, start: { kind: 'latest' } })));
  let release!: () => void;
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  let outcome!: Promise<unknown>;
  await lose(scene, () => {
    scene.before = ({ id }) => id === absent && released;
    const reading = cluster.broker(absent).read({ ...request, start: { kind: 'offset', offset: 1 }, seen });
    outcome = reading.catch((error: unknown) => error);
  });
  release();
  expect(await cluster.wait(outcome)).toMatchObject({ code: 'STALE_TOKEN' });
});

test('a follower that alone has the records of a lost object keeps them, and uploads them once it leads', async () => {
  const scene = await new WatchedCluster().start();
  const { leader } = scene;
  const [last, other] = scene.followers as [string, string];
  scene.before = ({ id }) => {
    if (id === last) throw new StoreError('unavailable', 'memory/ is away');
  };
  await scene.fill(6);
  await scene.evicted(12, [leader, other]);
  const { owner, objects } = scene.replica(leader).archive;
  scene.store.objects.delete(nameOf(owner, [...objects][0]!));
  scene.before = () => undefined;
  await scene.cluster.time.advance(2_000);
  expect(scene.replica(last).archive.localOffset).toBe(0);

  await scene.transferTo(last);
  await scene.evicted(12);
  expect(await scene.read(other)).toEqual(scene.values);
});
