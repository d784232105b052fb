/** Streams through the broker, on simulated nodes: the records of one key, by themselves. */
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Streams } from '../../../src/features/streams/index.ts';
import { Reads } from '../../../src/partition/reads.ts';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  MARKER_HEADER,
  partitionOfKey,
  type StreamInfo,
} from '../../../src/protocol/index.ts';
import { failure, PRODUCER, started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { COARSE_TICKS } from '../support/node-options.ts';

afterEach(crashAll);

type Row = readonly [key: string, value: string];

const CLOSE = '(close)';
const DELETE = '(delete)';
const TRIM = '(trim)';
const CREATE = '(create)';
const TOUCH = '(touch)';
const MARKERS = [CLOSE, DELETE, TRIM, CREATE, TOUCH];

function batchOf(rows: readonly Row[]): Uint8Array {
  const records = rows.map(([key, value]) =>
    MARKERS.includes(value)
      ? {
          key: Buffer.from(key),
          value: Buffer.alloc(0),
          headers: [{ key: MARKER_HEADER, value: Buffer.from(value.slice(1, -1)) }],
        }
      : { key: Buffer.from(key), value: Buffer.from(value) },
  );
  return encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
}

class Chats {
  readonly cluster: SimCluster;

  constructor(cluster: SimCluster) {
    this.cluster = cluster;
  }

  static async made(ids: readonly string[] = THREE, options = {}): Promise<Chats> {
    const cluster = await started(ids, { streamSpan: 64, ...options });
    await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'chats', streams: true }));
    return new Chats(cluster);
  }

  append(rows: readonly Row[], ifVersion?: number | 'new' | { readonly began: number }, on = 'n1') {
    const request = { topic: { name: 'chats' }, partition: 0, batch: batchOf(rows), producer: undefined };
    const sent = this.cluster.broker(on).append({ ...request, ifVersion, redirect: false });
    sent.catch(() => undefined);
    return sent;
  }

  async read(stream: string, on = 'n1', from = 0): Promise<string[]> {
    const where = { topic: { name: 'chats' }, partition: 0, stream, bytesMax: 300, waitMs: 0, level: 'linearizable' };
    const values: string[] = [];
    for (let offset = from; ;) {
      const start = { kind: 'offset', offset } as const;
      const result = await this.cluster.wait(this.cluster.broker(on).read({ ...where, start, level: 'linearizable' }));
      for (const batch of result.batches) {
        for (const { value } of decodeRecords(batch)) values.push(Buffer.from(value).toString());
      }
      if (result.nextOffset === result.tail) return values;
      offset = result.nextOffset;
    }
  }
}

describe('the new records of a partly repeated batch', () => {
  async function afterFirstRecord() {
    const chats = await Chats.made();
    const { cluster } = chats;
    const producer = { id: PRODUCER, epoch: 0, sequence: 0 };
    const request = { topic: { name: 'chats' }, partition: 0, producer, redirect: false };
    const send = (values: readonly string[], ifVersion?: 'new') => {
      const batch = batchOf(values.map((value) => ['run', value]));
      return cluster.wait(cluster.broker('n1').append({ ...request, batch, ifVersion }));
    };
    await send(['a'], 'new');
    return { chats, send, other: (value: string) => cluster.wait(chats.append([['run', value]])) };
  }

  test('are refused by a closed stream, and named by their index in the whole batch', async () => {
    const { chats, send, other } = await afterFirstRecord();
    await other(CLOSE);
    await expect(send(['a', 'b'])).rejects.toMatchObject({ code: 'CLOSED_STREAM', details: { records: '1' } });
    expect(await chats.read('run')).toEqual(['a', '']);
  });

  test('conflict with a record that another writer has appended since', async () => {
    const { send, other } = await afterFirstRecord();
    await other('x');
    await expect(send(['a', 'b'], 'new')).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  });

  test('do not conflict with the repeated records', async () => {
    const { chats, send } = await afterFirstRecord();
    await send(['a', 'b'], 'new');
    expect(await chats.read('run')).toEqual(['a', 'b']);
  });
});

