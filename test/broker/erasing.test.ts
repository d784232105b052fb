// @module-tag slow
/** The records of deleted streams leave the disks of all nodes, and nothing brings them back. */
import { afterEach, describe, expect, test } from 'vitest';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  MARKER_HEADER,
  type NewRecord,
  type RecordHeader,
  SEQUENCE_HEADER,
  SEQUENCE_MARKER,
  type StreamInfo,
} from '../../src/protocol/index.ts';
import type { Disk } from '../../storage/index.ts';
import { A, acked, take, withSlowCommit } from '../features/queues/workers.ts';
import { failure, started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { holding } from './support/holding.ts';
import type { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

const ERASE_MS = 4_000;
const OPTIONS = {
  streamSpan: 64,
  eraseMs: ERASE_MS,
  segmentBytes: 16 * 1024,
  compactionPeriods: { lookMs: 100, retryMs: 500, reportMs: 200 },
};
const TOPIC = { name: 'mails' };
const SECRET = 'the secret of ann';

async function made(): Promise<SimCluster> {
  const cluster = await started(THREE, OPTIONS);
  await cluster.wait(cluster.broker('n1').run('createTopic', { ...TOPIC, streams: true }));
  return cluster;
}

async function append(cluster: SimCluster, stream: string, values: readonly string[], on = 'n1'): Promise<number> {
  const records = values.map((value) => ({ key: Buffer.from(stream), value: Buffer.from(value) }));
  const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
  const request = { topic: TOPIC, partition: 0, batch, producer: undefined, redirect: false };
  const { baseOffset } = await cluster.wait(cluster.broker(on).append(request));
  return baseOffset!;
}

function run(cluster: SimCluster, name: 'describeStream', stream: string, on?: string): Promise<StreamInfo>;
function run(cluster: SimCluster, name: 'deleteStream', stream: string, on?: string): Promise<unknown>;
function run(cluster: SimCluster, name: 'describeStream' | 'deleteStream', stream: string, on = 'n2') {
  return cluster.wait(cluster.broker(on).run(name, { topic: TOPIC.name, stream }));
}

async function isErased(cluster: SimCluster, stream: string): Promise<boolean> {
  return (await run(cluster, 'describeStream', stream)).erased === true;
}

async function erased(cluster: SimCluster, stream: string, withinMs = ERASE_MS): Promise<void> {
  for (let waited = 0; !(await isErased(cluster, stream)); waited += 100) {
    if (waited > withinMs) throw new Error(`${stream} is not erased within ${withinMs} ms`);
    await cluster.time.advance(100);
  }
}

async function removeIndex(disk: Disk, path = '/data'): Promise<void> {
  for (const { name, kind } of await disk.list(path)) {
    const inner = `${path}/${name}`;
    if (kind === 'directory') await removeIndex(disk, inner);
    else if (name.endsWith('.streams')) await disk.remove(inner);
  }
}

async function valuesOf(cluster: SimCluster, on: string): Promise<Map<number, string>> {
  const values = new Map<number, string>();
  for (let offset = 0; ;) {
    const start = { kind: 'offset', offset } as const;
    const request = { topic: TOPIC, partition: 0, start, bytesMax: 2_000, waitMs: 0, level: 'any' } as const;
    const { batches, nextOffset, tail } = await cluster.wait(cluster.broker(on).read(request));
    for (const batch of batches) {
      for (const { offset: at, value } of decodeRecords(batch)) values.set(at, Buffer.from(value).toString());
    }
    if (nextOffset >= tail) return values;
    offset = nextOffset;
  }
}

describe('the records of a deleted stream', () => {
  test('are erased from every disk within the stated time, and other records keep their offsets', async () => {
    const cluster = await made();
    const expected = new Map<number, string>();
    for (let turn = 0; turn < 60; turn += 1) {
      const value = `${turn} `.padEnd(400, '.');
      expected.set(await append(cluster, `s${turn % 7}`, [value]), value);
      await append(cluster, 'ann', [`${SECRET} ${turn}`]);
    }
    for (const id of THREE) expect(await holding(cluster.node(id).disk, SECRET)).not.toEqual([]);
    await run(cluster, 'deleteStream', 'ann');
    expect(await run(cluster, 'describeStream', 'ann')).toMatchObject({ isDeleted: true, records: 0, erased: false });
    // The name is in use again meanwhile.
    const again = await append(cluster, 'ann', ['hello again']);
    expect(await run(cluster, 'describeStream', 'ann')).toMatchObject({ records: 1, erased: false });
    await erased(cluster, 'ann');
    for (const id of THREE) {
      expect(await holding(cluster.node(id).disk, SECRET)).toEqual([]);
      expect(await valuesOf(cluster, id)).toEqual(new Map([...expected, [again - 1, ''], [again, 'hello again']]));
    }
    expect(await run(cluster, 'describeStream', 's3')).not.toHaveProperty('erased');
    expect(await failure(run(cluster, 'describeStream', 'unknown'))).toMatchObject({ code: 'NOT_FOUND' });
  });

  test('are erased in time even if thousands of streams are deleted together', async () => {
    const cluster = await made();
    const names = Array.from({ length: 3_000 }, (_, at) => `s${at}`);
    const appendAll = (value: string, headers: RecordHeader[]): Promise<unknown> => {
      const records = names.map((name) => ({ key: Buffer.from(name), value: Buffer.from(value), headers }));
      const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
      const request = { topic: TOPIC, partition: 0, batch, producer: undefined, redirect: false };
      return cluster.wait(cluster.broker('n1').append(request));
    };
    await appendAll(SECRET, []);
    await appendAll('', [{ key: MARKER_HEADER, value: Buffer.from('delete') }]);
    await erased(cluster, 's7');
    for (const id of THREE) expect(await holding(cluster.node(id).disk, SECRET)).toEqual([]);
  });

  test('do not count as erased while a replica is down, and do not reappear when it returns', async () => {
    const cluster = await made();
    for (let turn = 0; turn < 20; turn += 1)
      await append(cluster, turn % 2 === 0 ? 'ann' : 'bob', [`${SECRET} ${turn}`]);
    await cluster.crash('n3');
    await run(cluster, 'deleteStream', 'ann');
    await run(cluster, 'deleteStream', 'bob');
    await cluster.time.advance(2 * ERASE_MS);
    for (const id of ['n1', 'n2']) expect(await holding(cluster.node(id).disk, SECRET)).toEqual([]);
    expect(await isErased(cluster, 'ann')).toBe(false);
    await cluster.start('n3');
    await cluster.ready();
    await erased(cluster, 'ann');
    for (const id of THREE) expect(await holding(cluster.node(id).disk, SECRET)).toEqual([]);
  });
});

describe('the records of a trimmed stream', () => {
  const trim = (cluster: SimCluster, stream: string, before: number): Promise<StreamInfo> =>
    cluster.wait(cluster.broker('n3').run('trimStream', { topic: TOPIC.name, stream, before }));

  test('are erased from every disk, including the last record, and the stream keeps its version', async () => {
    const cluster = await made();
    for (let turn = 0; turn < 60; turn += 1) {
      await append(cluster, 'bob', [`${turn} `.padEnd(400, '.')]);
      await append(cluster, 'ann', [`${SECRET} ${turn}`]);
    }
    expect(await trim(cluster, 'ann', 60)).toMatchObject({ version: 119, records: 30, earliest: 61, erased: false });
    await erased(cluster, 'ann');
    for (const id of THREE) {
      const values = [...(await valuesOf(cluster, id)).values()].filter((value) => value.startsWith(SECRET));
      expect(values).toEqual(Array.from({ length: 30 }, (_, at) => `${SECRET} ${at + 30}`));
    }
    await trim(cluster, 'ann', 120);
    await erased(cluster, 'ann');
    for (const id of THREE) expect(await holding(cluster.node(id).disk, SECRET)).toEqual([]);
    // A rebuilt index contains only the records that remain in the log.
    for (const id of THREE) {
      await cluster.crash(id);
      await removeIndex(cluster.node(id).disk);
      await cluster.start(id);
      await cluster.ready();
    }
    for (const id of THREE) {
      expect(await run(cluster, 'describeStream', 'ann', id)).toMatchObject({
        version: 119,
        records: 0,
        earliest: 120,
      });
      const start = { kind: 'offset', offset: 100 } as const;
      const where = { topic: TOPIC, partition: 0, stream: 'ann', bytesMax: 300, waitMs: 0, level: 'any' } as const;
      expect(await failure(cluster.wait(cluster.broker(id).read({ ...where, start })))).toMatchObject({
        code: 'TRIMMED',
        details: { earliest: 120 },
      });
    }
    const listed = await cluster.wait(cluster.broker('n1').run('listStreams', { topic: TOPIC.name }));
    expect(listed.streams).toMatchObject([
      { stream: 'ann', version: 119 },
      { stream: 'bob', version: 118 },
    ]);
  });

  test("are erased, except for the stream's first marker", async () => {
    const cluster = await made();
    const headers = [{ key: MARKER_HEADER, value: Buffer.from('create') }];
    const marker = { key: Buffer.from('ann'), value: Buffer.alloc(0), headers };
    const batch = encodeRecordBatch([marker], { nowMs: 1, crc32c: crc32cPortable });
    const request = { topic: TOPIC, partition: 0, batch, producer: undefined, redirect: false };
    await cluster.wait(cluster.broker('n1').append(request));
    await append(cluster, 'ann', [SECRET, SECRET]);
    await trim(cluster, 'ann', 3);
    await erased(cluster, 'ann');
    for (const id of THREE) expect(await holding(cluster.node(id).disk, SECRET)).toEqual([]);
    expect(await cluster.wait(cluster.broker('n2').streamEnds(TOPIC.name, 'ann'))).toMatchObject({
      began: 0,
      version: 2,
      first: { [MARKER_HEADER]: 'create' },
    });
  });

  test('are erased together with those of deleted streams', async () => {
    const cluster = await made();
    for (let turn = 0; turn < 20; turn += 1) {
      for (const stream of ['ann', 'bob', 'cid']) await append(cluster, stream, [`${SECRET} ${stream} ${turn}`]);
    }
    await run(cluster, 'deleteStream', 'ann');
    const again = await append(cluster, 'ann', ['again']);
    await append(cluster, 'ann', ['and again']);
    await trim(cluster, 'bob', 58);
    await trim(cluster, 'ann', again + 1);
    await run(cluster, 'deleteStream', 'cid');
    for (const stream of ['ann', 'bob', 'cid']) await erased(cluster, stream);
    for (const id of THREE) {
      const values = [...(await valuesOf(cluster, id)).values()].filter((value) => value !== '');
      expect(values).toEqual([`${SECRET} bob 19`, 'and again']);
    }
  });
});

test.each([{}, { order: 'key' }] as const)('a queue %o continues after erased records', async (settings) => {
  const cluster = await made();
  await cluster.wait(cluster.broker('n1').run('createQueue', { topic: TOPIC.name, queue: 'send', ...settings }));
  const appendMixed = async (rows: readonly string[]): Promise<void> => {
    const records = rows.map((row) => ({ key: Buffer.from(row.split(' ')[0]!), value: Buffer.from(row) }));
    const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
    const request = { topic: TOPIC, partition: 0, batch, producer: undefined, redirect: false };
    await cluster.wait(cluster.broker('n1').append(request));
  };
  await appendMixed(['ann 1', 'ann 2', 'bob 1']);
  await appendMixed(['ann 3', 'ann 4']);
  await appendMixed(['bob 2', 'ann 5', 'bob 3', 'ann 6']);
  const held = await cluster.wait(take(cluster, A, { max: 1 }));
  expect(held.values).toEqual(['ann 1']);
  await run(cluster, 'deleteStream', 'ann');
  await erased(cluster, 'ann');
  await appendMixed(['bob 4']);
  const values: string[] = [];
  for (let idle = 0; idle < 3;) {
    // The worker lost what it had, and requests it again.
    const { taken, values: some } = await cluster.wait(take(cluster, A, { waitMs: 500 }));
    values.push(...some.filter((value) => value !== ''));
    await cluster.wait(take(cluster, A, { settle: acked(taken), max: 0 }));
    idle = taken.length === 0 ? idle + 1 : 0;
  }
  expect(values).toEqual(['bob 1', 'bob 2', 'bob 3', 'bob 4']);
  const { partitions } = await cluster.wait(
    cluster.broker('n1').run('describeQueue', { topic: TOPIC.name, queue: 'send' }),
  );
  expect(partitions).toMatchObject([{ held: 0, waiting: 0, lag: 0 }]);
});

test('an ordered queue continues a stream whose postponed job was erased', async () => {
  const cluster = await made();
  const queue = { topic: TOPIC.name, queue: 'send' };
  await cluster.wait(cluster.broker('n1').run('createQueue', { ...queue, order: 'key' }));
  await append(cluster, 'bob', ['bob 1', 'bob 2']);
  await append(cluster, 'ann', ['ann 1']);
  const { taken, values } = await cluster.wait(take(cluster, A, { waitMs: 500 }));
  expect(values).toEqual(['bob 1', 'ann 1']);
  const settle = taken.map((job) => ({ ...job, how: 'retry', delayMs: 600_000 }) as const);
  await cluster.wait(take(cluster, A, { settle, max: 0 }));
  await run(cluster, 'deleteStream', 'ann');
  await erased(cluster, 'ann');
  await append(cluster, 'ann', ['ann 2']);
  // New rules make the leader read the log again, as a new leader would.
  await cluster.wait(cluster.broker('n1').run('setQueue', { ...queue, ratePerKey: 1_000 }));
  const next = await withSlowCommit(cluster, (on) => take(cluster, A, { on, waitMs: 2_000 }));
  expect(next.values).toEqual(['ann 2']);
});

test('a stream reader stays idle while its replica receives entries whose records were erased', async () => {
  // One entry a message, so that the replica is behind for a while.
  const cluster = await started(THREE, { ...OPTIONS, appendBytesMax: 1 });
  await cluster.wait(cluster.broker('n1').run('createTopic', { ...TOPIC, streams: true }));
  const where = { topic: TOPIC, partition: 0, stream: 'bob', start: { kind: 'earliest' }, level: 'any' } as const;
  const reader = await cluster.wait(cluster.broker('n3').subscribe(where));
  let waits = 0;
  const read = reader.next(1_000_000, () => {
    waits += 1;
    // A reader that is woken for records that it cannot see yet would wait forever.
    if (waits > 3) reader.close();
  });
  for (const other of ['n1', 'n2']) cluster.disconnect('n3', other);
  for (const stream of ['ann', 'bob', 'ann', 'bob']) await append(cluster, stream, [SECRET]);
  await run(cluster, 'deleteStream', 'ann');
  await cluster.time.advance(2 * ERASE_MS);
  for (const other of ['n1', 'n2']) cluster.connect('n3', other);
  const { batches } = await cluster.wait(read);
  expect(batches.flatMap((batch) => decodeRecords(batch)).map(({ offset }) => offset)).toEqual([1, 3]);
});

describe('after a trim, erasing and a restart', () => {
  const STREAM = 'ann';
  const target = { topic: TOPIC.name, stream: STREAM };
  const header = (key: string, text: string): RecordHeader => ({ key, value: Buffer.from(text) });
  const marker = (kind: string): NewRecord => ({ value: Buffer.of(), headers: [header(MARKER_HEADER, kind)] });
  const plain: NewRecord = { value: Buffer.from('value') };
  const sequenced = (sequence: string): NewRecord => ({ ...plain, headers: [header(SEQUENCE_HEADER, sequence)] });

  async function oneNode(): Promise<SimCluster> {
    const cluster = await started(['n1'], OPTIONS);
    await cluster.wait(cluster.broker('n1').run('createTopic', { ...TOPIC, streams: true }));
    return cluster;
  }

  /** Appends records, as the request of a producer if there is a sequence. */
  function write(cluster: SimCluster, records: readonly NewRecord[], sequence?: number) {
    const keyed = records.map((record) => ({ ...record, key: Buffer.from(STREAM) }));
    const batch = encodeRecordBatch(keyed, { nowMs: 1, crc32c: crc32cPortable });
    const producer = sequence === undefined ? undefined : { id: 'a'.repeat(32), epoch: 0, sequence };
    const request = { topic: TOPIC, partition: 0, batch, producer, redirect: false, isOwn: true };
    return cluster.wait(cluster.broker('n1').append({ ...request, sequencedStream: STREAM }));
  }

  async function trimEraseAndRestart(cluster: SimCluster, before: number): Promise<void> {
    await cluster.wait(cluster.broker('n1').run('trimStream', { ...target, before }));
    while ((await run(cluster, 'describeStream', STREAM, 'n1')).erased !== true) await cluster.time.advance(500);
    await cluster.crash('n1');
    await cluster.start('n1');
    await cluster.ready();
  }

  test.each([
    ['some records', [2]],
    ['all records', [4]],
    ['some records, then more', [2, 3]],
    ['some records, then all', [2, 4]],
  ])('of %s, a producer continues its sequence', async (_, trims) => {
    const cluster = await oneNode();
    for (const sequence of [0, 1]) await write(cluster, [plain], sequence);
    await write(cluster, [plain, plain]);
    for (const before of trims) await trimEraseAndRestart(cluster, before);
    for (const sequence of [0, 1]) expect(await write(cluster, [plain], sequence)).toMatchObject({ isDuplicate: true });
    expect(await write(cluster, [plain], 2)).toMatchObject({ isDuplicate: false });
  });

  test('of the next stream with that name, a producer starts at 0 again', async () => {
    const cluster = await oneNode();
    await write(cluster, [plain], 0);
    await cluster.wait(cluster.broker('n1').run('trimStream', { ...target, before: 1 }));
    await run(cluster, 'deleteStream', STREAM, 'n1');
    const { baseOffset } = await write(cluster, [plain, plain]);
    expect(await failure(write(cluster, [plain], 1))).toMatchObject({ code: 'SEQUENCE_GAP' });
    await trimEraseAndRestart(cluster, baseOffset! + 1);
    expect(await write(cluster, [plain], 0)).toMatchObject({ isDuplicate: false });
  });

  test.each([
    ['the sequence marker', [3]],
    ['every record with a Stream-Seq', [4]],
    ['all records', [6]],
    ['those records, then more', [4, 5]],
  ])('of %s, a Durable Stream keeps its last Stream-Seq', async (_, trims) => {
    const cluster = await oneNode();
    const lastSequence = async (): Promise<string | undefined> =>
      (await cluster.wait(cluster.broker('n1').streamEnds(TOPIC.name, STREAM, true)))?.last[SEQUENCE_HEADER];
    await write(cluster, [marker('create'), marker(SEQUENCE_MARKER), sequenced('1'), sequenced('2'), plain, plain]);
    for (const before of trims) await trimEraseAndRestart(cluster, before);
    expect(await lastSequence()).toBe('2');
    await write(cluster, [plain]);
    expect(await lastSequence()).toBe('2');
    await write(cluster, [marker(SEQUENCE_MARKER), sequenced('3'), plain]);
    expect(await lastSequence()).toBe('3');
  });

  test('a Stream-Seq that continues without a marker replaces the one that the trim saw', async () => {
    const cluster = await oneNode();
    await write(cluster, [marker('create'), marker(SEQUENCE_MARKER), sequenced('1'), sequenced('2')]);
    await trimEraseAndRestart(cluster, 3);
    await write(cluster, [sequenced('3'), plain]);
    const ends = await cluster.wait(cluster.broker('n1').streamEnds(TOPIC.name, STREAM, true));
    expect(ends?.last[SEQUENCE_HEADER]).toBe('3');
  });
});

test('packing does not delay the erasing of a stream that has a record in each segment', async () => {
  const erasingMs = async (packAfterMs: number | undefined): Promise<number> => {
    const options = { ...OPTIONS, segmentBytes: 256 * 1024, compactionBytesPerSecond: 4 * 1024 * 1024, packAfterMs };
    const cluster = await started(['n1'], options);
    await cluster.wait(cluster.broker('n1').run('createTopic', { ...TOPIC, streams: true }));
    for (let turn = 0; turn < 20; turn += 1) {
      await append(cluster, 'ann', [SECRET]);
      await append(cluster, 'bob', ['line '.repeat(20_000)]);
    }
    const packed = (): number =>
      cluster.node('n1').lines.filter(({ message }) => message === 'packed a segment').length;
    await cluster.time.advance(10_000);
    const [packedBefore, beganMs] = [packed(), cluster.time.nowMs];
    await run(cluster, 'deleteStream', 'ann', 'n1');
    await cluster.until(() => cluster.node('n1').lines.some(({ message }) => message === 'compacted'), 'a pass ends');
    const tookMs = cluster.time.nowMs - beganMs;
    expect(await holding(cluster.node('n1').disk, SECRET)).toEqual([]);
    await cluster.time.advance(10_000);
    if (packAfterMs !== undefined) expect(packed()).toBeGreaterThanOrEqual(2 * Math.max(1, packedBefore));
    return tookMs;
  };
  const [plainMs, packedMs] = [await erasingMs(undefined), await erasingMs(0)];
  expect(packedMs).toBeLessThan(Math.min(plainMs + 100, ERASE_MS));
});
