/**
 * An open log has damage that no peer can repair. It is abandoned and rebuilt, but only after the other replicas have
 * committed without it.
 */
// @module-tag slow
import { afterEach, describe, expect, test } from 'vitest';
import { encodeCall } from '../../src/cluster/index.ts';
import { LogError } from '../../src/protocol/index.ts';
import { crashAll, endLater } from './support/endings.ts';
import { FaultyDisk } from './support/faulty-disk.ts';
import { damageFile, segmentsOf } from './support/files.ts';
import { batchOf, SimCluster } from './support/sim-cluster.ts';

const THREE = ['n1', 'n2', 'n3'] as const;
const CATALOG_LOG = '/data/logs/0000000000';
const TOPIC_LOG = '/data/logs/0000000001';
const RECORDS = 40;
afterEach(crashAll);

async function append(cluster: SimCluster, on: string, count: number): Promise<void> {
  for (let i = 0; i < count; i += 1) {
    const batch = batchOf([`${i}-${'x'.repeat(6_000)}`]);
    const request = { topic: { name: 't' }, partition: 0, batch, producer: undefined };
    await cluster.wait(cluster.broker(on).append({ ...request, redirect: false }));
  }
}

function from(offset: number) {
  return { topic: { name: 't' }, partition: 0, start: { kind: 'offset', offset }, level: 'any' } as const;
}

async function filled(replicas?: number): Promise<SimCluster> {
  const cluster = new SimCluster(THREE, { segmentBytes: 65_536, cacheBytesMax: 1 });
  endLater(cluster);
  for (const id of THREE) cluster.node(id).disk = new FaultyDisk();
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t', replicas === undefined ? {} : { replicas });
  await append(cluster, 'n1', RECORDS);
  await cluster.time.advance(500);
  return cluster;
}

const said = (cluster: SimCluster, text: string): boolean =>
  cluster.node('n2').lines.some(({ message }) => message.startsWith(text));
const hasRebuiltLog = (cluster: SimCluster): boolean => said(cluster, 'a replica has rejoined');

/** n2, which can receive but not send, detects damage in the tail of its log. */
async function damaged(cluster: SimCluster): Promise<void> {
  for (const link of ['n2>n1', 'n2>n3']) cluster.cut.add(link);
  await damageFile(cluster, 'n2', (await segmentsOf(cluster, 'n2', TOPIC_LOG)).at(-1)!, 12_000);
  const read = cluster.broker('n2').read({ ...from(RECORDS - 3), bytesMax: 100_000, waitMs: 0 });
  await expect(cluster.wait(read)).rejects.toThrow('damaged');
}

/** The others trim the damaged range. n2 receives the trim too, so all logs end at the same entry. */
async function trimmedElsewhere(cluster: SimCluster): Promise<void> {
  const before = (await segmentsOf(cluster, 'n1', TOPIC_LOG)).at(-1)!;
  await append(cluster, 'n1', RECORDS / 2);
  await cluster.wait(cluster.broker('n1').run('trim', { topic: 't', partition: 0, before: RECORDS + 10 }));
  for (const id of ['n1', 'n3']) {
    while ((await segmentsOf(cluster, id, TOPIC_LOG))[0]! <= before) await cluster.time.advance(100);
  }
}

