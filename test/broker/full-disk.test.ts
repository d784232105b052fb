/** Full disks in a cluster: which nodes accept appends, which wait, and automatic recovery (F38, W23). */
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import type { BrokerOptions } from '../../src/api/index.ts';
import { crc32cPortable, encodeRecordBatch, type JobSettlement, LogError } from '../../src/protocol/index.ts';
import { diskError } from '../../storage/disk/errors.ts';
import { endLater, killAll } from './support/endings.ts';
import { FaultyDisk, type SpaceCall } from './support/faulty-disk.ts';
import { readToTail } from './support/records.ts';
import { batchOf, SimCluster } from './support/sim-cluster.ts';

const IDS = ['n1', 'n2', 'n3'];
const MiB = 1024 * 1024;
const SPACE = {
  warnBelowBytes: 8 * MiB,
  warnBelowPercent: 50,
  rejectBelowBytes: 2 * MiB,
  rejectBelowPercent: 20,
};
/** The time limit for a node to detect free space (F38). */
const RESUME_MS = 10_000;
afterEach(killAll);

interface Filling {
  readonly cluster: SimCluster;
  readonly disks: ReadonlyMap<string, FaultyDisk>;
  /** Values that were acknowledged. */
  readonly acked: string[];
}

async function start(timing?: BrokerOptions['timing']): Promise<Filling> {
  const changes = timing === undefined ? {} : { timing };
  const cluster = new SimCluster(IDS, { segmentBytes: 65_536, cacheBytesMax: 1, space: SPACE, ...changes });
  endLater(cluster);
  const disks = new Map(IDS.map((id) => [id, new FaultyDisk()]));
  for (const [id, disk] of disks) cluster.node(id).disk = disk;
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t');
  await cluster.time.advance(300);
  const filling = { cluster, disks, acked: [] };
  for (let i = 0; i < 5; i += 1) expect(await append(filling, 'n1')).toBe('acked');
  return filling;
}

/** 'acked', or the code and outcome of the failure. */
async function append({ cluster, acked }: Filling, on: string): Promise<string> {
  const value = `${acked.length}-${'x'.repeat(3_000)}`;
  const request = { topic: { name: 't' }, partition: 0, producer: undefined };
  try {
    await cluster.wait(cluster.broker(on).append({ ...request, batch: batchOf([value]), redirect: false }));
    acked.push(value);
    return 'acked';
  } catch (error) {
    if (!LogError.is(error)) throw error;
    return `${error.code} ${error.outcome}`;
  }
}

/** Appends until one append is acknowledged, and returns the elapsed time. */
async function acksAgainWithin(filling: Filling, on: string, ms: number): Promise<number> {
  const { time } = filling.cluster;
  for (const startMs = time.nowMs; time.nowMs - startMs < ms; await time.advance(100)) {
    if ((await append(filling, on)) === 'acked') return time.nowMs - startMs;
  }
  throw new Error(`nothing acknowledged within ${ms} ms`);
}

async function leaderOf({ cluster }: Filling, seenBy: string): Promise<string | undefined> {
  return (await cluster.broker(seenBy).run('listTopics', {})).topics[0]!.partitions[0]!.leader;
}

/** Every node holds what was acknowledged, and they agree. */
async function expectWhole(filling: Filling): Promise<void> {
  await filling.cluster.time.advance(3_000);
  const held = await Promise.all(IDS.map((id) => readToTail(filling.cluster, id)));
  expect(new Set(held).size).toBe(1);
  // An append with an unknown outcome may be there as well.
  expect(held[0]).toBeGreaterThanOrEqual(filling.acked.length);
}

