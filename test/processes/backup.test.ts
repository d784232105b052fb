/**
 * Backup and restore of a cluster into a new one with other ids, with the same offsets and bytes; and the tools for the
 * data directory of a stopped node.
 */
import { readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { type Client, connect, type Job, utf8 } from '../../src/client/index.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { HANG_MS } from '../support/real-time.ts';
import { Running } from './support/command-line.ts';
import { QueueScene } from './support/queue-scene.ts';
import { replicated } from './support/replicated.ts';
import { TestCluster } from './support/test-cluster.ts';

const TOPIC = 'orders';
const COUNT = 3_000;
const TRIMMED = 1_234;
const SMALL_SEGMENTS = [
  ...['--wal-segment-bytes', '128KiB'],
  ...['--limits-batch-bytes-max', '64KiB'],
  ...['--limits-record-bytes-max', '32KiB'],
];
const LINES = Array.from({ length: COUNT }, (_, at) => `line-${at}-${'abcdefgh'.repeat(12)}\n`).join('');

interface PartitionAnswer {
  readonly earliest: number;
  readonly tail: number;
}

async function partitionsOf(cluster: TestCluster, topic: string): Promise<readonly PartitionAnswer[]> {
  const answer = (await cluster.nodes[0]!.get(`/v1/topics/${topic}`)) as { partitions: PartitionAnswer[] };
  return answer.partitions.map(({ earliest, tail }) => ({ earliest, tail }));
}

/** Every record of a partition, with its offset, key and time. Without append times, which are new for restored
 *  records. */
async function recordsOf(cluster: TestCluster, topic: string, partition: number): Promise<string> {
  const words = ['consume', topic, '-p', String(partition), '-o', 'earliest', '-e', '--json', '-s', cluster.servers];
  return (await logdriveOk(words)).stdout.toString().replaceAll(/"appendTime":\d+,/g, '');
}

async function trim(cluster: TestCluster, topic: string, before: number): Promise<void> {
  const body = JSON.stringify({ before, partition: 0 });
  const headers = { 'content-type': 'application/json' };
  const answer = await fetch(`http://${cluster.nodes[0]!.address}/v1/topics/${topic}/trim`, {
    method: 'POST',
    headers,
    body,
  });
  expect(answer.status).toBe(200);
}

describe('snapshot save and restore', () => {
  test('copy trimmed, keyed and empty partitions into a new cluster with the same offsets and bytes', async () => {
    await using source = await TestCluster.create({ isNear: true, nodes: 1, flags: SMALL_SEGMENTS });
    await using target = await TestCluster.create({ isNear: true, nodes: 3 });
    await logdriveOk(['produce', TOPIC, '--create', '-s', source.servers], { stdin: LINES });
    await trim(source, TOPIC, TRIMMED);
    await logdriveOk(['topic', 'create', 'keyed', '--partitions', '3', '--retention-age', '7d', '-s', source.servers]);
    await logdriveOk(['produce', 'keyed', '-k', ':', '-p', '2', '-s', source.servers], { stdin: 'k:v\nk2:\n' });

    const file = join(source.dir, 'backup.logdrive');
    const saved = await logdriveOk(['snapshot', 'save', file, '-s', source.servers, '--output', 'json']);
    const summary = JSON.parse(saved.stdout.toString());
    expect(summary.topics.map((topic: { name: string }) => topic.name)).toEqual(['keyed', TOPIC]);
    expect(summary.topics[1].partitions).toMatchObject([{ earliest: TRIMMED, tail: COUNT }]);
    const inspected = await logdriveOk(['snapshot', 'inspect', file, '--output', 'json']);
    expect(JSON.parse(inspected.stdout.toString())).toEqual(summary);
    expect((await logdrive(['snapshot', 'save', file, '-s', source.servers])).code).toBe(2);

    const damaged = join(source.dir, 'damaged.logdrive');
    const bytes = await readFile(file);
    bytes[bytes.length >> 1]! ^= 1;
    await writeFile(damaged, bytes);
    const refused = await logdrive(['snapshot', 'restore', damaged, '-s', target.servers]);
    expect([refused.code, refused.stderr]).toEqual([
      1,
      expect.stringMatching(/damaged\.logdrive:\d+: the checksum of a block/),
    ]);
    expect(await target.nodes[0]!.get('/v1/topics')).toEqual({ topics: [] });

    await logdriveOk(['snapshot', 'restore', file, '--replicas', '3', '-s', target.servers]);
    for (const [topic, partitions] of [
      [TOPIC, 1],
      ['keyed', 3],
    ] as const) {
      await expect.poll(() => partitionsOf(target, topic)).toEqual(await partitionsOf(source, topic));
      for (let partition = 0; partition < partitions; partition++) {
        expect(await recordsOf(target, topic, partition)).toBe(await recordsOf(source, topic, partition));
      }
    }
    const { retention } = (await target.nodes[0]!.get('/v1/topics/keyed')) as { retention: { maxAgeMs: number } };
    expect(retention.maxAgeMs).toBe(7 * 86_400_000);
    const again = await logdrive(['snapshot', 'restore', file, '-s', target.servers]);
    expect([again.code, again.stderr]).toEqual([8, expect.stringContaining('TOPIC_EXISTS')]);

    // The next record gets the next offset, and a restart keeps everything.
    await logdriveOk(['produce', TOPIC, '-s', target.servers], { stdin: 'one more\n' });
    for (const node of target.nodes) await node.drain();
    await target.start();
    await expect.poll(() => partitionsOf(target, TOPIC)).toEqual([{ earliest: TRIMMED, tail: COUNT + 1 }]);
    for (const node of target.nodes) {
      const last = await logdriveOk(['consume', TOPIC, '-o', String(COUNT), '-n', '1', '-s', node.address]);
      expect(last.stdout.toString(), node.id).toBe('one more\n');
    }
  });

  test('save only what is known to be committed when there is no majority', async () => {
    await using cluster = await TestCluster.create({ isNear: true, nodes: 3, flags: SMALL_SEGMENTS });
    await using fresh = await TestCluster.create({ isNear: true, nodes: 1 });
    await logdriveOk(['produce', TOPIC, '--create', '-s', cluster.servers], { stdin: LINES });
    await savePositions(cluster, 'billing', [1]);
    await logdriveOk(['queue', 'create', TOPIC, 'mails', '-s', cluster.servers]);
    const survivor = cluster.nodes[2]!;
    await replicated(cluster, TOPIC, COUNT - 1);
    await cluster.nodes[0]!.kill();
    await cluster.nodes[1]!.kill();

    const file = join(cluster.dir, 'survivor.logdrive');
    const words = ['snapshot', 'save', file, '-s', survivor.address, '--timeout', '2s'];
    expect((await logdrive(words)).code).not.toBe(0);
    const saved = await logdriveOk([...words, '--without-majority']);
    expect(saved.stderr).toContain(`${TOPIC}/0: saving the records below offset 3,000`);
    expect(saved.stderr).toContain('the positions of consumer groups are not saved');
    expect(saved.stderr).toContain('work queues are not saved');
    await logdriveOk(['snapshot', 'restore', file, '-s', fresh.servers]);
    const read = await logdriveOk(['consume', TOPIC, '-o', 'earliest', '-e', '-s', fresh.servers]);
    expect(read.stdout.toString()).toBe(LINES);
  });

  test('continue an unfinished save', async () => {
    await using cluster = await TestCluster.create({ isNear: true, nodes: 1 });
    await logdriveOk(['produce', TOPIC, '--create', '-s', cluster.servers], { stdin: LINES });
    const file = join(cluster.dir, 'backup.logdrive');
    await logdriveOk(['snapshot', 'save', file, '-s', cluster.servers]);
    const whole = await readFile(file);
    const partial = join(cluster.dir, 'second.logdrive.partial');
    await writeFile(partial, whole.subarray(0, whole.length >> 1));
    const second = join(cluster.dir, 'second.logdrive');
    const words = ['snapshot', 'save', second, '-s', cluster.servers];
    expect((await logdrive(words)).stderr).toContain('--resume');
    await logdriveOk([...words, '--resume']);
    const inspected = await logdriveOk(['snapshot', 'inspect', second, '--output', 'json']);
    const [topic] = JSON.parse(inspected.stdout.toString()).topics;
    expect(topic.partitions).toMatchObject([{ earliest: 0, tail: COUNT, records: COUNT }]);
  });
});

/** @param next By partition. */
async function savePositions(cluster: TestCluster, group: string, next: readonly number[]): Promise<void> {
  const positions = next.map((offset, partition) => ({ topic: TOPIC, partition, next: offset }));
  const answer = await fetch(`http://${cluster.nodes[0]!.address}/v1/groups/${group}/positions`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ positions }),
  });
  expect(answer.status, await answer.text()).toBe(204);
}

