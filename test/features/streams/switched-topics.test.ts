/** Topics that get streams when they have records already. */
// @module-tag slow

import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { encodeCall, readAnswer } from '../../../src/cluster/index.ts';
import { STREAM_CALLS } from '../../../src/features/streams/calls.ts';
import { Partition } from '../../../src/partition/partition.ts';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  LogError,
  MARKER_HEADER,
  partitionOfKey,
  type TopicInfo,
} from '../../../src/protocol/index.ts';
import { failure, started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { damageFile, segmentsOf } from '../../broker/support/files.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';

afterEach(crashAll);

const TOPIC = 'chats';
const SPAN = 64;

interface Row {
  readonly stream: string;
  readonly value?: string;
  readonly marker?: string;
}

function append(cluster: SimCluster, rows: readonly Row[], ifVersion?: number | 'new', on = 'n1') {
  const records = rows.map(({ stream, value = '', marker }) => ({
    key: Buffer.from(stream),
    value: Buffer.from(value),
    headers: marker === undefined ? [] : [{ key: MARKER_HEADER, value: Buffer.from(marker) }],
  }));
  const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
  const request = { topic: { name: TOPIC }, partition: 0, batch, producer: undefined, redirect: false };
  return cluster.wait(cluster.broker(on).append({ ...request, ifVersion }));
}

/** The values of a stream. Waits while the node makes its index. */
async function read(cluster: SimCluster, stream: string, on = 'n1', from = 0): Promise<string[]> {
  const values: string[] = [];
  for (let offset = from, left = 1_000; ;) {
    const where = { topic: { name: TOPIC }, partition: 0, stream, bytesMax: 1_000, waitMs: 0 } as const;
    const start = { kind: 'offset', offset } as const;
    try {
      const found = await cluster.wait(cluster.broker(on).read({ ...where, start, level: 'linearizable' }));
      for (const batch of found.batches) {
        for (const { value } of decodeRecords(batch)) values.push(Buffer.from(value).toString());
      }
      if (found.nextOffset === found.tail) return values;
      offset = found.nextOffset;
    } catch (error) {
      left -= 1;
      if (!LogError.is(error) || !error.retriable || left === 0) throw error;
      await cluster.time.advance(100);
    }
  }
}

async function leaderOf(cluster: SimCluster): Promise<string> {
  const topic: TopicInfo = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: TOPIC }));
  return topic.partitions[0]!.leader!;
}

function enable(cluster: SimCluster, on = 'n2'): Promise<object> {
  return cluster.wait(cluster.broker(on).run('enableStreams', { topic: TOPIC }));
}

