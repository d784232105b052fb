/**
 * Bytes change or disappear on a node's disk while it is down. With other replicas, the node fetches what is missing
 * and serves every record again. Alone, it names file and position, serves the rest, and changes nothing.
 */
import { readdir, readFile, truncate, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { MARKER_HEADER } from '../../src/protocol/index.ts';
import { IS_LONG } from '../support/amount.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { Scene } from '../tools/backup/support/scene.ts';
import { replicated } from './support/replicated.ts';
import { TestCluster } from './support/test-cluster.ts';
import type { TestNode } from './support/test-node.ts';

const TOPIC = 'lines';
const COUNT = 4_000;
/** Small, so that a test has several segments; the limits must fit into one. */
const SMALL_SEGMENTS = [
  ...['--wal-segment-bytes', '128KiB'],
  ...['--limits-batch-bytes-max', '64KiB'],
  ...['--limits-record-bytes-max', '32KiB'],
];

const line = (at: number): string => `line-${String(at).padStart(6, '0')}-${'abcdefgh'.repeat(10)}`;
const LINES = Array.from({ length: COUNT }, (_, at) => `${line(at)}\n`).join('');

async function filledCluster(nodes: number, isNear = true): Promise<TestCluster> {
  const cluster = await TestCluster.create({ nodes, isNear, flags: SMALL_SEGMENTS });
  await logdriveOk(['produce', TOPIC, '--create', '-s', cluster.servers], { stdin: LINES });
  await replicated(cluster, TOPIC, COUNT - 1);
  return cluster;
}

/** Segment files of the topic on a node that is down, oldest first; the last is the active one. */
async function segmentsOf(node: TestNode): Promise<string[]> {
  const files = (await readdir(node.dataDir, { recursive: true }))
    .filter((name) => name.endsWith('.segment'))
    .map((name) => join(node.dataDir, name))
    .sort();
  const holding: string[] = [];
  for (const file of files) if ((await readFile(file)).includes('line-')) holding.push(file);
  const ofTopic = files.filter((file) => dirname(file) === dirname(holding[0]!));
  expect(holding.length).toBeGreaterThan(2);
  return ofTopic.filter((file) => file <= holding.at(-1)!);
}

/** Flips one bit in the middle of the records of a file. */
async function flip(file: string): Promise<void> {
  const bytes = await readFile(file);
  await flipAt(file, bytes.subarray(bytes.indexOf('line-', bytes.lastIndexOf('line-') / 2)).subarray(0, 20));
}

/** Flips one bit of the record with that text. */
async function flipAt(file: string, text: string | Uint8Array): Promise<void> {
  const bytes = await readFile(file);
  const at = bytes.indexOf(text);
  expect(at).toBeGreaterThan(0);
  bytes[at + 8]! ^= 0x04;
  await writeFile(file, bytes);
}

async function cut(file: string): Promise<void> {
  const bytes = await readFile(file);
  await truncate(file, bytes.lastIndexOf('line-') - 1_000);
}

/** All nodes are checked, because the leader may notice a follower's loss before the follower does. */
async function isSound(cluster: TestCluster): Promise<boolean> {
  const answers = cluster.nodes.map(async (node) => (await fetch(`http://${node.address}/readyz?verbose`)).text());
  return (await Promise.all(answers)).every((answer) => answer.includes('no damage known'));
}

async function serves(node: TestNode, expected: string): Promise<void> {
  await eventually(
    async () => {
      const words = ['consume', TOPIC, '-e', '-o', 'earliest', '-s', node.address];
      const read = await logdrive(words, { timeoutMs: 15_000 });
      return read.code === 0 && read.stdout.toString() === expected;
    },
    { what: `${node.id} to serve every record`, timeoutMs: 20_000, pollMs: 100 },
  );
}

describe('a damaged replica of three', () => {
  const damages: readonly { name: string; where: 'sealed' | 'last'; damage: (file: string) => Promise<unknown> }[] = [
    { name: 'a flipped bit in a sealed segment', where: 'sealed', damage: flip },
    { name: 'a sealed segment that was cut', where: 'sealed', damage: cut },
    { name: 'a flipped bit in the last segment', where: 'last', damage: flip },
    { name: 'a last segment that was cut', where: 'last', damage: cut },
  ];
  test.each(IS_LONG ? damages : damages.slice(0, 1))(
    '$name is repaired from the others, and every record is served again',
    async ({ where, damage }) => {
      await using cluster = await filledCluster(3);
      const leader = cluster.nodes.indexOf(await cluster.leaderOf(TOPIC));
      const node = cluster.nodes[(leader + 1) % 3]!;
      await node.drain();
      const segments = await segmentsOf(node);
      await damage(where === 'last' ? segments.at(-1)! : segments[1]!);
      const broken = await logdrive(['wal', 'verify', node.dataDir]);
      // Without its end, the rest is a valid, shorter log, so only the witness shows the loss.
      const isShorter = where === 'last' && damage === cut;
      expect(broken.code).toBe(1);
      expect(broken.stdout.toString()).toMatch(isShorter ? /at least \d+ flushed entr/ : /\.segment/);

      node.start();
      await node.ready();
      await serves(node, LINES);
      // A log that lost acknowledged entries serves reads before its vote and its acks count again.
      await eventually(() => isSound(cluster), { what: 'every node to call every replica whole' });
      // Its vote counts again: without another node, the majority needs it.
      await cluster.nodes[(leader + 2) % 3]!.kill();
      await logdriveOk(['produce', TOPIC, '-s', cluster.servers], { stdin: 'needs both\n' });
      await node.drain();
      const whole = await logdrive(['wal', 'verify', node.dataDir]);
      expect([whole.code, whole.stdout.toString()]).toEqual([0, expect.not.stringContaining('CORRUPT')]);
    },
  );
});

test('a single node names the damaged file and byte, serves undamaged records, and changes nothing', async () => {
  await using cluster = await filledCluster(1);
  const node = cluster.nodes[0]!;
  await node.drain();
  const file = (await segmentsOf(node))[1]!;
  await flip(file);
  const before = await readFile(file);

  node.start();
  const damaged = await eventually(
    async () => {
      const read = await logdrive(['consume', TOPIC, '-e', '-o', 'earliest', '-s', node.address, '--output', 'json']);
      return read.stderr.includes('STORAGE_CORRUPT') && read;
    },
    { what: 'a read to meet the damage' },
  );
  const error = JSON.parse(damaged.stderr.trim().split('\n').at(-1)!);
  expect(error).toMatchObject({ code: 'STORAGE_CORRUPT', details: { file: expect.stringContaining('.segment') } });
  expect(error.details.position).toEqual(expect.any(Number));
  const sound = damaged.stdout.toString().trimEnd().split('\n').length;
  expect(sound).toBeGreaterThan(0);
  expect(sound).toBeLessThan(COUNT);
  // An entry that every replica has lost stops the partition: it has no leader and so no known end. Undamaged records
  // can still be read by offset.
  const last = await logdriveOk(['consume', TOPIC, '-n', '1', '-o', String(COUNT - 1), '-s', node.address]);
  expect(last.stdout.toString()).toBe(`${line(COUNT - 1)}\n`);
  await node.drain();
  expect((await readFile(file)).equals(before)).toBe(true);
});

test.each([1, 3])(
  'when all of %i replicas lost an entry, all others can be read and saved, also after restarts',
  async (nodes) => {
    // Only a process can be killed before it has closed its logs.
    await using cluster = await filledCluster(nodes, nodes > 1);
    // In a separate batch.
    await logdriveOk(['produce', TOPIC, '-s', cluster.servers], { stdin: 'behind\n' });
    await replicated(cluster, TOPIC, COUNT);
    await Promise.all(cluster.nodes.map((node) => node.drain()));
    for (const node of cluster.nodes) await flipAt((await segmentsOf(node)).at(-1)!, line(COUNT - 1));
    const { address } = cluster.nodes[0]!;
    const consume = (offset: number, ...words: string[]) =>
      logdrive(['consume', TOPIC, '-o', String(offset), '-s', address, ...words]);
    for (const end of ['kill', 'drain'] as const) {
      for (const node of cluster.nodes) node.start();
      const behind = await eventually(async () => (await consume(COUNT, '-n', '1')).stdout.toString() || undefined, {
        what: 'the record behind the damage',
        timeoutMs: 40_000,
      });
      expect(behind).toBe('behind\n');
      const front = await consume(0);
      expect(front.stderr).toContain('STORAGE_CORRUPT');
      const sound = front.stdout.toString();
      expect(sound.length).toBeGreaterThan(0);
      expect(LINES.startsWith(sound)).toBe(true);
      const file = join(cluster.dir, `${end}.logdrive`);
      const saved = await logdriveOk(['snapshot', 'save', file, '--without-majority', '-t', TOPIC, '-s', address]);
      const records = sound.split('\n').length - 1;
      expect(saved.stdout.toString()).toContain(`${records.toLocaleString('en')} records`);
      await Promise.all(cluster.nodes.map((node) => node[end]()));
    }
  },
);

test.each(['before', 'after'])(
  'a deleted stream stays deleted in the backup of a topic that lost an entry %s its switch to streams',
  async (when) => {
    await using cluster = await filledCluster(1);
    const node = cluster.nodes[0]!;
    {
      await using client = await connect(node.address);
      const topic = client.topic(TOPIC, utf8);
      await topic.append({ key: 'bob', value: 'lost before the switch' });
      await topic.append({ key: 'bob', value: 'kept' });
      await client.admin.enableStreams(TOPIC);
      await topic.stream('bob').append('lost after the switch');
      await topic.stream('ann').append('private');
      await topic.stream('ann').delete();
    }
    await node.drain();
    await flipAt((await segmentsOf(node)).at(-1)!, `lost ${when} the switch`);
    node.start();
    const consume = ['consume', TOPIC, '-o', '0', '-n', '1', '-s', node.address];
    await eventually(async () => (await logdrive(consume)).code === 0, { what: 'a read', timeoutMs: 40_000 });
    await using scene = await Scene.start();
    const save = ['snapshot', 'save', scene.pathOf('backup'), '--without-majority', '-t', TOPIC, '-s', node.address];
    await logdriveOk(save);
    await scene.restore();
    expect(await scene.target.topic(TOPIC).stream('ann').info()).toMatchObject({ isDeleted: true });
    expect((await scene.target.admin.describeTopic(TOPIC)).partitions).toMatchObject([{ streamsFrom: COUNT + 2 }]);
  },
);

test.each([false, true])(
  'a backup keeps every stream if the switch to streams is damaged, as the last entry: %s',
  async (isLast) => {
    await using cluster = await filledCluster(1);
    const node = cluster.nodes[0]!;
    {
      await using client = await connect(node.address);
      const topic = client.topic(TOPIC, utf8);
      await topic.append({ key: 'bob', value: 'kept' });
      await topic.append({ key: 'bob', value: '', headers: { [MARKER_HEADER]: 'delete' } });
      await client.admin.enableStreams(TOPIC);
      if (!isLast) {
        await topic.stream('ann').append('private');
        await topic.stream('ann').delete();
      }
    }
    await node.drain();
    await flipAt((await segmentsOf(node)).at(-1)!, '"kind":"streams"');
    node.start();
    const consume = ['consume', TOPIC, '-o', '0', '-n', '1', '-s', node.address];
    await eventually(async () => (await logdrive(consume)).code === 0, { what: 'a read', timeoutMs: 40_000 });
    await using scene = await Scene.start();
    const save = ['snapshot', 'save', scene.pathOf('backup'), '--without-majority', '-t', TOPIC, '-s', node.address];
    const { stderr } = await logdriveOk(save);
    await scene.restore();
    const restored = scene.target.topic(TOPIC, utf8);
    const { partitions } = await scene.target.admin.describeTopic(TOPIC);
    expect(await restored.stream('bob').info()).not.toHaveProperty('isDeleted');
    expect(partitions).toMatchObject([{ earliest: 0, streamsFrom: COUNT + 2 }]);
    expect(stderr.includes(`the offset at which the streams of ${TOPIC}/0 begin`)).toBe(!isLast);
    if (!isLast) expect(await restored.stream('ann').info()).toMatchObject({ isDeleted: true });
  },
);

describe('the logs of a node that is down', () => {
  test('are listed, dumped and verified', async () => {
    await using cluster = await filledCluster(1);
    const node = cluster.nodes[0]!;
    const busy = await logdriveOk(['wal', 'ls', node.dataDir]);
    expect(busy.stderr).toContain(`process ${node.pid} is running`);
    await node.drain();

    const listed = await logdriveOk(['wal', 'ls', node.dataDir, '--output', 'ndjson']);
    const segments = listed.stdout
      .toString()
      .trimEnd()
      .split('\n')
      .map((each) => JSON.parse(each));
    const topic = segments.filter((each) => each.nextOffset === COUNT || each.firstOffset > 0);
    expect(topic.length).toBeGreaterThan(2);
    expect(segments.filter((each) => each.state === 'active')).toHaveLength(
      new Set(segments.map((each) => each.log)).size,
    );

    const log = String(topic[0].log);
    const dumped = await logdriveOk(['wal', 'dump', node.dataDir, '--log', log, '--output', 'ndjson']);
    const entries = dumped.stdout
      .toString()
      .trimEnd()
      .split('\n')
      .map((each) => JSON.parse(each));
    entries.forEach((entry, at) => {
      expect(entry.index).toBe(entries[0].index + at);
    });
    expect(entries.reduce((sum, entry) => sum + entry.records, 0)).toBe(COUNT);

    expect((await logdriveOk(['wal', 'verify', node.dataDir])).code).toBe(0);
  });
});
