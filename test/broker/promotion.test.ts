/** A promotion starts its timeline exactly where the copy ends, whatever is in progress or fails. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  crc32cPortable,
  encodeRecordBatch,
  type FieldsOf,
  LogError,
  patchBatch,
  type TopicInfo,
} from '../../src/protocol/index.ts';
import { Log } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { failure, started, THREE } from './support/clients.ts';
import { crashAll, endLater } from './support/endings.ts';
import { FaultyDisk } from './support/faulty-disk.ts';
import { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

const MARK = { source: 'eu:4437', clusterId: 'eu', topicId: 900, epoch: 1 };
const TIMELINES = [{ clusterId: 'eu', number: 900, firstOffsets: [] }];
const CATALOG_LOG = '/data/logs/0000000000';
const TOPIC = { topic: 'orders' };
const PROMOTE: FieldsOf<'promoteTopic'> = { ...TOPIC, forgetSource: false, fenceOnly: false };

async function withCopy(spec: { readonly partitions?: number; readonly replicas?: number } = {}): Promise<SimCluster> {
  const cluster = await started(THREE);
  const fields = { name: 'orders', mirror: MARK, timelines: TIMELINES, ...spec };
  await cluster.wait(cluster.broker('n1').run('createTopic', fields));
  return cluster;
}

/** Appends one record: as the mirror at an offset, or else as an application. */
function append(cluster: SimCluster, on: string, offset?: number, partition = 0): Promise<unknown> {
  const batch = encodeRecordBatch([{ value: Buffer.from('x') }], { nowMs: 1, crc32c: crc32cPortable });
  patchBatch(batch, offset ?? 0, 0);
  const mirrorEpoch = offset === undefined ? undefined : MARK.epoch;
  const request = { topic: { name: 'orders' }, partition, batch, producer: undefined, redirect: false, mirrorEpoch };
  return cluster.broker(on).append(request);
}

function describeOn(cluster: SimCluster, node: string): Promise<TopicInfo> {
  return cluster.wait(cluster.broker(node).run('describeTopic', { ...TOPIC }));
}

test.each(THREE)('a mirror that never pauses appends nothing after the fork, with the call on %s', async (node) => {
  const cluster = await withCopy({ partitions: 3 });
  const copying = [0, 1, 2].map(async (partition) => {
    for (let offset = 0; ; offset += 1) {
      try {
        await append(cluster, 'n2', offset, partition);
      } catch (error) {
        return { tail: offset, code: LogError.is(error) && error.code };
      }
    }
  });
  await cluster.time.advance(50);
  const { timelines, mirror } = await cluster.wait(cluster.broker(node).run('promoteTopic', PROMOTE));
  const ends = await cluster.wait(Promise.all(copying));
  expect(ends.map(({ code }) => code)).toEqual(['FORBIDDEN', 'FORBIDDEN', 'FORBIDDEN']);
  expect(Math.min(...ends.map(({ tail }) => tail))).toBeGreaterThan(0);
  expect(timelines!.at(-1)!.firstOffsets).toEqual(ends.map(({ tail }) => tail));
  expect(mirror).toEqual({ ...MARK, isPromoted: true });
});

describe.for(['promoteTopic', 'setDemotion'] as const)('%s on five nodes', (operation) => {
  let cluster: SimCluster;
  let leader: string;
  let followers: readonly string[];
  let fields: object;

  beforeEach(async () => {
    cluster = new SimCluster([...THREE, 'n4', 'n5']);
    endLater(cluster);
    for (const node of cluster.nodes.values()) node.disk = new FaultyDisk();
    await cluster.startAll();
    await cluster.ready();
    const copy = operation === 'promoteTopic' && { mirror: MARK, timelines: TIMELINES };
    await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'orders', replicas: 3, ...copy }));
    const { id: topicId, partitions } = await describeOn(cluster, 'n1');
    leader = partitions[0]!.leader!;
    followers = partitions[0]!.replicas.filter((node) => node !== leader);
    // A full disk of the catalog's leader would fail the operation for another reason.
    expect(followers).not.toContain(cluster.broker('n1').cluster().catalogLeader);
    fields = copy ? PROMOTE : { topicId, epoch: 1, clusterId: 'us', reason: 'switch' };
    await cluster.time.advance(5_000);
  });
  afterEach(() => vi.restoreAllMocks());

  function run(name: string = operation, given: object = fields): Promise<unknown> {
    return cluster.broker(leader).run(name, { ...TOPIC, ...given });
  }

  function setCatalogFull(node: string, isFull: boolean): void {
    (cluster.node(node).disk as FaultyDisk).isOutOfRoom = (_, path) => isFull && path.startsWith(CATALOG_LOG);
  }

  /** Delays each flush of a commit index, on every node. */
  function delayFlushes(delay: () => Promise<void>): void {
    const { flushCommitHint } = Log.prototype;
    vi.spyOn(Log.prototype, 'flushCommitHint').mockImplementation(async function (this: Log) {
      await delay();
      await flushCommitHint.call(this);
    });
  }

  async function expectNoFinalTail(): Promise<void> {
    expect(await cluster.wait(failure(run()))).toMatchObject({ retriable: true, outcome: 'unknown' });
  }

  test.for(['miss it', 'apply it without a flush'])(
    'reports no final tail while two voters with full disks %s',
    async (fault) => {
      for (const node of followers) setCatalogFull(node, true);
      if (fault === 'miss it') {
        // The entry whose write fails is still applied.
        await cluster.wait(run('setRetention', { maxRecords: 1_000 }));
        await cluster.time.advance(3_000);
      }
      await expectNoFinalTail();
      setCatalogFull(followers[0]!, false);
      await cluster.time.advance(5_000);
      await cluster.wait(run());
    },
  );

  test('reports no final tail while the flushes are stalled', async () => {
    const stall = Promise.withResolvers<void>();
    delayFlushes(() => stall.promise);
    await expectNoFinalTail();
    stall.resolve();
    await cluster.wait(run());
  });

  test('waits for flushes that take two seconds', async () => {
    delayFlushes(() => new Promise((resolve) => cluster.time.add(2_000, undefined, resolve)));
    const beganMs = cluster.time.nowMs;
    await cluster.wait(run());
    expect(cluster.time.nowMs - beganMs).toBeGreaterThanOrEqual(2_000);
  });
});

