/** Packed segments on real nodes and disks: readers, tools, repair, erasing, backups, and the segments of 0.3.0. */

import { chown, readdir, readFile, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { inspectDirectory, NodeDisk, type SegmentReport } from '../../storage/index.ts';
import { openSegment } from '../../storage/log/open-segment.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';
import { replicated } from './support/replicated.ts';
import { TestCluster } from './support/test-cluster.ts';
import type { TestNode } from './support/test-node.ts';

const SMALL = [
  ...['--wal-segment-bytes', '256KiB'],
  ...['--limits-batch-bytes-max', '64KiB'],
  ...['--limits-record-bytes-max', '32KiB'],
];
const PACKING = { LOGDRIVE_WAL__PACK_AFTER_MS: '0' };
const LINES = Array.from({ length: 3_000 }, (_, n) => `line ${n}: ${'the same words again, '.repeat(12)}`);

async function fill(client: Client, topic: string): Promise<void> {
  await client.admin.ensureTopic({ name: topic });
  for (let at = 0; at < LINES.length; at += 100)
    await client.topic(topic, utf8).appendBatch(LINES.slice(at, at + 100).map((value) => ({ value })));
}

async function sealedSegments(cluster: TestCluster, { id }: TestNode): Promise<SegmentReport[]> {
  const { logs } = await inspectDirectory(new NodeDisk(), join(cluster.dir, id));
  return logs.find(({ groupId }) => groupId === 1)?.segments.filter(({ isSealed }) => isSealed) ?? [];
}

/** Waits until all sealed segments of the first topic are packed, on every node. */
async function allPacked(cluster: TestCluster): Promise<void> {
  for (const node of cluster.nodes) {
    const isPacked = async (): Promise<boolean> => {
      const segments = await sealedSegments(cluster, node);
      return segments.length > 0 && segments.every(({ packedBytes }) => packedBytes !== undefined);
    };
    await eventually(isPacked, { what: `packed segments on ${node.id}` });
  }
}

/** The bytes of all files of a log, with packed segments expanded so that they can be searched. */
async function plainBytesOf(folder: string): Promise<Buffer> {
  const read = async (path: string): Promise<Uint8Array> => {
    if (!path.endsWith('.segment')) return await readFile(path);
    const file = await openSegment(new NodeDisk(), path);
    try {
      const bytes = new Uint8Array(await file.bytes());
      await file.read(0, bytes);
      return bytes;
    } finally {
      await file.close();
    }
  };
  return Buffer.concat(await Promise.all((await readdir(folder)).map((name) => read(join(folder, name)))));
}

async function consumed(topic: string, server: string): Promise<string[]> {
  const { stdout } = await logdriveOk(['consume', topic, '-o', 'earliest', '-e', '-s', server]);
  return stdout.toString().split('\n').slice(0, -1);
}

test('three nodes pack, show both sizes, serve every reader, and repair a flipped bit', async () => {
  await using cluster = await TestCluster.create({ isNear: true, flags: [...SMALL, '--wal-pack-after-ms', '0'] });
  await using client = await connect(cluster.servers);
  await fill(client, 'lines');
  await replicated(cluster, 'lines', LINES.length - 1);
  await allPacked(cluster);
  expect(await consumed('lines', cluster.servers)).toEqual(LINES);

  // Only the leader reports the sizes, so they are missing during an election. It also counts a segment as packed only
  // after it has flushed the new file's directory.
  const leader = await eventually(
    async () => {
      const { storedBytes, diskBytes } = (await client.admin.describeTopic('lines')).partitions[0]!;
      expect(storedBytes).toBeGreaterThan(LINES.join('').length);
      expect(diskBytes).toBeLessThan(storedBytes! / 3);
      const info = await logdriveOk(['topic', 'info', 'lines', '-s', cluster.servers]);
      expect(info.stdout.toString()).toMatch(/SIZE +ON DISK +LAG\n.* ok +[\d.]+ \w+ +[\d.]+ \w+ +none\n/);
      const leader = await cluster.leaderOf('lines');
      const metrics = await (await fetch(`http://${leader.address}/metrics`)).text();
      const gauge = (name: string): number =>
        Number(new RegExp(`^${name}\\{topic="lines"\\} (\\d+)`, 'm').exec(metrics)![1]);
      expect(gauge('logdrive_topic_disk_bytes')).toBeLessThan(gauge('logdrive_topic_stored_bytes') / 3);
      const [overview] = (await client.admin.overview()).topics;
      expect(overview!.diskBytes).toBeLessThan(overview!.storedBytes / 3);
      return leader;
    },
    { what: 'the leader to report the packed sizes' },
  );

  const backup = join(cluster.dir, 'backup.logdrive');
  await logdriveOk(['snapshot', 'save', backup, '-s', cluster.servers]);

  const [victim] = cluster.others(leader) as [TestNode];
  const dataDir = join(cluster.dir, victim.id);
  await victim.kill();
  expect((await logdriveOk(['wal', 'ls', dataDir, '--log', '1'])).stdout.toString()).toMatch(
    /sealed .* \d{3},\d{3} +[\d,]+ +\//,
  );
  expect(
    (await logdriveOk(['wal', 'dump', dataDir, '--log', '1'])).stdout.toString().match(/kind=batch/g),
  ).toHaveLength(30);
  for (const tool of ['inspect', 'verify', 'repair']) await logdriveOk(['wal', tool, dataDir]);
  await logdriveOk(['wal', 'diff', dataDir, join(cluster.dir, leader.id), '--log', '1']);
  const { path } = (await sealedSegments(cluster, victim))[1]!;
  const bytes = await readFile(path);
  bytes[4_200]! ^= 1;
  await writeFile(path, bytes);
  expect((await logdrive(['wal', 'verify', dataDir])).code).toBe(1);

  await cluster.start();
  const isRepaired = async (): Promise<boolean> => {
    await fetch(`http://${victim.address}/v1/topics/lines/records?offset=1000&limit=1`).then((answer) => answer.text());
    return !(await sealedSegments(cluster, victim)).some((segment) => segment.path === path);
  };
  await eventually(isRepaired, { what: 'the repair of the segment' });
  await allPacked(cluster);
  await victim.kill();
  await logdriveOk(['wal', 'verify', dataDir]);

  await using target = await TestCluster.create({ isNear: true, nodes: 1 });
  await logdriveOk(['snapshot', 'restore', backup, '-s', target.servers]);
  expect(await consumed('lines', target.servers)).toEqual(LINES);
});

test('a stream in packed segments is read, erased, and the rest is packed again', async () => {
  const flags = [...SMALL, '--wal-pack-after-ms', '0', '--streams-erase-ms', '1000'];
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1, flags });
  await using client = await connect(cluster.servers);
  await client.admin.ensureTopic({ name: 'chats', streams: true });
  const stream = (name: string) => client.topic('chats', utf8).stream(name);
  const valuesOf = async (name: string): Promise<unknown[]> => {
    const values: unknown[] = [];
    for await (const { value } of stream(name).read({ follow: false })) values.push(value);
    return values;
  };
  for (let at = 0; at < 1_500; at += 100) {
    await stream('ann').appendBatch(LINES.slice(at, at + 100).map((line) => `secret ${line}`));
    await stream('bob').appendBatch(LINES.slice(at, at + 100));
  }
  await allPacked(cluster);
  expect(await valuesOf('ann')).toHaveLength(1_500);
  await stream('ann').delete();
  await eventually(async () => (await stream('ann').info()).erased === true, { what: 'erasing' });
  await allPacked(cluster);
  expect(await valuesOf('bob')).toEqual(LINES.slice(0, 1_500));
  await cluster.nodes[0]!.kill();
  const files = await plainBytesOf(join(cluster.dir, 'n1', 'logs', '0000000001'));
  expect([files.includes('line 7:'), files.includes('secret')]).toEqual([true, false]);
});