describe('free space below the threshold', () => {
  test('on the leader moves its leaderships to nodes with space, and appends continue there', async () => {
    const filling = await start();
    const leader = (await leaderOf(filling, 'n1'))!;
    const other = IDS.find((id) => id !== leader)!;
    filling.disks.get(leader)!.freeBytes = MiB;
    await filling.cluster.time.advance(2_500);
    expect(await leaderOf(filling, other)).not.toBe(leader);
    expect(await append(filling, other)).toBe('acked');
    expect(await append(filling, leader)).toBe('acked');
    // Its own replica accepts nothing now, so waiting readers must move to another node.
    const tail = { topic: { name: 't' }, partition: 0, start: { kind: 'latest' }, level: 'any' } as const;
    const readers = [leader, other].map((id) => filling.cluster.wait(filling.cluster.broker(id).subscribe(tail)));
    expect((await Promise.all(readers)).map(({ isStranded }) => isStranded)).toEqual([true, false]);
    // It does not campaign for them as long as others have room.
    await filling.cluster.time.advance(10_000);
    expect(await leaderOf(filling, other)).not.toBe(leader);
    filling.disks.get(leader)!.freeBytes = 100 * MiB;
    await expectWhole(filling);
  });

  test('on a majority acknowledges nothing, serves reads, and recovers without an operator', async () => {
    const filling = await start();
    const [roomy, ...full] = IDS as [string, string, string];
    for (const id of full) filling.disks.get(id)!.freeBytes = MiB;
    await filling.cluster.time.advance(2_500);
    // It has room and leads, but the others take no records.
    expect(await leaderOf(filling, roomy)).toBe(roomy);
    for (const id of IDS) expect(await append(filling, id)).toBe('STORAGE_FULL none');
    for (const id of IDS) expect(await readToTail(filling.cluster, id)).toBe(5);
    for (const id of full) filling.disks.get(id)!.freeBytes = 100 * MiB;
    expect(await acksAgainWithin(filling, roomy, RESUME_MS)).toBeLessThan(RESUME_MS);
    await expectWhole(filling);
  });

  test('on every node refuses only appends, and recovers without an operator', async () => {
    const filling = await start();
    const { cluster, disks } = filling;
    for (const disk of disks.values()) disk.freeBytes = MiB;
    await cluster.time.advance(2_500);
    expect(await append(filling, 'n1')).toBe('STORAGE_FULL none');
    expect(await readToTail(filling.cluster, 'n2')).toBe(5);
    const request = { topic: { name: 't' }, partition: 0, bytesMax: 1, waitMs: 0, level: 'linearizable' } as const;
    const read = cluster.broker('n3').read({ ...request, start: { kind: 'offset', offset: 0 } });
    expect((await cluster.wait(read)).nextOffset).toBeGreaterThan(0);
    // Trims and a shorter retention free space, so they are accepted.
    await cluster.wait(cluster.broker('n1').run('trim', { topic: 't', partition: 0, before: 2 }));
    const retention = { maxBytes: 1, maxAgeMs: undefined, maxRecords: undefined };
    await cluster.wait(cluster.broker('n1').run('setRetention', { topic: 't', ...retention }));
    for (const disk of disks.values()) disk.freeBytes = 100 * MiB;
    expect(await acksAgainWithin(filling, 'n1', RESUME_MS)).toBeLessThan(RESUME_MS);
  });

  test('on every node does not keep workers from their jobs, and dead letters wait for room', async () => {
    const filling = await start();
    const { cluster, disks } = filling;
    const broker = cluster.broker('n1');
    await cluster.wait(broker.run('createQueue', { topic: 't', queue: 'q' }));
    for (const disk of disks.values()) disk.freeBytes = MiB;
    await cluster.time.advance(2_500);
    expect(await append(filling, 'n1')).toBe('STORAGE_FULL none');
    const request = { topic: { name: 't' }, partition: 0, queue: 'q', worker: 'a'.repeat(32), held: [], waitMs: 0 };
    const take = (settle: readonly JobSettlement[]) =>
      cluster.wait(broker.take({ ...request, settle, recordsMax: 5, bytesMax: MiB, isLeaving: false }));
    const [jobs] = (await take([])).taken;
    expect(jobs).toMatchObject({ first: 0, last: 4 });
    const { grant } = jobs!;
    await take([
      { first: 0, last: 3, grant, how: 'ack' },
      { first: 4, last: 4, grant, how: 'reject', reason: 'no address' },
    ]);
    const state = async () => (await cluster.wait(broker.run('describeQueue', { topic: 't', queue: 'q' }))).partitions;
    await cluster.time.advance(2_000);
    expect(await state()).toMatchObject([{ held: 0, leaving: 1, firstOpen: 4, stopped: expect.stringMatching(/./) }]);
    for (const disk of disks.values()) disk.freeBytes = 100 * MiB;
    await cluster.time.advance(60_000);
    expect(await state()).toMatchObject([{ held: 0, leaving: 0, firstOpen: 5 }]);
  });

  test('on every node does not leave a partition without a leader when its leader dies', async () => {
    const filling = await start();
    const { cluster, disks } = filling;
    for (const disk of disks.values()) disk.freeBytes = MiB;
    await cluster.time.advance(2_500);
    const leader = (await leaderOf(filling, 'n1'))!;
    const [one, two] = IDS.filter((id) => id !== leader) as [string, string];
    cluster.kill(leader);
    await cluster.time.advance(5_000);
    expect([one, two]).toContain(await leaderOf(filling, one));
    expect(await append(filling, one)).toBe('STORAGE_FULL none');
    for (const id of [one, two]) disks.get(id)!.freeBytes = 100 * MiB;
    await acksAgainWithin(filling, two, RESUME_MS);
  });

  test('on a follower does not stop the group, and it catches up afterwards', async () => {
    const filling = await start();
    const leader = (await leaderOf(filling, 'n1'))!;
    const follower = IDS.find((id) => id !== leader)!;
    filling.disks.get(follower)!.freeBytes = MiB;
    await filling.cluster.time.advance(2_500);
    for (let i = 0; i < 40; i += 1) expect(await append(filling, leader)).toBe('acked');
    expect(await leaderOf(filling, leader)).toBe(leader);
    expect(await readToTail(filling.cluster, follower)).toBeLessThan(filling.acked.length);
    filling.disks.get(follower)!.freeBytes = 100 * MiB;
    await filling.cluster.time.advance(RESUME_MS);
    expect(await readToTail(filling.cluster, follower)).toBe(filling.acked.length);
  });
});