test('the only replica reports no final tail while its flush is stalled', async () => {
  const cluster = await withCopy({ replicas: 1 });
  const flushes = vi.spyOn(Log.prototype, 'flushCommitHint').mockReturnValue(new Promise(() => undefined));
  onTestFinished(() => flushes.mockRestore());
  const promotion = cluster.broker('n1').run('promoteTopic', PROMOTE);
  expect(await cluster.wait(failure(promotion))).toMatchObject({ retriable: true, outcome: 'unknown' });
});

test('a single node whose flushes take four seconds demotes a topic', async () => {
  const cluster = new SimCluster(['n1']);
  endLater(cluster);
  let delayMs = 0;
  const delay = async (): Promise<void> => {
    if (delayMs > 0) await new Promise<void>((resolve) => cluster.time.add(delayMs, undefined, resolve));
  };
  class SlowDisk extends FaultyDisk {
    override async open(...words: Parameters<FaultyDisk['open']>): ReturnType<FaultyDisk['open']> {
      const file = await super.open(...words);
      const flush = file.flush.bind(file);
      const writeDurable = file.writeDurable.bind(file);
      file.flush = (...given) => flush(...given).then(delay);
      file.writeDurable = (...given) => writeDurable(...given).then(delay);
      return file;
    }
  }
  cluster.node('n1').disk = new SlowDisk();
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('orders', { replicas: 1 });
  const { id: topicId } = await describeOn(cluster, 'n1');
  await cluster.time.advance(20_000);
  delayMs = 4_000;
  const fields = { ...TOPIC, topicId, epoch: 1, clusterId: 'us', reason: 'switch' };
  await cluster.wait(cluster.broker('n1').run('setDemotion', fields));
  delayMs = 0;
});

test.for([1, 2, 3, 4, 5, 6])(
  'a voter that loses its links %i ms into a demotion keeps the demotion through a crash',
  async (afterMs) => {
    const nodes = [...THREE, 'n4', 'n5'];
    const cluster = new SimCluster(nodes);
    endLater(cluster);
    for (const node of cluster.nodes.values()) node.disk = new ModelDisk();
    await cluster.startAll();
    await cluster.ready();
    await cluster.createTopic('orders', { replicas: 3 });
    await cluster.wait(append(cluster, 'n1'));
    const { id: topicId, partitions } = await describeOn(cluster, 'n1');
    const { leader, replicas } = partitions[0]!;
    const [voter, absent] = replicas.filter((node) => node !== leader) as [string, string];
    const others = nodes.filter((node) => node !== voter && node !== absent);
    const cutOff = (one: string): void => {
      for (const other of others) {
        cluster.cut.add(`${one}>${other}`).add(`${other}>${one}`);
        cluster.disconnect(one, other);
      }
    };
    await cluster.crash(absent);
    await cluster.time.advance(5_000);
    const fields = { ...TOPIC, topicId, epoch: 1, clusterId: 'us', reason: 'switch' };
    const demoted = cluster.broker(leader!).run('setDemotion', fields);
    await cluster.time.advance(afterMs);
    cutOff(voter);
    await cluster.time.advance(200);
    cluster.cut.clear();
    for (const other of others) cluster.connect(voter, other);
    await cluster.wait(demoted);
    cluster.kill(voter);
    cluster.node(voter).disk = (cluster.node(voter).disk as ModelDisk).afterKill();
    for (const node of [voter, absent]) {
      cutOff(node);
      await cluster.start(node);
    }
    await cluster.time.advance(10_000);
    await cluster.wait(failure(append(cluster, voter)));
    expect(await describeOn(cluster, voter)).toMatchObject({
      demotion: { reason: 'switch' },
      partitions: [{ tail: 1 }],
    });
  },
);