describe('a stream', () => {
  test('has the records of its key, on every node, over files and restarts', { tags: 'slow' }, async () => {
    const chats = await Chats.made();
    const expected: string[] = [];
    for (let turn = 0; turn < 40; turn += 1) {
      const rows = Array.from({ length: 20 }, (_, at): Row => [`s${(turn * 7 + at) % 30}`, `${turn}/${at}`]);
      for (const [key, value] of rows) if (key === 's3') expected.push(value);
      await chats.cluster.wait(chats.append(rows));
    }
    for (const on of THREE) expect(await chats.read('s3', on)).toEqual(expected);
    await chats.cluster.crash('n2');
    await chats.cluster.start('n2');
    await chats.cluster.ready();
    expect(await chats.read('s3', 'n2')).toEqual(expected);
    expect(await chats.read('unknown')).toEqual([]);
    await chats.cluster.time.advance(2_000);
    for (const id of THREE) expect(chats.cluster.node(id).metrics.get('logdrive_streams')).toBe(30);
  });

  test('is read from large batches that it shares with others', { tags: 'slow' }, async () => {
    const chats = await Chats.made();
    for (let turn = 0; turn < 3; turn += 1) {
      const rows = Array.from({ length: 1_500 }, (_, at): Row => [`s${at % 700}`, `${turn}/${at}/${'x'.repeat(50)}`]);
      await chats.cluster.wait(chats.append(rows));
    }
    await chats.cluster.crash('n2');
    await chats.cluster.start('n2');
    await chats.cluster.ready();
    // The second one reads parts of what the first one read whole.
    for (const name of ['s3', 's699']) {
      const expected = await chats.read(name);
      expect(expected).toHaveLength(name === 's3' ? 9 : 6);
      expect(await chats.read(name, 'n2')).toEqual(expected);
      expect(await chats.read(name, 'n2', 1_500)).toEqual(expected.slice(name === 's3' ? 3 : 2));
    }
  });

  test('takes an append only at the version that is expected', async () => {
    const chats = await Chats.made();
    const first = await chats.cluster.wait(chats.append([['a', '1']], 'new'));
    expect(first.baseOffset).toBe(0);
    await chats.cluster.wait(chats.append([['b', '1']]));
    expect(await failure(chats.cluster.wait(chats.append([['a', '2']], 'new')))).toMatchObject({
      code: 'VERSION_CONFLICT',
      message: 'Stream "a" has version 0.',
      outcome: 'none',
      details: { version: 0 },
    });
    // From any node, and both at once: one of them is first.
    const both = [chats.append([['a', '2']], 0, 'n2'), chats.append([['a', '3']], 0, 'n3')];
    const results = await chats.cluster.wait(Promise.allSettled(both));
    expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
    expect(await chats.read('a')).toHaveLength(2);
    const mixed = chats.append(
      [
        ['a', '4'],
        ['b', '4'],
      ],
      2,
    );
    expect(await failure(chats.cluster.wait(mixed))).toMatchObject({ code: 'INVALID' });
  });

  test('takes an append for the stream that began there, and not for a later one of the same name', async () => {
    const chats = await Chats.made();
    const { cluster } = chats;
    const broker = cluster.broker('n2');
    const began = async () => (await cluster.wait(broker.streamEnds('chats', 'a')))?.began;
    await cluster.wait(chats.append([['b', '1']]));
    expect(await began()).toBeUndefined();
    await cluster.wait(chats.append([['a', '1']]));
    expect(await began()).toBe(1);
    await cluster.wait(chats.append([['a', '2']], { began: 1 }, 'n3'));
    expect(await cluster.wait(broker.streamEnds('chats', 'a'))).toMatchObject({
      began: 1,
      version: 2,
      isClosed: false,
    });
    await cluster.wait(broker.run('deleteStream', { topic: 'chats', stream: 'a' }));
    expect(await began()).toBeUndefined();
    const late = () => failure(cluster.wait(chats.append([['a', '3']], { began: 1 }, 'n3')));
    expect(await late()).toMatchObject({ code: 'VERSION_CONFLICT', outcome: 'none' });
    await cluster.wait(chats.append([['a', 'new']]));
    expect(await began()).toBe(4);
    expect(await late()).toMatchObject({ code: 'VERSION_CONFLICT', outcome: 'none' });
    expect(await chats.read('a')).toEqual(['new']);
  });

  test('refuses a version only while its leader has a majority', { tags: 'slow' }, async () => {
    const chats = await Chats.made();
    const { cluster } = chats;
    await cluster.wait(chats.append([['a', '1']]));
    const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'chats' }));
    const leader = partitions[0]!.leader!;
    for (const other of THREE) if (other !== leader) cluster.disconnect(leader, other);
    // The others may have deleted the stream meanwhile.
    expect(await failure(cluster.wait(chats.append([['a', '2']], 'new', leader)))).not.toMatchObject({
      code: 'VERSION_CONFLICT',
    });
  });

  test('takes nothing more once it is closed', async () => {
    const chats = await Chats.made();
    await chats.cluster.wait(
      chats.append([
        ['a', '1'],
        ['a', CLOSE],
      ]),
    );
    const refused = chats.append(
      [
        ['b', '1'],
        ['a', '2'],
      ],
      undefined,
      'n2',
    );
    expect(await failure(chats.cluster.wait(refused))).toMatchObject({
      code: 'CLOSED_STREAM',
      message: 'Stream "a" is closed.',
      outcome: 'none',
      details: { records: '1' },
    });
    expect(await chats.read('b')).toEqual([]);
  });

  test.each([0, 100])(
    'is as it was after a restart, when its name was used again behind a trim; %i records before',
    { tags: 'slow' },
    async (others) => {
      const chats = await Chats.made(['n1']);
      const { cluster } = chats;
      const fill = async (): Promise<void> => {
        for (let at = 0; at < others; at += 1) await cluster.wait(chats.append([['b', `${at}`]]));
      };
      for (const name of ['closed', 'again']) await cluster.wait(chats.append([[name, CLOSE]]));
      const trimmed = await cluster.wait(chats.append([['closed', TOUCH]]));
      const before = trimmed.baseOffset!;
      await fill();
      await cluster.wait(cluster.broker('n1').run('trim', { topic: 'chats', partition: 0, before }));
      // Neither has a value, so that only the trim says what follows it.
      await cluster.wait(chats.append([['again', CREATE]]));
      await cluster.wait(chats.append([['closed', TOUCH]]));
      await fill();
      const isClosed = async (name: string): Promise<boolean | undefined> =>
        (await cluster.wait(cluster.broker('n1').streamEnds('chats', name)))?.isClosed;
      expect([await isClosed('closed'), await isClosed('again')]).toEqual([true, false]);
      await cluster.crash('n1');
      await cluster.start('n1');
      await cluster.ready();
      expect([await isClosed('closed'), await isClosed('again')]).toEqual([true, false]);
      await cluster.wait(chats.append([['again', 'new']]));
      expect(await failure(cluster.wait(chats.append([['closed', 'new']])))).toMatchObject({ code: 'CLOSED_STREAM' });
    },
  );

  test('takes nothing behind its end in the same batch', async () => {
    const chats = await Chats.made();
    const { cluster } = chats;
    const closing: Row[] = [
      ['a', '1'],
      ['a', CLOSE],
    ];
    const refused = chats.append([...closing, ['b', '1'], ['a', '2']]);
    expect(await failure(cluster.wait(refused))).toMatchObject({ code: 'CLOSED_STREAM', details: { records: '3' } });
    expect([await chats.read('a'), await chats.read('b')]).toEqual([[], []]);
    await cluster.wait(chats.append([...closing, ['a', DELETE], ['a', '2'], ['b', '1']]));
    expect([await chats.read('a'), await chats.read('b')]).toEqual([['2'], ['1']]);
    // The same for one that an earlier batch closed.
    await cluster.wait(chats.append([['a', CLOSE]]));
    await cluster.wait(
      chats.append([
        ['a', DELETE],
        ['a', '3'],
      ]),
    );
    expect(await chats.read('a')).toEqual(['3']);
  });

  test('wakes its own readers alone', { tags: 'slow' }, async () => {
    const chats = await Chats.made();
    const { cluster } = chats;
    await cluster.wait(
      chats.append([
        ['a', '1'],
        ['b', '1'],
      ]),
    );
    const where = { topic: { name: 'chats' }, partition: 0, start: { kind: 'earliest' }, level: 'any' } as const;
    const reader = await cluster.wait(cluster.broker('n2').subscribe({ ...where, stream: 'a' }));
    const values = async (): Promise<string[]> =>
      (await reader.next(1_000)).batches.flatMap((batch) =>
        decodeRecords(batch).map(({ value }) => Buffer.from(value).toString()),
      );
    expect(await cluster.wait(values())).toEqual(['1']);
    let next: readonly string[] | undefined;
    void values().then((found) => {
      next = found;
    });
    for (let at = 0; at < 100; at += 1) await cluster.wait(chats.append([['b', `${at}`]]));
    expect(next).toBeUndefined();
    await cluster.wait(
      chats.append([
        ['b', '2'],
        ['a', '2'],
        ['b', '3'],
      ]),
    );
    await cluster.until(() => next !== undefined, 'the reader is woken');
    expect(next).toEqual(['2']);
    reader.close();
  });
});

