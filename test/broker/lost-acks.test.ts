/**
 * A disk reverts to an older state, and loses acknowledged entries and possibly a vote (R21, F34, F57). The leader
 * detects that the follower's log has shrunk, and the follower does not vote until it has rejoined.
 */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { Catalog } from '../../src/machines/index.ts';
import { crc32cPortable, decodeRecords, encodeRecordBatch } from '../../src/protocol/index.ts';
import { type Disk, MemoryDisk } from '../../storage/index.ts';
import { crashAll, endLater } from './support/endings.ts';
import { batchOf, SimCluster } from './support/sim-cluster.ts';

const THREE = ['n1', 'n2', 'n3'] as const;
afterEach(crashAll);

/** Copies the whole disk, except for the process lock. */
async function copyOf(disk: Disk): Promise<Disk> {
  const copy = new MemoryDisk();
  const copyDirectory = async (path: string): Promise<void> => {
    await copy.makeDirectory(path);
    for (const { name, kind } of await disk.list(path)) {
      const inner = `${path}/${name}`;
      if (kind === 'directory') await copyDirectory(inner);
      else if (name !== 'lock') await copyFile(inner);
    }
  };
  const copyFile = async (path: string): Promise<void> => {
    const from = await disk.open(path, 'read');
    const bytes = new Uint8Array(await from.bytes());
    await from.read(0, bytes);
    await from.close();
    const to = await copy.open(path, 'create');
    await to.write(0, [bytes]);
    await to.flush();
    await to.close();
  };
  await copyDirectory('/data');
  return copy;
}

async function append(cluster: SimCluster, on: string, count: number): Promise<void> {
  for (let i = 0; i < count; i += 1) await appendBatch(cluster, on, batchOf([`${i}-${'x'.repeat(2_000)}`]));
}

async function appendBatch(cluster: SimCluster, on: string, batch: Uint8Array): Promise<void> {
  const request = { topic: { name: 't' }, partition: 0, batch, producer: undefined };
  await cluster.wait(cluster.broker(on).append({ ...request, redirect: false }));
}

function put(cluster: SimCluster, key: string, value: string): Promise<void> {
  const record = { key: Buffer.from(key), value: Buffer.from(value) };
  return appendBatch(cluster, 'n1', encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable }));
}

/** New values of ten keys, and time to compact the old ones. */
async function renew(cluster: SimCluster): Promise<void> {
  for (let i = 0; i < 10; i += 1) await put(cluster, `k${i}`, 'x'.repeat(2_000));
  await cluster.time.advance(500);
}

/** The keys of all records that a replica holds. */
async function keysOn(cluster: SimCluster, id: string): Promise<Set<string>> {
  const keys = new Set<string>();
  for (let offset = 0, end = 1; offset < end;) {
    const start = { kind: 'offset', offset } as const;
    const request = { topic: { name: 't' }, partition: 0, start, bytesMax: 100_000, waitMs: 0, level: 'any' } as const;
    const { batches, nextOffset, tail } = await cluster.wait(cluster.broker(id).read(request));
    for (const { key } of batches.flatMap((batch) => decodeRecords(batch))) keys.add(Buffer.from(key ?? []).toString());
    [offset, end] = [nextOffset, tail];
  }
  return keys;
}

/** n2 was stopped, and its disk is as it was ten records ago; n1 leads. */
async function rolledBack(): Promise<SimCluster> {
  const cluster = new SimCluster(THREE, { segmentBytes: 65_536 });
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t');
  await append(cluster, 'n1', 10);
  await cluster.stop('n2');
  const old = await copyOf(cluster.node('n2').disk);
  await cluster.start('n2');
  await cluster.ready();
  await append(cluster, 'n1', 10);
  await cluster.time.advance(200);
  await cluster.crash('n2');
  cluster.node('n2').disk = old;
  return cluster;
}

const said = (cluster: SimCluster, id: string, text: string): boolean =>
  cluster.node(id).lines.some(({ message }) => message.includes(text));