async function positionsOf(cluster: TestCluster, group: string): Promise<readonly (readonly [number, number])[]> {
  const { partitions } = (await cluster.nodes[0]!.get(`/v1/groups/${group}`)) as {
    partitions: { partition: number; next: number }[];
  };
  return partitions.map(({ partition, next }) => [partition, next] as const);
}

describe('positions of consumer groups', () => {
  test('are restored with their topic, but not over a lock with the name of the group', async () => {
    await using source = await TestCluster.create({ isNear: true, nodes: 1 });
    await using target = await TestCluster.create({ isNear: true, nodes: 3 });
    await logdriveOk(['topic', 'create', TOPIC, '--partitions', '2', '-s', source.servers]);
    await logdriveOk(['produce', TOPIC, '-p', '0', '-s', source.servers], { stdin: LINES });
    await savePositions(source, 'billing', [2_000, 0]);
    await savePositions(source, 'reports', [17]);
    const file = join(source.dir, 'backup.logdrive');
    const saved = await logdriveOk(['snapshot', 'save', file, '-s', source.servers]);
    expect(saved.stdout.toString()).toContain('orders: positions of billing, reports\n');

    // Another topic of this name had other positions.
    await logdriveOk(['produce', TOPIC, '--create', '-s', target.servers], { stdin: LINES });
    await savePositions(target, 'billing', [2_999]);
    await logdriveOk(['topic', 'rm', TOPIC, '--yes', '-s', target.servers]);
    // A lock has the name of a group.
    const lock = `http://${target.nodes[0]!.address}/v1/locks/reports`;
    const headers = { 'content-type': 'application/json' };
    expect((await fetch(lock, { method: 'POST', headers, body: '{"owner":"o1"}' })).status).toBe(200);

    const words = ['snapshot', 'restore', file, '-s', target.servers, '--output', 'json'];
    const restored = await logdriveOk(words);
    expect(JSON.parse(restored.stdout.toString()).topics[0].groups).toEqual([
      {
        name: 'billing',
        positions: [
          { partition: 0, next: 2_000 },
          { partition: 1, next: 0 },
        ],
      },
    ]);
    expect(restored.stderr).toContain('orders: 1 of 1 position of group reports were not restored.');
    expect(await positionsOf(target, 'billing')).toEqual([
      [0, 2_000],
      [1, 0],
    ]);
  });

  test('are no newer than the records, also while a consumer reads and records are appended', async () => {
    await using source = await TestCluster.create({ isNear: true, nodes: 1 });
    await using target = await TestCluster.create({ isNear: true, nodes: 1 });
    await logdriveOk(['topic', 'create', TOPIC, '-s', source.servers]);
    const consumer = new Running(['consume', TOPIC, '--group', 'billing', '-s', source.servers]);
    const producer = new Running(['produce', TOPIC, '-s', source.servers]);
    let sent = 0;
    const sending = setInterval(() => void producer.feed(Buffer.from(`${sent++}\n`)), 1);
    const isSaved = async (): Promise<boolean> => ((await positionsOf(source, 'billing'))[0]?.[1] ?? 0) > 0;
    await eventually(isSaved, { what: 'a position' });
    const file = join(source.dir, 'backup.logdrive');
    await logdriveOk(['snapshot', 'save', file, '-s', source.servers]);
    clearInterval(sending);
    producer.process.stdin.end();
    await producer.finished();
    consumer.process.kill('SIGTERM');
    await consumer.finished();

    await logdriveOk(['snapshot', 'restore', file, '-s', target.servers]);
    const [[, next] = [0, 0]] = await positionsOf(target, 'billing');
    const [{ tail } = { tail: 0 }] = await partitionsOf(target, TOPIC);
    expect(next).toBeGreaterThan(0);
    expect(next).toBeLessThanOrEqual(tail);
    const words = ['consume', TOPIC, '--group', 'billing', '-n', String(tail - next), '-s', target.servers];
    const continued = (await logdriveOk(words)).stdout.toString();
    expect(continued).toBe(Array.from({ length: tail - next }, (_, at) => `${next + at}\n`).join(''));
  });
});