describe('a topic that is switched to streams', () => {
  test('has its old and its new records in them, on every node, also after restarts', async () => {
    const cluster = await started(THREE, { streamSpan: SPAN });
    await cluster.createTopic(TOPIC);
    const expected = new Map<string, string[]>();
    const write = async (count: number, on = 'n1'): Promise<void> => {
      for (let turn = 0; turn < count; turn += 1) {
        const rows = Array.from({ length: 10 }, (_, at) => ({
          stream: `s${(turn * 7 + at) % 30}`,
          value: `${turn}/${at}`,
        }));
        await append(cluster, rows, undefined, on);
        for (const { stream, value } of rows) expected.set(stream, [...(expected.get(stream) ?? []), value]);
      }
    };
    await write(40);
    expect(await failure(read(cluster, 's3'))).toMatchObject({ code: 'INVALID' });
    expect(await enable(cluster)).toEqual({ topic: TOPIC, streams: true });
    await write(20);
    expect(await enable(cluster)).toEqual({ topic: TOPIC, streams: true });
    const check = async (): Promise<void> => {
      for (const on of THREE) {
        for (const [stream, values] of expected) expect(await read(cluster, stream, on)).toEqual(values);
      }
    };
    await check();
    for (const id of [await leaderOf(cluster), 'n1', 'n2', 'n3']) {
      await cluster.crash(id);
      await write(3, id === 'n1' ? 'n2' : 'n1');
      await cluster.start(id);
      await cluster.ready();
    }
    await check();
  });

  test('takes no marker from before for one', async () => {
    const cluster = await started(THREE, { streamSpan: SPAN });
    await cluster.createTopic(TOPIC);
    const looks = [
      { stream: 'a', marker: 'close' },
      { stream: 'b', marker: 'delete' },
    ] as const;
    const rows = [
      { stream: 'a', value: 'a1' },
      { stream: 'b', value: 'b1' },
    ];
    // In a batch with others, and alone.
    await append(cluster, [...rows, ...looks]);
    for (const look of looks) await append(cluster, [look]);
    await enable(cluster);
    for (const on of THREE)
      expect([await read(cluster, 'a', on), await read(cluster, 'b', on)]).toEqual([['a1'], ['b1']]);
    await append(cluster, [{ stream: 'a', value: 'a2' }]);
    const run = (name: 'describeStream' | 'closeStream', stream: string) =>
      cluster.wait(cluster.broker('n3').run(name, { topic: TOPIC, stream }));
    expect(await run('describeStream', 'a')).toMatchObject({ records: 2, isClosed: false });
    expect(await run('describeStream', 'b')).toMatchObject({ records: 1, version: 1 });
    expect(await run('closeStream', 'b')).toMatchObject({ isClosed: true });
    // This is more than one file holds. Then all indexes are rebuilt.
    for (let at = 0; at < 20; at += 1) {
      await append(
        cluster,
        Array.from({ length: 10 }, () => ({ stream: 'c', value: `${at}` })),
      );
    }
    for (const id of THREE) await cluster.crash(id);
    for (const id of THREE) {
      const { disk } = cluster.node(id);
      for (const { name } of await disk.list('/data/logs')) {
        for (const file of await disk.list(`/data/logs/${name}`)) {
          if (file.name.endsWith('.streams')) await disk.remove(`/data/logs/${name}/${file.name}`);
        }
      }
      await cluster.start(id);
    }
    await cluster.ready();
    for (const on of THREE)
      expect([await read(cluster, 'a', on), await read(cluster, 'b', on)]).toEqual([
        ['a1', 'a2'],
        ['b1', ''],
      ]);
    expect(await failure(append(cluster, [{ stream: 'b', value: 'b2' }]))).toMatchObject({ code: 'CLOSED_STREAM' });
    await append(cluster, [{ stream: 'a', value: 'a3' }]);
    const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: TOPIC }));
    expect(partitions).toMatchObject([{ streamsFrom: 6 }]);
  });

  test('begins no earlier than the tail of a damaged replica that missed the switch', async () => {
    const cluster = await started(THREE, { segmentBytes: 65_536, cacheBytesMax: 1 });
    await cluster.createTopic(TOPIC);
    // The first topic with streams needs every node.
    await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'other', streams: true }));
    const { catalogLeader } = cluster.broker('n1').cluster();
    const leader = THREE.findLast((id) => id !== catalogLeader)!;
    const lagging = THREE.find((id) => id !== catalogLeader && id !== leader)!;
    await cluster.wait(cluster.broker(leader).run('transferLeader', { topic: TOPIC, partition: 0, to: leader }));
    for (let at = 0; at < 20; at += 1) await append(cluster, [{ stream: 'a', value: 'x'.repeat(6_000) }]);
    await append(cluster, [{ stream: 'a', marker: 'delete' }]);
    await cluster.time.advance(500);
    // The replica still receives the catalog, but no entries of the partition.
    cluster.cut.add(`${leader}>${lagging}`).add(`${lagging}>${leader}`);
    await enable(cluster, leader);
    await cluster.time.advance(500);
    // Now no peer can repair it.
    cluster.cut.add(`${lagging}>${catalogLeader}`);
    await damageFile(cluster, lagging, (await segmentsOf(cluster, lagging, '/data/logs/0000000001'))[0]!, 23_500);
    const all = { topic: { name: TOPIC }, partition: 0, start: { kind: 'offset', offset: 3 }, level: 'any' } as const;
    await failure(cluster.wait(cluster.broker(lagging).read({ ...all, bytesMax: 100_000, waitMs: 0 })));
    expect(await cluster.wait(cluster.broker(lagging).run('describeTopic', { topic: TOPIC }))).toMatchObject({
      streams: true,
      partitions: [{ state: 'damaged', tail: 21, streamsFrom: 21 }],
    });
  });

  test('has its streams on a node that was away, and gets a snapshot in place of old records', async () => {
    const cluster = await started(THREE, { streamSpan: SPAN, segmentBytes: 65_536 });
    await cluster.createTopic(TOPIC);
    // The first topic with streams needs every node.
    await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'other', streams: true }));
    const leader = await leaderOf(cluster);
    const away = THREE.find((id) => id !== leader)!;
    await cluster.crash(away);
    const write = async (count: number): Promise<void> => {
      for (let at = 0; at < count; at += 1) {
        await append(cluster, [{ stream: `s${at % 3}`, value: `${at}`.padEnd(3_000) }], undefined, leader);
      }
    };
    await write(40);
    await enable(cluster, leader);
    await write(40);
    await append(cluster, [{ stream: 's0', marker: 'close' }], undefined, leader);
    const where = { topic: TOPIC, partition: 0 };
    await cluster.wait(cluster.broker(leader).run('takeSnapshot', where));
    await cluster.wait(cluster.broker(leader).run('trim', { ...where, before: 75 }));
    await cluster.time.advance(500);
    await cluster.start(away);
    await cluster.ready();
    await append(cluster, [{ stream: 's1', value: 'new' }], undefined, away);
    expect((await read(cluster, 's1', away, 75)).map((value) => value.trim())).toEqual(['37', 'new']);
    await cluster.wait(cluster.broker(away).run('transferLeader', { ...where, to: away }));
    const refused = append(cluster, [{ stream: 's0', value: 'late' }], undefined, away);
    expect(await failure(refused)).toMatchObject({ code: 'CLOSED_STREAM' });
  });

  test('is not compacted, and one that is compacted is not switched', async () => {
    const cluster = await started(['n1']);
    const broker = cluster.broker('n1');
    await cluster.wait(broker.run('createTopic', { name: TOPIC, compaction: { tombstoneRetentionMs: 1_000 } }));
    expect(await failure(enable(cluster, 'n1'))).toMatchObject({
      code: 'INVALID',
      message: expect.stringMatching(/compact/),
    });
    const unknown = cluster.wait(broker.run('enableStreams', { topic: 'unknown' }));
    expect(await failure(unknown)).toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  });
});