test.runIf(process.geteuid?.() === 0)("`wal repair` of root leaves only files of the node's user", async () => {
  const flags = [...SMALL, '--wal-pack-after-ms', '0'];
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1, flags });
  const [node] = cluster.nodes as [TestNode];
  {
    await using client = await connect(cluster.servers);
    await fill(client, 'lines');
  }
  await allPacked(cluster);
  await node.kill();
  const paths = async (): Promise<string[]> =>
    (await readdir(node.dataDir, { recursive: true })).map((name) => join(node.dataDir, name));
  const owners = async (): Promise<Set<string>> =>
    new Set((await Promise.all((await paths()).map((path) => stat(path)))).map(({ uid, gid }) => `${uid}:${gid}`));
  for (const path of await paths()) await chown(path, 1234, 5678);
  const [{ path: segment }] = (await sealedSegments(cluster, node)) as [SegmentReport];
  for (const path of [join(node.dataDir, 'identity'), join(dirname(segment), 'manifest'), segment]) {
    const bytes = await readFile(path);
    bytes[40]! ^= 1;
    await writeFile(path, bytes);
  }
  const repair = await logdriveOk(['wal', 'repair', node.dataDir]);
  expect(repair.stdout.toString().match(/^replace /gm)).toHaveLength(3);
  expect(await owners()).toEqual(new Set(['1234:5678']));
});

test.runIf(hasReleased)('the plain segments of 0.3.0 are packed after the upgrade', async () => {
  await using cluster = await TestCluster.create({ nodes: 1, flags: SMALL, env: PACKING, released: { n1: '0.3.0' } });
  {
    await using client = await (await (await Released.build('0.3.0')).client()).connect(cluster.servers);
    await fill(client, 'lines');
  }
  await cluster.node('n1').kill();
  await cluster.start();
  await allPacked(cluster);
  expect(await consumed('lines', cluster.servers)).toEqual(LINES);
});