/** A disk that another program has filled completely. Only the reserve can free space. */
function takeLastByte(disk: FaultyDisk): void {
  let hasSpace = false;
  const remove = disk.remove.bind(disk);
  disk.remove = async (path) => {
    await remove(path);
    hasSpace ||= path.endsWith('/reserve') || path.endsWith('.segment');
  };
  disk.freeBytes = 0;
  disk.isOutOfRoom = (call) => !hasSpace && call !== 'create';
}

describe('disks without a free byte', () => {
  const shorter = { maxBytes: 1, maxAgeMs: undefined, maxRecords: undefined };

  test.each([
    ['a trim', 'trim', { topic: 't', partition: 0, before: 2 }],
    ['a shorter retention', 'setRetention', { topic: 't', ...shorter }],
    ['the deletion of a topic', 'deleteTopic', { topic: 't' }],
  ] as const)('accept %s on every node while appends are waiting', async (_, operation, fields) => {
    const filling = await start();
    const { cluster, disks } = filling;
    for (const disk of disks.values()) takeLastByte(disk);
    void append(filling, 'n1');
    await cluster.time.advance(1_000);
    await cluster.wait(cluster.broker('n1').run(operation, fields as never));
    expect(await append(filling, 'n1')).toMatch(/^(STORAGE_FULL|TOPIC_NOT_FOUND) none$/);
    for (const disk of disks.values()) disk.freeBytes = 100 * MiB;
    if (operation !== 'deleteTopic') await acksAgainWithin(filling, 'n1', RESUME_MS);
  });

  test.each([
    ['without a free byte', takeLastByte],
    [
      'that refuse appends',
      (disk: FaultyDisk) => {
        disk.freeBytes = MiB;
      },
    ],
  ])('%s on a majority accept a trim while appends are waiting', async (_, fill) => {
    const filling = await start();
    const { cluster, disks } = filling;
    const leader = (await leaderOf(filling, 'n1'))!;
    for (const id of IDS) if (id !== leader) cluster.cut.add(`${leader}>${id}`);
    const waiting = append(filling, leader);
    await cluster.time.advance(10);
    for (const [id, disk] of disks) if (id !== leader) fill(disk);
    await cluster.time.advance(20);
    cluster.cut.clear();
    await cluster.wait(cluster.broker('n1').run('trim', { topic: 't', partition: 0, before: 2 }));
    expect(await waiting).toBe('acked');
    await cluster.time.advance(2_500);
    expect(await append(filling, 'n1')).toBe('STORAGE_FULL none');
  });

  test.each([
    ['without a free byte', takeLastByte],
    [
      'that refuse appends',
      (disk: FaultyDisk) => {
        disk.freeBytes = MiB;
      },
    ],
  ])('%s accept the end of a stream, but no other record', async (_, fill) => {
    const { cluster, disks } = await start();
    const broker = cluster.broker('n1');
    await cluster.wait(broker.run('createTopic', { name: 'chats', streams: true }));
    const say = (stream: string): Promise<unknown> => {
      const record = { key: Buffer.from(stream), value: Buffer.alloc(3_000) };
      const batch = encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable });
      const request = { topic: { name: 'chats' }, partition: 0, batch, producer: undefined, redirect: false };
      return cluster.wait(broker.append(request));
    };
    for (const stream of ['a', 'a', 'b', 'c']) await say(stream);
    for (const disk of disks.values()) fill(disk);
    void say('a').catch(() => undefined);
    await cluster.time.advance(2_500);
    await cluster.wait(broker.run('trimStream', { topic: 'chats', stream: 'a', before: 1 }));
    await cluster.wait(broker.run('closeStream', { topic: 'chats', stream: 'b' }));
    await cluster.wait(broker.run('deleteStream', { topic: 'chats', stream: 'c' }));
    await expect(say('a')).rejects.toMatchObject({ code: 'STORAGE_FULL', outcome: 'none' });
  });

  test('trim by age after the leader of the catalog has died', async () => {
    const { cluster, disks } = await start();
    const catalogLeader = cluster.broker('n1').cluster().catalogLeader!;
    const leader = IDS.find((id) => id !== catalogLeader)!;
    const broker = cluster.broker(leader);
    await cluster.wait(broker.run('transferLeader', { topic: 't', partition: 0, to: leader }));
    await cluster.wait(broker.run('setRetention', { topic: 't', maxAgeMs: 20_000 }));
    await cluster.time.advance(7_000);
    for (const disk of disks.values()) takeLastByte(disk);
    await cluster.time.advance(2_500);
    cluster.kill(catalogLeader);
    await cluster.time.advance(20_000);
    const { partitions } = await cluster.wait(broker.run('describeTopic', { topic: 't' }));
    expect(partitions).toMatchObject([{ earliest: 5 }]);
  });

  test.each([
    ['without a free byte', takeLastByte],
    [
      'that refuse appends',
      (disk: FaultyDisk) => {
        disk.freeBytes = MiB;
      },
    ],
  ])('%s trim their only replica by age while the catalog changes', async (_, fill) => {
    const { cluster, disks } = await start();
    const broker = cluster.broker('n1');
    await cluster.wait(broker.run('createTopic', { name: 'one', replicas: 1, retention: { maxAgeMs: 20_000 } }));
    const request = { topic: { name: 'one' }, partition: 0, producer: undefined, redirect: false };
    await cluster.wait(broker.append({ ...request, batch: batchOf(['old']) }));
    const partition = async () => (await cluster.wait(broker.run('describeTopic', { topic: 'one' }))).partitions[0]!;
    await cluster.time.advance(7_000);
    const leader = (await partition()).leader!;
    fill(disks.get(leader)!);
    await cluster.time.advance(5_000);
    await cluster.createTopic(
      'other',
      { replicas: 1 },
      IDS.find((id) => id !== leader),
    );
    await cluster.time.advance(15_000);
    expect(await partition()).toMatchObject({ earliest: 1 });
  });

  test("use a leader's reserve only for entries that free space", async () => {
    const cluster = new SimCluster(['n1'], { segmentBytes: 65_536, cacheBytesMax: 1, space: SPACE });
    endLater(cluster);
    const disk = new FaultyDisk();
    cluster.node('n1').disk = disk;
    await cluster.startAll();
    await cluster.ready();
    await cluster.createTopic('t');
    const filling = { cluster, disks: new Map([['n1', disk]]), acked: [] };
    for (let i = 0; i < 5; i += 1) expect(await append(filling, 'n1')).toBe('acked');
    takeLastByte(disk);
    let outcome: string | undefined;
    void append(filling, 'n1').then((text) => {
      outcome = text;
    });
    await cluster.time.advance(5_000);
    expect([outcome, await append(filling, 'n1')]).toEqual([undefined, 'STORAGE_FULL none']);
    await cluster.wait(cluster.broker('n1').run('trim', { topic: 't', partition: 0, before: 2 }));
    await cluster.time.advance(200);
    expect([outcome, await append(filling, 'n1')]).toEqual(['acked', 'STORAGE_FULL none']);
  });
});