test('a follower restored from a stale disk is detected by the leader, reported on both, and rejoins', async () => {
  const cluster = await rolledBack();
  await cluster.start('n2');
  await cluster.until(() => said(cluster, 'n2', 'a replica has rejoined'), 'n2 has rejoined');
  expect(said(cluster, 'n1', 'n2 acked entries up to')).toBe(true);
  expect(said(cluster, 'n2', 'the disk lost entries this replica had acked to n1')).toBe(true);
  await cluster.until(() => cluster.damageOn('n1') === 'no damage known', 'the leader counts it again');
  await cluster.crash('n3');
  await append(cluster, 'n1', 1);
});

test('until it has rejoined, its acknowledgements do not count, and it does not vote', async () => {
  const cluster = await rolledBack();
  await cluster.crash('n3');
  await cluster.start('n2');
  // With only n2, the leader commits nothing, not even n2's marker.
  const outcome = append(cluster, 'n1', 1).then(
    () => 'acknowledged',
    () => 'not acknowledged',
  );
  await cluster.until(() => said(cluster, 'n2', 'has no vote until it has rejoined'), 'n2 knows');
  expect(await outcome).toBe('not acknowledged');
  // The marker is durable, so this also holds after all nodes restart.
  await cluster.crash('n1');
  await cluster.crash('n2');
  await cluster.start('n2');
  await cluster.start('n1');
  await cluster.time.advance(10_000);
  expect(said(cluster, 'n2', 'a replica has rejoined')).toBe(false);
  expect(
    (await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }))).partitions[0]?.leader,
  ).toBeUndefined();
  // With the third there is a majority without n2.
  await cluster.start('n3');
  await cluster.until(() => said(cluster, 'n2', 'a replica has rejoined'), 'n2 has rejoined');
  await cluster.ready();
});

test.each(['at creation', 'later'])('an old copy of a log compacted %s brings no deleted key back', async (when) => {
  const compactionPeriods = { lookMs: 100, retryMs: 500, reportMs: 200 };
  const cluster = new SimCluster(THREE, {
    segmentBytes: 8_192,
    compactionPeriods,
    ...(when === 'later' && { packAfterMs: 0 }),
  });
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  const retention = { maxBytes: undefined, maxAgeMs: undefined, maxRecords: undefined };
  const compaction = { tombstoneRetentionMs: 100 };
  const topic = { name: 't', partitions: 1, replicas: 3, retention, ...(when !== 'later' && { compaction }) };
  await cluster.wait(cluster.broker('n1').run('createTopic', topic));
  await put(cluster, 'deleted', 'x'.repeat(2_000));
  await renew(cluster);
  await cluster.stop('n2');
  const old = await copyOf(cluster.node('n2').disk);
  await cluster.start('n2');
  await cluster.ready();
  if (when === 'later') {
    await cluster.until(() => said(cluster, 'n1', 'packed a segment'), 'the key is in a packed segment');
    await cluster.wait(cluster.broker('n1').run('configureTopic', { topic: 't', compaction }));
  }
  await put(cluster, 'deleted', '');
  for (let rounds = 0; rounds < 40 && (await keysOn(cluster, 'n1')).has('deleted'); rounds += 1) await renew(cluster);
  expect((await keysOn(cluster, 'n1')).has('deleted')).toBe(false);

  await cluster.crash('n2');
  cluster.node('n2').disk = old;
  {
    // The partition notices its loss while the catalog of the old disk still shows no compaction.
    const { topicOfGroup } = Catalog.prototype;
    using spy = vi.spyOn(Catalog.prototype, 'topicOfGroup');
    spy.mockImplementation(function (this: Catalog, groupId) {
      const found = topicOfGroup.call(this, groupId);
      return found && when === 'later' ? { ...found, compaction: undefined } : found;
    });
    await cluster.start('n2');
    await cluster.time.advance(3_000);
  }
  await cluster.until(() => said(cluster, 'n2', 'a replica has rejoined'), 'n2 has rejoined');
  await cluster.ready();
  await renew(cluster);
  expect(await keysOn(cluster, 'n2')).toEqual(await keysOn(cluster, 'n1'));
});