describe('a damaged tail that all peers have trimmed', () => {
  test('is found while the log is open: it is set aside, and the replica rejoins with an empty one', async () => {
    const cluster = await filled();
    await damaged(cluster);
    await trimmedElsewhere(cluster);
    const tail = RECORDS + RECORDS / 2;
    const reader = await cluster.wait(cluster.broker('n2').subscribe(from(tail - 1)));
    await cluster.wait(reader.next(1));
    const codes = new Set<string>();
    const noted = (error: unknown): void => void codes.add(LogError.is(error) ? error.code : String(error));
    cluster.cut.clear();
    while (!hasRebuiltLog(cluster)) {
      cluster
        .broker('n2')
        .read({ ...from(tail), bytesMax: 1, waitMs: 0 })
        .catch(noted);
      if (said(cluster, 'the log of a replica is lost')) reader.next(1).catch(noted);
      await cluster.time.advance(5);
    }
    // A reader that is ahead of the rebuilt log is not told that its offset is out of range.
    expect([...codes]).toEqual(['NOT_YET']);
    await cluster.ready();
    expect(cluster.damageOn('n2')).toBe('no damage known');
    // It is needed for the majority now.
    await cluster.crash('n3');
    await append(cluster, 'n1', 1);
  });

  test('is replaced by a new one also if closing its files fails', async () => {
    const cluster = await filled();
    await damaged(cluster);
    await trimmedElsewhere(cluster);
    (cluster.node('n2').disk as FaultyDisk).failsToClose = (path) => path.startsWith(`${TOPIC_LOG}/hard-state`);
    cluster.cut.clear();
    await cluster.until(() => said(cluster, 'the log of a replica is lost'), 'given up', 60_000);
    (cluster.node('n2').disk as FaultyDisk).failsToClose = () => false;
    await cluster.until(() => hasRebuiltLog(cluster), 'the log is rebuilt', 60_000);
    expect(cluster.damageOn('n2')).toBe('no damage known');
  });

  test('is replaced in an idle group as well, whose leader sends nothing', async () => {
    const timing = { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks: 50 };
    const cluster = new SimCluster(THREE, { segmentBytes: 65_536, cacheBytesMax: 1, timing });
    endLater(cluster);
    for (const id of THREE) await cluster.start(id, id === 'n2' ? { segmentBytes: 64 * 1024 * 1024 } : {});
    await cluster.ready();
    await cluster.createTopic('t');
    await append(cluster, 'n1', RECORDS);
    await cluster.wait(cluster.broker('n1').run('trim', { topic: 't', partition: 0, before: RECORDS / 2 }));
    await cluster.time.advance(5_000);
    // One byte is in the trimmed range, which shares a file with the rest on n2. The other byte is read.
    const [segment] = await segmentsOf(cluster, 'n2', TOPIC_LOG);
    for (const position of [12_000, 200_000]) await damageFile(cluster, 'n2', segment!, position);
    for (let offset = RECORDS / 2; offset < RECORDS; offset += 1)
      await cluster.wait(cluster.broker('n2').read({ ...from(offset), bytesMax: 1, waitMs: 0 }));
    await cluster.until(() => hasRebuiltLog(cluster), 'the log is rebuilt', 60_000);
    await cluster.ready();
  });

  test('is kept until the others have committed without this replica', async () => {
    const cluster = await filled();
    await damaged(cluster);
    await trimmedElsewhere(cluster);
    // Both peers reach it but not each other, so they can report their trims but commit nothing.
    cluster.cut.clear();
    for (const link of ['n1>n3', 'n3>n1']) cluster.cut.add(link);
    await cluster.until(() => cluster.damageOn('n2').includes('every other replica has trimmed it'), 'known', 60_000);
    await cluster.time.advance(20_000);
    expect(said(cluster, 'the log of a replica is lost')).toBe(false);
    cluster.cut.clear();
    await cluster.until(() => hasRebuiltLog(cluster), 'the log is rebuilt', 60_000);
    await cluster.ready();
  });

  test('continues after a restart at any moment', async () => {
    for (let ms = 0; ; ms += 300) {
      const cluster = await filled();
      await damaged(cluster);
      await trimmedElsewhere(cluster);
      cluster.cut.clear();
      await cluster.time.advance(ms);
      const isOver = hasRebuiltLog(cluster);
      await cluster.crash('n2');
      await cluster.start('n2');
      await cluster.until(() => hasRebuiltLog(cluster), 'the log is rebuilt', 60_000);
      await cluster.ready();
      expect(cluster.damageOn('n2')).toBe('no damage known');
      if (isOver) return;
    }
  });
});

test('while a catalog is replaced, the node keeps the previous one and its partitions', async () => {
  const cluster = new SimCluster(THREE, { segmentBytes: 16_384, cacheBytesMax: 1 });
  endLater(cluster);
  const disk = new FaultyDisk();
  cluster.node('n2').disk = disk;
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t', { partitions: 3 });
  await append(cluster, 'n1', 1);
  const busy = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i += 1) {
      await cluster.createTopic('passing');
      await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 'passing' }));
    }
  };
  await busy(10);
  for (const link of ['n2>n1', 'n2>n3']) cluster.cut.add(link);
  const log = CATALOG_LOG;
  // The two bytes are more than a frame header apart, because a header alone would be rebuilt from its entries.
  for (const at of [8_000, 8_100]) {
    await damageFile(cluster, 'n2', (await segmentsOf(cluster, 'n2', log)).at(-1)!, at);
  }
  // A request for entries reveals the damage.
  for (let index = 1; !cluster.damageOn('n2').includes('damaged groups: 0'); index += 1) {
    const wanted = encodeCall({ groupId: 0, index, witness: { index, term: 1 } });
    await cluster.wait(cluster.network.node('n2')!.handler.onCall('n1', 'fetch-entry', Buffer.concat(wanted)));
  }
  const before = (await segmentsOf(cluster, 'n1', log)).at(-1)!;
  while ((await segmentsOf(cluster, 'n3', log))[0]! <= before || (await segmentsOf(cluster, 'n1', log))[0]! <= before)
    await busy(5);
  const renamed: string[] = [];
  disk.isOutOfRoom = (call, path) => {
    if (call === 'rename') renamed.push(path);
    return false;
  };
  cluster.cut.clear();
  while (!hasRebuiltLog(cluster)) {
    await cluster.time.advance(5);
    const { partitions } = await cluster.wait(
      cluster
        .broker('n2')
        .run('describeTopic', { topic: 't' })
        .catch(() => ({ partitions: [] })),
    );
    if (partitions.length > 0) expect(partitions).toHaveLength(3);
    expect(
      cluster
        .broker('n2')
        .cluster()
        .nodes.map(({ state }) => state),
    ).toEqual(['member', 'member', 'member']);
  }
  await cluster.ready();
  expect(cluster.damageOn('n2')).toBe('no damage known');
  expect(renamed.filter((path) => /logs.0000000001/.test(path) && !path.includes('/logs/0000000001/'))).toEqual([]);
});