describe('a reader whose stream rests for longer than retention keeps records', () => {
  test.each([
    ['with a replica on its node', true],
    ['of a node without one', false],
  ])('misses nothing, %s', { tags: 'slow' }, async (_, hasReplica) => {
    const nodes = [...THREE, 'n4'];
    const chats = await Chats.made(nodes, COARSE_TICKS);
    const { cluster } = chats;
    const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'chats' }));
    const on = nodes.find((node) => partitions[0]!.replicas.includes(node) === hasReplica)!;
    await cluster.wait(chats.append([['a', '1']]));
    const where = { topic: { name: 'chats' }, partition: 0, stream: 'a', level: 'any' } as const;
    const reader = await cluster.wait(cluster.broker(on).subscribe({ ...where, start: { kind: 'earliest' } }));
    await cluster.wait(reader.next(1_000));
    const next = reader.next(1_000);
    const start = { kind: 'offset', offset: 1 } as const;
    const once = cluster.broker(on).read({ ...where, start, bytesMax: 1_000, waitMs: 30_000 });
    for (let round = 0; round < 3; round += 1) {
      for (let at = 0; at < 5; at += 1) await cluster.wait(chats.append([['b', `${at}`]]));
      const { tail } = await cluster.wait(cluster.broker('n1').tail({ name: 'chats' }, 0));
      await cluster.time.advance(hasReplica ? 100 : 12_000);
      if (hasReplica || round < 2) expect(reader.restsAt).toBe(tail);
      await cluster.wait(cluster.broker('n1').run('trim', { topic: 'chats', before: tail }));
    }
    await cluster.wait(chats.append([['a', '2']]));
    for (const result of [next, ...(hasReplica ? [once] : [])]) {
      const { batches } = await cluster.wait(result);
      expect(batches.flatMap((batch) => decodeRecords(batch)).map(({ offset }) => offset)).toEqual([16]);
    }
    await cluster.wait(Promise.allSettled([once]));
    reader.close();
  });
});