test('after an interrupted promotion nobody writes, and the next call completes it', async () => {
  const cluster = await withCopy({ replicas: 1 });
  const holder = (await describeOn(cluster, 'n1')).partitions[0]!.replicas[0]!;
  const other = THREE.find((node) => node !== holder)!;
  await cluster.wait(append(cluster, other, 0));
  await cluster.crash(holder);
  await cluster.time.advance(5_000);
  const interrupted = await cluster.wait(failure(cluster.broker(other).run('promoteTopic', PROMOTE)));
  expect(interrupted).toMatchObject({ retriable: true, outcome: 'unknown' });
  await cluster.start(holder);
  await cluster.time.advance(5_000);
  expect(await describeOn(cluster, holder)).toMatchObject({ isPromoting: true, timelines: TIMELINES });
  for (const offset of [1, undefined]) {
    expect((await cluster.wait(failure(append(cluster, holder, offset)))).message).toContain('is being promoted');
  }
  const promoted = await cluster.wait(cluster.broker(holder).run('promoteTopic', PROMOTE));
  expect(promoted.timelines!.map(({ firstOffsets }) => firstOffsets)).toEqual([[], [1]]);
  expect(promoted.isPromoting).toBeUndefined();
  expect(await cluster.wait(append(cluster, holder))).toMatchObject({ baseOffset: 1 });
});

test('concurrent and repeated calls start one timeline', async () => {
  const cluster = await withCopy();
  const promote = (node: string): Promise<TopicInfo> => cluster.broker(node).run('promoteTopic', PROMOTE);
  const results = await cluster.wait(Promise.all(THREE.map(promote)));
  await cluster.wait(append(cluster, 'n1'));
  results.push(await cluster.wait(promote('n2')));
  expect(results[0]!.timelines).toHaveLength(2);
  for (const { timelines } of results) expect(timelines).toEqual(results[0]!.timelines);
});

test('a promotion for the id of another topic changes neither topic', async () => {
  const cluster = await withCopy();
  const broker = cluster.broker('n1');
  await cluster.wait(broker.run('createTopic', { name: 'other', mirror: MARK, timelines: TIMELINES }));
  const { id } = await cluster.wait(broker.run('describeTopic', { topic: 'other' }));
  const error = await cluster.wait(failure(broker.run('promoteTopic', { ...PROMOTE, topicId: id })));
  expect(error.code).toBe('TOPIC_NOT_FOUND');
  const { topics } = await cluster.wait(broker.run('listTopics', {}));
  expect(topics.map(({ mirror, isPromoting }) => ({ mirror, isPromoting }))).toEqual([
    { mirror: MARK },
    { mirror: MARK },
  ]);
});

test('a copy with a history is marked and promoted by its id while a node is down', async () => {
  const cluster = await withCopy();
  const { id: topicId } = await describeOn(cluster, 'n1');
  await cluster.crash('n3');
  await cluster.time.advance(5_000);
  const broker = cluster.broker('n1');
  await cluster.wait(broker.run('setMirror', { ...TOPIC, mirror: { ...MARK, epoch: 2 }, topicId }));
  const { mirror } = await cluster.wait(broker.run('promoteTopic', { ...PROMOTE, topicId }));
  expect(mirror).toEqual({ ...MARK, epoch: 2, isPromoted: true });
});

test('a restored topic keeps its history, and forgets its source', async () => {
  const cluster = await withCopy();
  const topic = await cluster.wait(cluster.broker('n1').run('promoteTopic', { ...TOPIC, forgetSource: true }));
  expect(topic.mirror).toBeUndefined();
  expect(topic.timelines).toHaveLength(2);
});

test.each([
  { mirror: MARK },
  { timelines: TIMELINES },
  { mirror: MARK, timelines: [] },
  { mirror: MARK, timelines: [{ clusterId: 'eu', number: 0, firstOffsets: [] }] },
  { mirror: { ...MARK, isPromoted: true }, timelines: TIMELINES },
])('a copy is not created with %j', async (fields) => {
  const cluster = await started(['n1']);
  const created = cluster.broker('n1').run('createTopic' as string, { name: 'orders', ...fields });
  expect((await cluster.wait(failure(created))).code).toBe('INVALID');
});

test('a promotion through setMirror starts a timeline too if the copy has a history', async () => {
  const cluster = await withCopy();
  await cluster.wait(append(cluster, 'n1', 0));
  await cluster.wait(cluster.broker('n1').run('setMirror', { ...TOPIC, mirror: { ...MARK, isPromoted: true } }));
  expect((await describeOn(cluster, 'n1')).timelines![1]).toMatchObject({ firstOffsets: [1] });
});