const CALLS: readonly (readonly [string, (call: SpaceCall, path: string) => boolean])[] = [
  ['a write of entries', (call, path) => call === 'write' && path.endsWith('.segment')],
  ['growing a segment', (call, path) => call === 'setBytes' && path.endsWith('.segment')],
  ['making a segment', (call, path) => call === 'create' && path.endsWith('.segment')],
  ['the rename of a manifest', (call, path) => call === 'rename' && path.endsWith('/manifest')],
  ['writing a manifest', (call, path) => call === 'write' && path.endsWith('/manifest.new')],
  ['a snapshot', (call, path) => call !== 'rename' && path.includes('/snapshot-')],
];

test('a full node knows the leaders of its idle groups all the time', async () => {
  const filling = await start({ electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks: 50 });
  const { cluster } = filling;
  const leader = (await leaderOf(filling, 'n1'))!;
  const follower = IDS.find((id) => id !== leader)!;
  // Its disk checks fall between the leadership reports that its peers send every second.
  await cluster.stop(follower);
  await cluster.time.advance(700);
  await cluster.start(follower);
  filling.disks.get(follower)!.freeBytes = MiB;
  await cluster.time.advance(5_000);
  const said = new Set<string>();
  for (let i = 0; i < 300; i += 1) {
    await cluster.time.advance(10);
    const checks = cluster.broker(follower).readiness();
    said.add(checks.find(({ name }) => name === 'leaders')!.detail);
  }
  expect([...said]).toEqual(['0 of 2 hosted partitions have no leader']);
});