describe('the streams of a topic', () => {
  /** Streams in a topic of their own, and how to list them. */
  async function madeRooms(partitions: number, names: readonly string[], ids: readonly string[] = THREE) {
    const { cluster } = await Chats.made(ids);
    const broker = cluster.broker(ids.at(-1)!);
    await cluster.wait(broker.run('createTopic', { name: 'rooms', partitions, streams: true }));
    for (const name of names) {
      const partition = partitionOfKey(Buffer.from(name), partitions);
      const request = { topic: { name: 'rooms' }, partition, batch: batchOf([[name, 'hi']]), producer: undefined };
      await cluster.wait(broker.append({ ...request, redirect: false }));
    }
    const listPages = async (max: number, onPage: (next: string | undefined) => unknown = () => undefined) => {
      const listed: string[] = [];
      for (let after: string | undefined; ;) {
        const page = await cluster.wait(broker.run('listStreams', { topic: 'rooms', max, after }));
        listed.push(...page.streams.map(({ stream }) => stream));
        after = page.next;
        await onPage(after);
        if (after === undefined) return listed;
      }
    };
    return { cluster, broker, listPages };
  }

  const NAMES: readonly string[] = Array.from({ length: 25 }, (_, at) => `room/${at}`);

  test('are listed page by page, the most recently written first', { tags: 'slow' }, async () => {
    const { listPages } = await madeRooms(3, [...NAMES, 'room/3']);
    const expected = ['room/3', ...NAMES.toReversed().filter((name) => name !== 'room/3')];
    expect(await listPages(10)).toEqual(expected);
    expect(await listPages(1)).toEqual(expected);
  });

  test('are listed whole when one partition has nearly all', { tags: 'slow' }, async () => {
    const inFirst = Array.from({ length: 900 }, (_, at) => `r${at}`).filter(
      (name) => partitionOfKey(Buffer.from(name), 8) === 0,
    );
    const { cluster, broker, listPages } = await madeRooms(8, [...NAMES, ...inFirst], ['n1']);
    const expected = [...NAMES, ...inFirst].toReversed();
    expect(await listPages(50)).toEqual(expected);
    const page = await cluster.wait(broker.run('listStreams', { topic: 'rooms', max: 1_000 }));
    expect([page.streams.map(({ stream }) => stream), page.next]).toEqual([expected, undefined]);
  });

  test('are listed on from a cursor for as many partitions as a topic can have', { tags: 'slow' }, async () => {
    const { listPages } = await madeRooms(256, NAMES, ['n1']);
    expect(await listPages(10)).toEqual(NAMES.toReversed());
  });

  test('are listed from a cursor of 0.2.0, which has no tails', { tags: 'slow' }, async () => {
    const { cluster, broker } = await madeRooms(3, NAMES);
    const list = (max: number, after?: string) =>
      cluster.wait(broker.run('listStreams', { topic: 'rooms', max, after }));
    const cursor = (await list(10)).next!.split('-');
    expect(cursor).toHaveLength(6);
    const { streams } = await list(100, cursor.slice(0, 3).join('-'));
    expect(streams.map(({ stream }) => stream)).toEqual(NAMES.toReversed().slice(10));
  });

  test('can be described, closed, deleted and recreated', async () => {
    const chats = await Chats.made();
    const { cluster } = chats;
    const a = { topic: 'chats', stream: 'a' };
    const run = (name: 'describeStream' | 'closeStream' | 'deleteStream', on = 'n3') =>
      cluster.wait(cluster.broker(on).run(name, a));
    expect(await failure(run('describeStream'))).toMatchObject({ code: 'NOT_FOUND' });
    await cluster.wait(
      chats.append([
        ['a', '1'],
        ['b', '1'],
        ['a', '2'],
      ]),
    );
    expect(await run('describeStream')).toEqual({
      etag: expect.stringMatching(/^\d+-2$/),
      stream: 'a',
      partition: 0,
      version: 2,
      isClosed: false,
      records: 2,
      earliest: 0,
    });
    expect(await run('closeStream')).toMatchObject({ version: 3, isClosed: true, records: 2 });
    expect(await run('closeStream')).toMatchObject({ version: 3 });
    expect(await failure(cluster.wait(chats.append([['a', '3']])))).toMatchObject({ code: 'CLOSED_STREAM' });
    await run('deleteStream');
    expect(await failure(run('deleteStream'))).toMatchObject({ code: 'NOT_FOUND' });
    await cluster.wait(chats.append([['a', '4']], 'new'));
    expect(await run('describeStream')).toMatchObject({ isClosed: false, records: 1 });
    expect(await chats.read('a')).toEqual(['4']);
  });
});