describe('work queues', () => {
  test('continue after a restore with the records that were not settled', async () => {
    await using source = await TestCluster.create({ isNear: true, nodes: 1 });
    await using target = await TestCluster.create({ isNear: true, nodes: 3 });
    await using client = await connect(source.servers);
    await client.admin.createTopic({ name: TOPIC, partitions: 2 });
    const queue = { topic: TOPIC, name: 'mails', maxDeliveries: 3, ratePerSecond: 500 };
    // The lease and the backoff outlast the test.
    await client.admin.ensureQueue({ ...queue, holdMs: 900_000, backoffMs: [3_600_000] });
    await client.admin.ensureQueue({ topic: TOPIC, name: 'new', from: 'latest', deadLetters: false });
    const retention = { maxAgeMs: 86_400_000, settled: true };
    await client.admin.setRetention(TOPIC, retention);
    const stdin = Array.from({ length: 12 }, (_, at) => `m${at}\n`).join('');
    await logdriveOk(['produce', TOPIC, '-p', '1', '-s', source.servers], { stdin });
    const jobs = client.topic(TOPIC, utf8).queue('mails').jobs({ inHand: 12 })[Symbol.asyncIterator]();
    // Jobs arrive in any order, because a worker returns those that it has not started within 50 ms.
    const running = new Map<number, Job<string, unknown>>();
    while (running.size < 12) {
      const { value: job } = await jobs.next();
      running.set(job!.offset, job!);
    }
    for (const [offset, end] of (['ack', 'reject', 'reject', 'retry', 'ack'] as const).entries()) {
      const job = running.get(offset)!;
      if (end === 'ack') await job.ack();
      else if (end === 'retry') await job.retry();
      else await job.reject('no address');
    }
    // The queue counts a job as dead only some time after its dead letter can be read.
    const isRejected = async (): Promise<boolean> =>
      (await client.admin.describeQueue(TOPIC, 'mails')).partitions[1]!.dead === 2;
    await eventually(isRejected, { what: 'the dead jobs' });
    expect((await client.topic(`${TOPIC}.dead`).tail(0)).offset).toBe(2);
    // One of them is handled after all.
    expect(await client.admin.redriveQueue(TOPIC, 'mails', { offset: 0 })).toBe(1);
    const { value: redriven } = await jobs.next();
    expect(redriven!.value).toBe('m1');
    await redriven!.ack();

    const file = join(source.dir, 'backup.logdrive');
    const saved = await logdriveOk(['snapshot', 'save', file, '-s', source.servers]);
    expect(saved.stdout.toString()).toContain('orders: queues mails, new\n');
    await logdriveOk(['snapshot', 'restore', file, '-s', target.servers]);

    await using restored = await connect(target.servers);
    const listed = async (of: Client): Promise<readonly unknown[]> => {
      const queues: unknown[] = [];
      for await (const settings of of.admin.listQueues(TOPIC)) queues.push(settings);
      return queues;
    };
    expect(await listed(restored)).toEqual(await listed(client));
    expect((await restored.admin.describeTopic(TOPIC)).retention).toMatchObject(retention);
    // The first three and the fifth are settled, the fourth waits for a retry, and the running ones come again.
    const { partitions } = await restored.admin.describeQueue(TOPIC, 'mails');
    expect(partitions).toMatchObject([{ firstOpen: 0 }, { firstOpen: 3, held: 0 }]);
    expect((await restored.admin.describeQueue(TOPIC, 'new')).partitions).toMatchObject([{ lag: 0 }, { lag: 12 }]);
    const seen: string[] = [];
    for await (const job of restored.topic(TOPIC, utf8).queue('mails').jobs()) {
      seen.push(`${job.value} ${job.deliveries}`);
      await job.ack();
      if (seen.length === 7) break;
    }
    // Jobs that were running alternate with new ones.
    expect(new Set(seen)).toEqual(new Set(Array.from({ length: 7 }, (_, at) => `m${at + 5} 1`)));
    const dead = await logdriveOk(['consume', `${TOPIC}.dead`, '-o', 'earliest', '-e', '-s', target.servers]);
    expect(dead.stdout.toString()).toBe('m1\nm2\n');
    const postponed = restored.admin.listJobs(TOPIC, 'mails', { state: 'postponed' })[Symbol.asyncIterator]();
    expect((await postponed.next()).value).toMatchObject({ offset: 3, deliveries: 1 });
    const stillDead: number[] = [];
    for await (const job of restored.admin.listJobs(TOPIC, 'mails', { state: 'dead' })) stillDead.push(job.offset);
    expect(stillDead).toEqual([2]);
  });

  test('lose no record that is settled or appended during the backup', async () => {
    await using source = await TestCluster.create({ isNear: true, nodes: 1 });
    await using target = await TestCluster.create({ isNear: true, nodes: 1 });
    // The lease outlasts the test, because the deliveries after the restore are counted.
    await using scene = await QueueScene.create(source, TOPIC, 2, { holdMs: HANG_MS });
    const worker = scene.start({ workMs: 1 });
    let isSaved = false;
    const appending = (async () => {
      while (!isSaved) await scene.append(50);
    })();
    await scene.busy(worker);
    const file = join(source.dir, 'backup.logdrive');
    await logdriveOk(['snapshot', 'save', file, '-s', source.servers]);
    isSaved = true;
    await appending;
    // A killed worker may not have recorded an ack that the backup has.
    await worker.stop();
    await logdriveOk(['snapshot', 'restore', file, '-s', target.servers]);

    const missing = new Set<string>();
    for (const [partition, { tail }] of (await partitionsOf(target, TOPIC)).entries()) {
      for (let offset = 0; offset < tail; offset++) missing.add(`${partition}/${offset}`);
    }
    const records = missing.size;
    for (const { record, isAcked } of worker.deliveries) if (isAcked) missing.delete(record);
    await using restored = await connect(target.servers);
    const { partitions } = await restored.admin.describeQueue(TOPIC, TOPIC);
    const left = partitions.reduce((sum, { lag, waiting }) => sum + lag + waiting, 0);
    expect(left).toBeLessThan(records);
    let handled = 0;
    if (left > 0) {
      for await (const job of restored.topic(TOPIC).queue(TOPIC).jobs({ inHand: 100 })) {
        missing.delete(`${job.partition}/${job.offset}`);
        void job.ack();
        if (++handled === left) break;
      }
    }
    expect([...missing]).toEqual([]);
  });
});