describe('a disk that refuses writes although it reports free space, as with a quota', () => {
  test.each(CALLS)(
    'in %s on the leader: appends continue, nothing is lost, and the node recovers',
    async (_, isMeant) => {
      const filling = await start();
      const { cluster, disks } = filling;
      const leader = (await leaderOf(filling, 'n1'))!;
      const other = IDS.find((id) => id !== leader)!;
      const full = disks.get(leader)!;
      let failed = 0;
      full.isOutOfRoom = (call, path) => {
        const isNow = path.includes('/logs/0000000001') && isMeant(call, path);
        if (isNow) failed += 1;
        return isNow;
      };
      // This amount of data causes segment rolls and snapshots.
      for (let i = 0; i < 60; i += 1) await acksAgainWithin(filling, other, RESUME_MS);
      expect(failed).toBeGreaterThan(0);
      expect(await readToTail(filling.cluster, leader)).toBeGreaterThanOrEqual(5);
      full.isOutOfRoom = () => false;
      await cluster.time.advance(RESUME_MS);
      expect(await append(filling, leader)).toBe('acked');
      await expectWhole(filling);
      expect(
        cluster
          .broker(leader)
          .readiness()
          .find(({ name }) => name === 'disk')?.isOk,
      ).toBe(true);
    },
  );

  test.each([
    ['a majority', IDS.slice(0, 2)],
    ['every node', IDS],
  ])('on %s: appends are refused, reads continue, and appends work again when there is space', async (_, full) => {
    const filling = await start();
    const { cluster, disks } = filling;
    for (const id of full) {
      disks.get(id)!.isOutOfRoom = (call, path) => path.includes('/logs/0000000001') && call !== 'create';
    }
    const first = await append(filling, 'n1');
    await cluster.time.advance(3_000);
    expect(first === 'acked').toBe(false);
    // A node with free space becomes leader, but finds no majority for appends.
    expect(await append(filling, 'n1')).toBe(full.length < IDS.length ? 'NO_LEADER none' : 'STORAGE_FULL none');
    for (const id of IDS) expect(await readToTail(filling.cluster, id)).toBe(5);
    for (const disk of disks.values()) disk.isOutOfRoom = () => false;
    expect(await acksAgainWithin(filling, 'n1', RESUME_MS)).toBeLessThan(RESUME_MS);
    await expectWhole(filling);
  });
});