describe('trimming a stream', () => {
  const a = { topic: 'chats', stream: 'a' };

  async function trim(chats: Chats, before: number, on = 'n3'): Promise<StreamInfo> {
    return await chats.cluster.wait(chats.cluster.broker(on).run('trimStream', { ...a, before }));
  }

  function info(chats: Chats, on = 'n1'): Promise<StreamInfo> {
    return chats.cluster.wait(chats.cluster.broker(on).run('describeStream', a));
  }

  /** From the first record that is left. */
  async function left(chats: Chats, on = 'n1'): Promise<string[]> {
    return await chats.read('a', on, (await info(chats, on)).earliest);
  }

  async function rows(chats: Chats, values: readonly string[]): Promise<void> {
    for (const value of values) {
      await chats.cluster.wait(
        chats.append([
          ['a', value],
          ['b', value],
        ]),
      );
    }
  }

  test('hides its records below an offset on every node, and leaves its version and other streams', async () => {
    const chats = await Chats.made();
    await rows(chats, ['1', '2', '3']);
    expect(await trim(chats, 4)).toMatchObject({ version: 4, records: 1, earliest: 4, erased: false });
    for (const on of THREE) {
      expect(await left(chats, on)).toEqual(['3']);
      expect(await chats.read('b', on)).toEqual(['1', '2', '3']);
      expect(await failure(chats.read('a', on, 2))).toMatchObject({ code: 'TRIMMED', details: { earliest: 3 } });
      // Nothing is missing behind the last record that went.
      expect(await chats.read('a', on, 3)).toEqual(['3']);
      const where = { topic: { name: 'chats' }, partition: 0, stream: 'a', bytesMax: 300, waitMs: 0 } as const;
      const { batches } = await chats.cluster.wait(
        chats.cluster.broker(on).read({ ...where, start: { kind: 'earliest' }, level: 'any' }),
      );
      expect(batches.flatMap((batch) => decodeRecords(batch)).map(({ offset }) => offset)).toEqual([4]);
    }
    // Repeating it, or naming less, changes nothing.
    const { tail } = await chats.cluster.wait(chats.cluster.broker('n1').tail({ name: 'chats' }, 0));
    await trim(chats, 4);
    await trim(chats, 1);
    expect(await chats.cluster.wait(chats.cluster.broker('n1').tail({ name: 'chats' }, 0))).toMatchObject({ tail });
    await chats.cluster.wait(chats.append([['a', '4']], 4));
    expect(await left(chats)).toEqual(['3', '4']);
  });

  test('can hide all of them, and the stream is still there with its version', async () => {
    const chats = await Chats.made();
    await rows(chats, ['1', '2']);
    expect(await trim(chats, 4)).toMatchObject({ version: 2, records: 0, earliest: 3, isClosed: false });
    expect(await trim(chats, 5)).toMatchObject({ version: 2, records: 0, earliest: 3 });
    const listed = await chats.cluster.wait(chats.cluster.broker('n2').run('listStreams', { topic: 'chats' }));
    expect(listed.streams).toMatchObject([
      { stream: 'a', version: 2 },
      { stream: 'b', version: 3 },
    ]);
    expect(await failure(chats.cluster.wait(chats.append([['a', '3']], 'new')))).toMatchObject({
      code: 'VERSION_CONFLICT',
      details: { version: 2 },
    });
    await chats.cluster.wait(chats.append([['a', '3']], 2));
    expect(await left(chats)).toEqual(['3']);
    await chats.cluster.wait(chats.cluster.broker('n1').run('closeStream', a));
    const { version } = await info(chats);
    expect(await trim(chats, version + 1)).toMatchObject({ version, records: 0, isClosed: true });
    expect(await failure(chats.cluster.wait(chats.append([['a', '4']])))).toMatchObject({ code: 'CLOSED_STREAM' });
  });

  test('is no record of the stream, also in a batch with some', async () => {
    const chats = await Chats.made();
    await chats.cluster.wait(
      chats.append([
        ['a', '1'],
        ['a', TRIM],
        ['a', '2'],
        ['a', TRIM],
      ]),
    );
    expect(await chats.read('a')).toEqual(['1', '2']);
    expect(await info(chats)).toMatchObject({ version: 2, records: 2, earliest: 0 });
  });

  test('refuses offsets that are no part of the log, and streams that are not there', async () => {
    const chats = await Chats.made();
    await rows(chats, ['1']);
    expect(await failure(trim(chats, 3))).toMatchObject({ code: 'OUT_OF_RANGE', details: { tail: 2 } });
    const unknown = chats.cluster.broker('n1').run('trimStream', { ...a, stream: 'c', before: 1 });
    expect(await failure(chats.cluster.wait(unknown))).toMatchObject({ code: 'NOT_FOUND' });
  });

  test('outlives index files, restarts and a change of the leader', { tags: 'slow' }, async () => {
    const chats = await Chats.made();
    const { cluster } = chats;
    for (let turn = 0; turn < 3; turn += 1) {
      await rows(
        chats,
        Array.from({ length: 60 }, (_, at) => `${turn}/${at}`),
      );
      await trim(chats, turn === 2 ? 362 : 120 * turn + 60);
    }
    const expected = { version: 360, records: 0, earliest: 361 };
    for (const id of THREE) {
      await cluster.crash(id);
      await cluster.start(id);
      await cluster.ready();
      expect(await info(chats, id)).toMatchObject(expected);
      expect(await failure(chats.read('a', id, 300))).toMatchObject({ code: 'TRIMMED', details: { earliest: 361 } });
    }
    await cluster.wait(chats.append([['a', 'next']], 360));
    expect(await left(chats, 'n2')).toEqual(['next']);
  });
});