describe('while the keys of a topic are checked', () => {
  const [PARTITION, PARTITIONS] = [0, 2];
  const misplaced = Array.from({ length: 10 }, (_, at) => `s${at}`).find(
    (name) => partitionOfKey(Buffer.from(name), PARTITIONS) !== PARTITION,
  )!;

  async function madeTopic() {
    const cluster = await started(THREE);
    await cluster.createTopic(TOPIC, { partitions: PARTITIONS });
    const leader = await leaderOf(cluster);
    const check = async () => {
      // The group of the first partition that a cluster creates.
      const body = Buffer.concat(encodeCall({ groupId: 1, keysFrom: 0 }));
      const answer = await cluster.network.node(leader)!.handler.onCall('n0', 'streams', body);
      return readAnswer(Buffer.concat(answer), STREAM_CALLS['check-keys']).head.keys;
    };
    return { cluster, leader, check };
  }

  test('no replica takes a record into another partition, should it lead next', async () => {
    const { cluster, leader, check } = await madeTopic();
    expect(await cluster.wait(check())).toMatchObject({ isAll: true, wrongBefore: 0 });
    await cluster.crash(leader);
    await cluster.ready();
    const on = THREE.find((id) => id !== leader)!;
    const outcome = await failure(append(cluster, [{ stream: misplaced }], undefined, on));
    expect(outcome).toMatchObject({ code: 'INVALID' });
  });

  test.each([
    ['their log', false],
    ['a snapshot', true],
  ])('replicas that restart learn of the check from %s, and forget it after a minute', async (_, hasSnapshot) => {
    const { cluster, check } = await madeTopic();
    await cluster.wait(check());
    if (hasSnapshot) {
      await cluster.time.advance(100);
      for (const id of THREE)
        await cluster.wait(cluster.broker(id).run('takeSnapshot', { topic: TOPIC, partition: 0 }));
    }
    for (const id of THREE) await cluster.crash(id);
    for (const id of THREE) await cluster.start(id);
    await cluster.ready();
    expect(await failure(append(cluster, [{ stream: misplaced }]))).toMatchObject({ code: 'INVALID' });
    await cluster.time.advance(61_000);
    expect(await append(cluster, [{ stream: misplaced }])).toMatchObject({ baseOffset: 0 });
  });

  test('a topic is switched while a node is down', async () => {
    const { cluster } = await madeTopic();
    await cluster.crash('n3');
    await cluster.time.advance(5_000);
    await enable(cluster);
  });

  test('a topic is switched although a node has not opened its replica', async () => {
    const { cluster } = await madeTopic();
    const { expectStreams } = Partition.prototype;
    const spy = vi.spyOn(Partition.prototype, 'expectStreams').mockImplementation(function (this: Partition) {
      if (!this.isReadyLeader) throw new LogError('NOT_LEADER');
      expectStreams.call(this);
    });
    onTestFinished(() => spy.mockRestore());
    await enable(cluster);
    expect(spy.mock.results.map(({ type }) => type)).toContain('throw');
  });

  test('a record counts that was taken before, and is not committed yet', async () => {
    const { cluster, leader, check } = await madeTopic();
    const untilMs = cluster.time.nowMs + 50;
    for (const id of THREE) cluster.network.stalledUntilMs.set(`${leader}>${id}`, untilMs);
    const appended = append(cluster, [{ stream: misplaced }], undefined, leader);
    appended.catch(() => undefined);
    await cluster.time.advance(5);
    expect(await cluster.wait(check())).toMatchObject({ wrongBefore: 1 });
    await appended;
  });
});