describe('a file system that becomes read-only', () => {
  test('on the leader: leaderships move, its reads continue, and it recovers without an operator', async () => {
    const filling = await start();
    const { cluster, disks } = filling;
    const leader = (await leaderOf(filling, 'n1'))!;
    const other = IDS.find((id) => id !== leader)!;
    disks.get(leader)!.isReadOnly = true;
    for (let i = 0; i < 5; i += 1) await acksAgainWithin(filling, other, RESUME_MS);
    expect(await leaderOf(filling, other)).not.toBe(leader);
    expect(await readToTail(filling.cluster, leader)).toBeGreaterThanOrEqual(5);
    const refused = cluster.node(leader).lines.find(({ message }) => message.startsWith('cannot write to a log'));
    expect(
      JSON.stringify(refused?.fields, (_key, value) => (value instanceof Error ? value.message : value)),
    ).toContain('EROFS');
    // For a long time it can persist no promise, and so makes none.
    await cluster.time.advance(60_000);
    disks.get(leader)!.isReadOnly = false;
    await cluster.time.advance(RESUME_MS);
    expect(await append(filling, leader)).toBe('acked');
    await expectWhole(filling);
  });

  test.each([
    ['a majority', IDS.slice(0, 2)],
    ['every node', IDS],
  ])('on %s: appends are refused, reads continue, and the nodes recover without an operator', async (_, struck) => {
    const filling = await start();
    const { cluster, disks } = filling;
    for (const id of struck) disks.get(id)!.isReadOnly = true;
    expect(await append(filling, 'n1')).not.toBe('acked');
    await cluster.time.advance(10_000);
    expect(await append(filling, 'n1')).toMatch(/STORAGE_FULL none|NO_LEADER none/);
    for (const id of IDS) expect(await readToTail(filling.cluster, id)).toBe(5);
    for (const disk of disks.values()) disk.isReadOnly = false;
    expect(await acksAgainWithin(filling, 'n1', RESUME_MS)).toBeLessThan(RESUME_MS);
    await expectWhole(filling);
  });

  test('does not block a shutdown, and acknowledged records survive the restart', async () => {
    const filling = await start();
    const { cluster, disks } = filling;
    for (const disk of disks.values()) disk.isReadOnly = true;
    expect(await append(filling, 'n1')).not.toBe('acked');
    await cluster.time.advance(2_000);
    for (const id of IDS) await cluster.crash(id);
    for (const disk of disks.values()) disk.isReadOnly = false;
    await cluster.startAll();
    expect(await acksAgainWithin(filling, 'n1', RESUME_MS)).toBeLessThan(RESUME_MS);
    await expectWhole(filling);
  });
});

test('a leader that cannot open files says so, reports no full disk, and resumes', async () => {
  const filling = await start();
  const { cluster, disks } = filling;
  const cause = Object.assign(new Error('EMFILE'), { code: 'EMFILE' });
  const spies = [...disks.values()].map((disk) => {
    const open = disk.open.bind(disk);
    return vi
      .spyOn(disk, 'open')
      .mockImplementation((path, mode) =>
        mode === 'create' ? Promise.reject(diskError(cause, 'open to write', path)) : open(path, mode),
      );
  });
  const results = new Set<string>();
  for (let i = 0; i < 30; i += 1) results.add(await append(filling, 'n1'));
  expect([results.has('OVERLOADED none'), results.has('STORAGE_FULL none')]).toEqual([true, false]);
  const failed = IDS.flatMap((id) => cluster.broker(id).readiness()).flatMap(({ name, isOk }) => (isOk ? [] : name));
  expect([failed.includes('files'), failed.includes('disk')]).toEqual([true, false]);
  for (const spy of spies) spy.mockRestore();
  await acksAgainWithin(filling, 'n1', RESUME_MS);
});