test('a stream that is deleted while it is closed can be recreated', async () => {
  const chats = await Chats.made();
  const { cluster } = chats;
  await cluster.wait(chats.append([['a', '1']]));
  const a = { topic: 'chats', stream: 'a' };
  const mark = vi.spyOn(Streams.prototype, 'mark');
  onTestFinished(() => mark.mockRestore());
  mark.mockImplementationOnce(async function (this: Streams, ...closing) {
    await this.deleteStream(a);
    return await this.mark(...closing);
  });
  const closed = failure(cluster.wait(cluster.broker('n3').run('closeStream', a)));
  expect(await closed).toMatchObject({ code: 'NOT_FOUND' });
  await cluster.wait(chats.append([['a', '2']], 'new'));
  expect(await chats.read('a')).toEqual(['2']);
});

test('a topic without streams has none, and one with them keeps its partitions', async () => {
  const chats = await Chats.made(['n1']);
  const { cluster } = chats;
  const broker = cluster.broker('n1');
  await cluster.wait(broker.run('createTopic', { name: 'plain' }));
  const where = { topic: { name: 'plain' }, partition: 0, start: { kind: 'earliest' }, level: 'any' } as const;
  const read = broker.read({ ...where, stream: 'a', bytesMax: 1, waitMs: 0 });
  expect(await failure(cluster.wait(read))).toMatchObject({
    code: 'INVALID',
    message: expect.stringContaining('plain'),
  });
  const grown = broker.run('setPartitions', { topic: 'chats', partitions: 2 });
  expect(await failure(cluster.wait(grown))).toMatchObject({ code: 'INVALID' });
  expect(await cluster.wait(broker.run('describeTopic', { topic: 'chats' }))).toMatchObject({ streams: true });
});