describe('a stopped node', () => {
  test('can be inspected, compared and repaired offline', async () => {
    await using cluster = await TestCluster.create({ isNear: true, nodes: 3, flags: SMALL_SEGMENTS });
    await logdriveOk(['produce', TOPIC, '--create', '-s', cluster.servers], { stdin: LINES });
    await replicated(cluster, TOPIC, COUNT - 1);
    const [first, second] = [cluster.nodes[0]!, cluster.nodes[1]!];
    const running = await logdrive(['wal', 'repair', first.dataDir]);
    expect([running.code, running.stderr]).toEqual([2, expect.stringContaining(`process ${first.pid} is running`)]);
    for (const node of cluster.nodes) await node.drain();

    const inspected = await logdriveOk(['wal', 'inspect', first.dataDir, '--output', 'json']);
    const { identity, logs } = JSON.parse(inspected.stdout.toString());
    expect(identity.nodeId).toBe('n1');
    const topicLog = logs.find((log: { groupId: number }) => log.groupId > 0);
    expect(
      topicLog.segments.filter((segment: { marks: number | null }) => segment.marks !== null).length,
    ).toBeGreaterThan(1);
    const link = join(cluster.dir, 'link');
    await symlink(first.dataDir, link);
    expect((await logdriveOk(['wal', 'inspect', link])).stdout.toString()).toContain('node n1, disk');

    const diff = await logdriveOk(['wal', 'diff', first.dataDir, second.dataDir]);
    expect(diff.stdout.toString()).toContain('the logs are consistent');

    // A sparse index and a copy of the manifest are damaged, and a write was torn.
    const sealed = topicLog.segments[0].segment;
    const folder = topicLog.path as string;
    const segmentFile = (id: number): string => join(folder, `${String(id).padStart(16, '0')}.segment`);
    const change = async (file: string, edit: (bytes: Buffer) => Buffer): Promise<void> =>
      writeFile(file, edit(await readFile(file)));
    const flipAt = (at: number) => (bytes: Buffer) => {
      bytes[at < 0 ? bytes.length + at : at]! ^= 4;
      return bytes;
    };
    await change(segmentFile(sealed), flipAt(-1));
    await change(join(folder, 'manifest'), flipAt(30));
    await change(segmentFile(topicLog.segments.at(-1).segment), (bytes) => Buffer.concat([bytes, Buffer.from('torn')]));
    expect((await logdrive(['wal', 'verify', first.dataDir])).code).toBe(1);
    const dry = await logdriveOk(['wal', 'repair', first.dataDir, '--dry-run']);
    expect(dry.stdout.toString()).toMatch(/would replace .*manifest/);
    expect((await logdrive(['wal', 'verify', first.dataDir])).code).toBe(1);
    await logdriveOk(['wal', 'repair', first.dataDir]);
    const verified = await logdriveOk(['wal', 'verify', first.dataDir]);
    expect(verified.stdout.toString()).toMatch(/no damage\n$/);
    expect(verified.stdout.toString().trimEnd().split('\n')).toHaveLength(1);
  });
});