test('a stream is deleted when it was idle for as long as the topic says, and not when it is in use', {
  tags: 'slow',
}, async () => {
  const chats = await Chats.made(THREE, COARSE_TICKS);
  const broker = chats.cluster.broker('n1');
  const rows = Array.from({ length: 250 }, (_, at): Row => [`s${at}`, 'old']);
  await chats.cluster.wait(chats.append([...rows, ['used', 'old'], ['closed', 'old'], ['closed', CLOSE]]));
  await chats.cluster.wait(broker.run('setRetention', { topic: 'chats', streamIdleMs: 120_000 }));
  await chats.cluster.time.advance(100_000);
  await chats.cluster.wait(chats.append([['used', 'new']]));
  expect(await chats.read('s7')).toEqual(['old']);
  await chats.cluster.time.advance(100_000);
  const { streams } = await chats.cluster.wait(broker.run('listStreams', { topic: 'chats' }));
  expect(streams).toMatchObject([{ stream: 'used' }]);
  expect([await chats.read('s7'), await chats.read('used')]).toEqual([[''], ['old', 'new']]);
  await chats.cluster.createTopic('plain');
  const refused = await chats.cluster.wait(
    failure(broker.run('setRetention', { topic: 'plain', streamIdleMs: 600_000 })),
  );
  expect(refused.message).toContain('has no streams');
});

test('idle streams are deleted although a trim has removed many others', { tags: 'slow' }, async () => {
  const cluster = await started(['n1'], COARSE_TICKS);
  const broker = cluster.broker('n1');
  await cluster.wait(broker.run('createTopic', { name: 'chats', streams: true }));
  const create = async (prefix: string, count: number): Promise<void> => {
    const records = Array.from({ length: count }, (_, at) => ({
      key: Buffer.from(prefix + at),
      value: Buffer.from('x'),
    }));
    const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
    await cluster.wait(
      broker.append({ topic: { name: 'chats' }, partition: 0, batch, producer: undefined, redirect: false }),
    );
  };
  await create('old', 3_000);
  await cluster.wait(broker.run('trim', { topic: 'chats', before: 3_000 }));
  await create('new', 200);
  await cluster.wait(broker.run('setRetention', { topic: 'chats', streamIdleMs: 120_000 }));
  await cluster.time.advance(200_000);
  expect((await cluster.wait(broker.run('listStreams', { topic: 'chats' }))).streams).toEqual([]);
});

test('no Durable Stream ends by a clock that is wrong for a while', { tags: 'slow' }, async () => {
  const cluster = await started(['n1'], { ...COARSE_TICKS, durableStreamsTopic: 'chats' });
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'chats', streams: true }));
  const texts = { [MARKER_HEADER]: 'create', 'stream-ttl': '600' };
  const headers = Object.entries(texts).map(([key, value]) => ({ key, value: Buffer.from(value) }));
  const record = { key: Buffer.from('a'), value: Buffer.alloc(0), headers };
  const batch = encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable });
  const request = { topic: { name: 'chats' }, partition: 0, batch, producer: undefined, redirect: false };
  await cluster.wait(cluster.broker('n1').append(request));
  const count = async (): Promise<number> =>
    (await cluster.wait(cluster.broker('n1').run('listStreams', { topic: 'chats' }))).streams.length;
  await cluster.time.advance(120_000);
  const { life } = cluster.node('n1');
  life.skewMs = 24 * 3_600_000;
  await cluster.time.advance(180_000);
  life.skewMs = 0;
  expect(await count()).toBe(1);
  await cluster.time.advance(800_000);
  expect(await count()).toBe(0);
});

test('each Durable Stream ends in its time, among thousands that do not end', { tags: 'slow' }, async () => {
  const cluster = await started(['n1'], { ...COARSE_TICKS, durableStreamsTopic: 'chats' });
  const broker = cluster.broker('n1');
  await cluster.wait(broker.run('createTopic', { name: 'chats', streams: true }));
  const create = async (...streams: readonly (readonly [name: string, ttlSeconds: number])[]): Promise<void> => {
    const records = streams.map(([name, ttl]) => {
      const texts = { [MARKER_HEADER]: 'create', 'stream-ttl': String(ttl) };
      const headers = Object.entries(texts).map(([key, value]) => ({ key, value: Buffer.from(value) }));
      return { key: Buffer.from(name), value: Buffer.alloc(0), headers };
    });
    const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
    const request = { topic: { name: 'chats' }, partition: 0, batch, producer: undefined, redirect: false };
    await cluster.wait(broker.append(request));
  };
  const isThere = async (name: string): Promise<boolean> => {
    const info = await cluster.wait(broker.run('describeStream', { topic: 'chats', stream: name }));
    return info.isDeleted !== true;
  };
  const { streamRecord } = Reads.prototype;
  const onDamage = vi.spyOn(Reads.prototype, 'streamRecord').mockImplementation(function (this: Reads, name, offset) {
    return Buffer.from(name).equals(Buffer.from('damaged'))
      ? Promise.resolve(undefined)
      : streamRecord.call(this, name, offset);
  });
  onTestFinished(() => onDamage.mockRestore());
  // Programs can append such a record too, with any text as its time.
  await create(['short', 60], ['long', 600], ['wrong', Number.NaN], ['damaged', 60]);
  const rows = Array.from({ length: 2_500 }, (_, at): Row => [`s${at}`, 'stays']);
  await cluster.wait(
    broker.append({
      topic: { name: 'chats' },
      partition: 0,
      batch: batchOf(rows),
      producer: undefined,
      redirect: false,
    }),
  );
  await cluster.time.advance(200_000);
  expect([await isThere('short'), await isThere('long'), await isThere('s0')]).toEqual([false, true, true]);
  await create(['new', 60]);
  await cluster.time.advance(200_000);
  expect([await isThere('new'), await isThere('long')]).toEqual([false, true]);
  await cluster.time.advance(400_000);
  expect([await isThere('long'), await isThere('s0')]).toEqual([false, true]);
  onDamage.mockRestore();
  await cluster.time.advance(200_000);
  expect(await isThere('damaged')).toBe(false);
});

test.each([
  ['the index was not complete', undefined, 200_000],
  // The list of streams leaves such a one out.
  ['its last record could not be read', { listed: [] }, 3_800_000],
])('a Durable Stream ends that a search has missed since %s', { tags: 'slow' }, async (_, page, withinMs) => {
  const cluster = await started(['n1'], { ...COARSE_TICKS, durableStreamsTopic: 'chats' });
  const broker = cluster.broker('n1');
  const missing = vi.spyOn(Reads.prototype, 'newestStreams').mockResolvedValue(page);
  onTestFinished(() => missing.mockRestore());
  await cluster.wait(broker.run('createTopic', { name: 'chats', streams: true }));
  const texts = { [MARKER_HEADER]: 'create', 'stream-ttl': '60' };
  const headers = Object.entries(texts).map(([key, value]) => ({ key, value: Buffer.from(value) }));
  const record = { key: Buffer.from('short'), value: Buffer.alloc(0), headers };
  const created = encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable });
  const newer = batchOf(Array.from({ length: 1_500 }, (_, at): Row => [`s${at}`, 'stays']));
  const where = { topic: { name: 'chats' }, partition: 0, producer: undefined, redirect: false };
  for (const batch of [created, newer]) await cluster.wait(broker.append({ ...where, batch }));
  await cluster.time.advance(130_000);
  missing.mockRestore();
  await cluster.time.advance(withinMs);
  const info = await cluster.wait(broker.run('describeStream', { topic: 'chats', stream: 'short' }));
  expect(info.isDeleted).toBe(true);
});

test('without memory for more names, only new streams are refused', async () => {
  const cluster = await started(['n1'], { streamSpan: 64, streamsBytesMax: 1 });
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'chats', streams: true }));
  const chats = new Chats(cluster);
  await cluster.wait(chats.append([['a', '1']]));
  await cluster.time.advance(3_000);
  const mixed = chats.append([
    ['a', '2'],
    ['b', '1'],
  ]);
  const refused = { code: 'STREAMS_FULL', outcome: 'none', details: { records: '1' } };
  expect(await failure(cluster.wait(mixed))).toMatchObject(refused);
  await cluster.wait(chats.append([['a', '3']]));
  expect(await chats.read('a')).toEqual(['1', '3']);
});

test('streams that are made and deleted again and again leave no trace in memory', { tags: 'slow' }, async () => {
  // Room for some 3,000 streams.
  const sizes = { streamSpan: 1_024, streamsBytesMax: 120_000, eraseMs: 2_000 };
  const periods = { lookMs: 200, retryMs: 1_000, reportMs: 200 };
  const cluster = await started(['n1'], { ...sizes, compactionPeriods: periods });
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'chats', streams: true }));
  const chats = new Chats(cluster);
  await cluster.wait(chats.append([['kept', '1']]));
  for (let round = 0; round < 30; round += 1) {
    const names = Array.from({ length: 400 }, (_, at) => `job ${round}/${at}`);
    await cluster.wait(chats.append(names.map((name) => [name, 'x'])));
    await cluster.wait(chats.append(names.map((name) => [name, DELETE])));
    await cluster.time.advance(1_100);
  }
  await cluster.time.advance(20_000);
  const describe = (stream: string) =>
    cluster.wait(cluster.broker('n1').run('describeStream', { topic: 'chats', stream }));
  expect(cluster.node('n1').metrics.get('logdrive_streams')).toBe(1);
  expect(await failure(describe('job 0/0'))).toMatchObject({ code: 'NOT_FOUND' });
  expect(await describe('kept')).toMatchObject({ records: 1 });
  await cluster.wait(chats.append([['job 0/0', 'again']]));
  expect(await chats.read('job 0/0')).toEqual(['again']);
});
