/** How a replica completes its stream index while its log changes. */
import { describe, expect, test, vi } from 'vitest';
import { KeyMap, type StreamPlacement, type Supply } from '../../../src/partition/index.ts';
import type { Partition } from '../../../src/partition/partition.ts';
import { encodeControl } from '../../../src/partition/state/control.ts';
import { IndexFiles } from '../../../src/partition/streams/index-files.ts';
import { StreamIndex } from '../../../src/partition/streams/stream-index.ts';
import {
  crc32cPortable,
  encodeRecordBatch,
  type LogError,
  MARKER_HEADER,
  partitionOfKey,
  patchBatch,
  readBatchHeader,
  TRIM_HEADER,
} from '../../../src/protocol/index.ts';
import type { LogEntry } from '../../../storage/index.ts';
import { ModelDisk } from '../../support/model-disk.ts';
import { entriesAfter, follow } from '../support/entries.ts';
import { Replica, type ReplicaOptions } from '../support/replica.ts';
import { asLegacyFile } from './support/legacy-file.ts';

const SEGMENT = '/data/logs/0000000001/0000000000000001.segment';

type Row = readonly [stream: string, value: string];

const CLOSE = '(close)';
const CREATE = '(create)';
const BEGIN = { kind: 'control', payload: encodeControl({ kind: 'streams' }) } as const;

function batchOf(rows: readonly Row[]): Uint8Array {
  const marker = (name: string) => ({
    value: new Uint8Array(0),
    headers: [{ key: MARKER_HEADER, value: Buffer.from(name) }],
  });
  const records = rows.map(([key, value]) => ({
    key: Buffer.from(key),
    ...(value === CLOSE || value === CREATE ? marker(value.slice(1, -1)) : { value: Buffer.from(value) }),
  }));
  return encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
}

/** Builds the entry after `last` with these records. */
function entryOf(last: LogEntry | undefined, rows: readonly Row[], term = 1): LogEntry {
  const after = follow(last);
  const payload = batchOf(rows);
  patchBatch(payload, after.nextOffset ?? 0, 1);
  return entriesAfter(after, { term, payload, values: rows.map(([, value]) => value) })[0]!;
}

function logTrimOf(last: LogEntry, before: number): LogEntry {
  return entriesAfter(follow(last), { kind: 'control', payload: encodeControl({ kind: 'trim', before }) })[0]!;
}

function append({ partition }: Replica, rows: readonly Row[], ifVersion?: number): ReturnType<Partition['append']> {
  const batch = batchOf(rows);
  return partition.append(batch, readBatchHeader(batch), undefined, { ifVersion });
}

function offsetsOf({ partition }: Replica, stream: string): Promise<number[] | undefined> | undefined {
  const places = partition.streams?.entries(Buffer.from(stream), -1, 1_000);
  return places?.then((found) => found.map(({ offset }) => offset));
}

function indexFilesOf(disk: ModelDisk): string[] {
  return disk.files().filter((path) => path.endsWith('.streams'));
}

test('an entry that is repaired after the start is in its streams', async () => {
  const disk = new ModelDisk();
  let supplied: LogEntry | undefined;
  const fetchEntry: ReplicaOptions['fetchEntry'] = async () =>
    supplied && { entry: supplied, isCommitted: true, unreachable: [], isTrimmed: false };
  const replica = await Replica.open({ disk, fetchEntry, streamSpan: 4, streamsFrom: 0, cacheBytesMax: 0 });
  const entries: LogEntry[] = [];
  for (let at = 0; at < 6; at += 1) {
    entries.push(
      entryOf(entries.at(-1), [
        ['a', `a${at}`],
        ['b', `b${at}`],
      ]),
    );
  }
  replica.feed(entries, { commit: 6 });
  await replica.settle(10);
  expect(await replica.wait(replica.partition.snapshots.take())).toMatchObject({ kind: 'taken' });
  await replica.close();
  // The files of the index are lost, and so is an entry.
  for (const path of indexFilesOf(disk)) await disk.remove(path);
  const at = Buffer.from(disk.peek(SEGMENT)).indexOf('a2');
  disk.damage(SEGMENT, (bytes) => bytes.with(at, bytes[at]! ^ 4));
  await replica.open();
  await replica.settle(50);
  supplied = entries[2];
  await replica.wait(replica.partition.damage.repairAll());
  await replica.settle(15_000);
  expect(await offsetsOf(replica, 'a')).toEqual([0, 2, 4, 6, 8, 10]);
  expect(await offsetsOf(replica, 'b')).toEqual([1, 3, 5, 7, 9, 11]);
  // Also after the next start, from the files.
  await replica.close();
  await replica.open();
  await replica.settle(50);
  expect(await offsetsOf(replica, 'a')).toEqual([0, 2, 4, 6, 8, 10]);
  await replica.close();
});

test('an index file is not used if the disk has lost the end of the log that it covers', async () => {
  const disk = new ModelDisk();
  const replica = await Replica.open({ disk, streamSpan: 4, streamsFrom: 0 });
  const entries: LogEntry[] = [];
  for (let at = 0; at < 6; at += 1) entries.push(entryOf(entries.at(-1), [['a', `a${at}`]]));
  replica.feed(entries.slice(0, 3), { commit: 3 });
  await replica.settle(10);
  const shorter = disk.peek(SEGMENT).slice();
  replica.feed(entries.slice(3), { commit: 6, previous: entries[2]! });
  await replica.settle(10);
  await replica.close();
  expect(indexFilesOf(disk)).toHaveLength(1);
  disk.damage(SEGMENT, () => shorter);

  await replica.open();
  await replica.settle(50);
  expect(await offsetsOf(replica, 'a')).toEqual([0, 1, 2]);
  replica.feed(entries.slice(3), { commit: 6, previous: entries[2]! });
  await replica.settle(50);
  expect(await offsetsOf(replica, 'a')).toEqual([0, 1, 2, 3, 4, 5]);
  await replica.close();
});

test('an index file is not used while the log still holds the entries that its records replaced', async () => {
  const disk = new ModelDisk();
  const replica = await Replica.open({ disk, streamSpan: 4, streamsFrom: 0 });
  const first = entryOf(undefined, [['a', 'a0']]);
  const rows = (stream: string): Row[] => Array<Row>(4).fill([stream, 'x']);
  const [replaced, committed] = [entryOf(first, rows('a')), entryOf(first, rows('b'), 2)];
  replica.feed([first, replaced], { commit: 1 });
  await replica.settle(50);

  // The truncation waits for the disk, whereas the index file is written.
  const open = disk.open.bind(disk);
  disk.open = (path, ...rest) => (path.includes('.streams') ? open(path, ...rest) : new Promise(() => undefined));
  replica.feed([committed], { from: 'n3', commit: 2, previous: first });
  await replica.settle(50);
  expect(indexFilesOf(disk)).toHaveLength(1);

  const restarted = await Replica.open({ disk: disk.afterKill(), streamSpan: 4, streamsFrom: 0 });
  expect(restarted.partition.status.lastIndex).toBe(2);
  expect(restarted.partition.streams?.row(Buffer.from('b'), 0)).toBeUndefined();
  restarted.feed([committed], { from: 'n3', commit: 2, previous: first });
  await restarted.settle(50);
  expect(await offsetsOf(restarted, 'a')).toEqual([0]);
  expect(await offsetsOf(restarted, 'b')).toEqual([1, 2, 3, 4]);
  await restarted.close();
});

describe('a log with a damaged entry', () => {
  const ALL = [0, 1, 2, 3, 4, 5];

  /** Six records of one stream, of which the third is damaged and the first four are in an index file. */
  async function damaged(unreachable: readonly string[], disk = new ModelDisk()) {
    let supply: Supply = { entry: undefined, unreachable, isTrimmed: false };
    const fetchEntry = async (): Promise<Supply> => supply;
    const replica = await Replica.open({ disk, fetchEntry, streamSpan: 4, streamsFrom: 0, cacheBytesMax: 0 });
    const entries: LogEntry[] = [];
    for (const at of ALL) entries.push(entryOf(entries.at(-1), [['a', `value ${at}`]]));
    replica.feed(entries, { commit: 6 });
    await replica.settle(10);
    await replica.wait(replica.partition.snapshots.take());
    const at = Buffer.from(disk.peek(SEGMENT)).indexOf('value 2');
    disk.damage(SEGMENT, (bytes) => bytes.with(at, bytes[at]! ^ 4));
    const expectAllAfterRepair = async (): Promise<void> => {
      supply = { entry: entries[2]!, isCommitted: true };
      await replica.wait(replica.partition.damage.repairAll());
      await replica.settle(15_000);
      expect(await replica.wait(offsetsOf(replica, 'a')!)).toEqual(ALL);
      await replica.close();
      await replica.wait(replica.open());
      expect(await offsetsOf(replica, 'a')).toEqual(ALL);
      await replica.close();
    };
    return { disk, replica, expectAllAfterRepair };
  }

  test('serves no stream until its repair, although no replica had it at the start', async () => {
    const { disk, replica, expectAllAfterRepair } = await damaged([]);
    await replica.close();
    await disk.remove(indexFilesOf(disk)[0]!);
    await replica.wait(replica.open());
    await replica.settle(50);
    expect(await replica.wait(replica.partition.reads.read(2, 1))).toMatchObject({ kind: 'damaged' });
    expect(await replica.wait(replica.partition.reads.readStream(Buffer.from('a'), 0, 1_000))).toBeUndefined();
    await expectAllAfterRepair();
  });

  test.each([[['n2']], [[]]])('rebuilds no index file without it (unreachable: %j)', async (unreachable) => {
    const { disk, replica, expectAllAfterRepair } = await damaged(unreachable);
    disk.damage(indexFilesOf(disk)[0]!, (bytes) => bytes.with(5_000, bytes[5_000]! ^ 4));
    await expect(replica.wait(offsetsOf(replica, 'a')!)).rejects.toMatchObject({ code: 'CORRUPT', index: 3 });
    await expectAllAfterRepair();
  });

  test('rebuilds an index file after a failed attempt on Windows, which replaces no open file', async () => {
    const { disk, replica, expectAllAfterRepair } = await damaged([], new ModelDisk({ isWindows: true }));
    disk.damage(indexFilesOf(disk)[0]!, (bytes) => bytes.with(5_000, bytes[5_000]! ^ 4));
    await expect(replica.wait(offsetsOf(replica, 'a')!)).rejects.toMatchObject({ code: 'CORRUPT', index: 3 });
    await expectAllAfterRepair();
  });

  test('answers each lookup with NOT_YET while it keeps an index file from being rebuilt', async () => {
    const { disk, replica, expectAllAfterRepair } = await damaged([]);
    disk.damage(indexFilesOf(disk)[0]!, (bytes) => bytes.with(5_000, bytes[5_000]! ^ 4));
    const { reads } = replica.partition;
    const name = Buffer.from('a');
    const row = reads.streamRow(name)!;
    const lookups: (() => Promise<unknown>)[] = [
      () => reads.describeStream(name, row),
      () => reads.streamMarkers(name, row, 6, 10),
      () => reads.firstStored(name, row),
      () => reads.planTrim(name, 2),
      () => reads.newestStreams(6, 10, { end: 2 }),
      async () => {
        for await (const { record } of reads.streamBackwards(name, row, 0)) expect(record.offset).toBeGreaterThan(2);
      },
    ];
    for (const lookup of lookups) await expect(replica.wait(lookup())).rejects.toMatchObject({ code: 'NOT_YET' });
    await expectAllAfterRepair();
  });
});

describe('a log that starts with damage and without index files', () => {
  /** Six entries with one record each, of which some have a damaged header. The replica is left closed. */
  async function damaged(offsets: readonly number[], fetchEntry: NonNullable<ReplicaOptions['fetchEntry']>) {
    const disk = new ModelDisk();
    const replica = await Replica.open({ disk, fetchEntry, streamsFrom: 0, cacheBytesMax: 0 });
    const entries: LogEntry[] = [];
    // Each entry gets a flush of its own, because a damaged header hides the rest of its flush.
    for (let at = 0; at < 6; at += 1) {
      const previous = entries.at(-1);
      entries.push(entryOf(previous, [['a', `value ${at}`]]));
      replica.feed(entries.slice(-1), { commit: at + 1, ...(previous && { previous }) });
      await replica.settle(10);
    }
    await replica.wait(replica.partition.snapshots.take());
    await replica.close();
    for (const offset of offsets) {
      const at = Buffer.from(disk.peek(SEGMENT)).indexOf(entries[offset]!.headerBytes) + 20;
      disk.damage(SEGMENT, (bytes) => bytes.with(at, bytes[at]! ^ 4));
    }
    return { replica, entries };
  }

  test('opens although the first entry to be indexed is the damaged one', async () => {
    let supply: Supply | undefined;
    const { replica, entries } = await damaged([0], async () => supply);
    await replica.wait(replica.open());
    expect(await replica.wait(replica.partition.reads.read(1, 1))).toMatchObject({ kind: 'batches' });
    expect(replica.partition.streams).toBeUndefined();
    supply = { entry: entries[0]!, isCommitted: true };
    await replica.wait(replica.partition.damage.repairAll());
    await replica.settle(1_000);
    expect(await offsetsOf(replica, 'a')).toEqual([0, 1, 2, 3, 4, 5]);
    await replica.close();
  });

  test.each([[[2]], [[2, 3]]])('serves no stream until it has trimmed %j, as its peers have', async (offsets) => {
    const { replica, entries } = await damaged(offsets, async () => ({
      entry: undefined,
      unreachable: [],
      isTrimmed: true,
    }));
    await replica.wait(replica.open());
    const read = (offset: number) => replica.wait(replica.partition.reads.readStream(Buffer.from('a'), offset, 1_000));
    let previous = entries.at(-1)!;
    for (const offset of offsets) {
      await replica.settle(15_000);
      expect(await read(offset)).toBeUndefined();
      const trim = logTrimOf(previous, offset + 1);
      replica.feed([trim], { previous, commit: trim.header.index });
      previous = trim;
    }
    await replica.settle(15_000);
    expect(await read(offsets.at(-1)!)).toEqual({ kind: 'trimmed' });
    expect(await read(4)).toMatchObject({ batches: { length: 2 } });
    await replica.close();
  });

  test('serves its streams after the repair, also on a node that has no memory for more', async () => {
    let supply: Supply | undefined;
    const { replica, entries } = await damaged([2], async () => supply);
    await replica.wait(replica.open());
    supply = { entry: entries[2]!, isCommitted: true };
    await replica.wait(replica.partition.damage.repairAll());
    // The limit is applied in the middle of the rebuild.
    const append = StreamIndex.prototype.append;
    const spy = vi.spyOn(StreamIndex.prototype, 'append').mockImplementation(function (this: StreamIndex, ...given) {
      replica.partition.limitStreams(true);
      append.apply(this, given);
    });
    await replica.settle(1_000);
    spy.mockRestore();
    expect(await offsetsOf(replica, 'a')).toEqual([0, 1, 2, 3, 4, 5]);
    await replica.close();
  });
});

test.each(['at a start', 'while running'])('an index file with a bad sector is rebuilt %s', async (when) => {
  let isBad = false;
  const disk = new ModelDisk({
    onCall: ({ kind, path }) => {
      // The rebuilt file gets other sectors.
      if (kind === 'rename' && path.includes('.streams')) isBad = false;
      return isBad && kind === 'read' && path.endsWith('.streams') ? 'EIO' : undefined;
    },
  });
  const replica = await Replica.open({ disk, streamSpan: 4, streamsFrom: 0 });
  replica.feed([entryOf(undefined, Array<Row>(4).fill(['a', 'x']))], { commit: 1 });
  await replica.settle(50);
  await replica.wait(replica.partition.snapshots.take());
  isBad = true;
  if (when === 'at a start') {
    await replica.close();
    await replica.wait(replica.open());
  }
  expect(await replica.wait(offsetsOf(replica, 'a')!)).toEqual([0, 1, 2, 3]);
  expect(isBad).toBe(false);
  await replica.close();
});

test('a name that begins with a byte order mark is listed as it is', async () => {
  const replica = await Replica.open({ streamsFrom: 0 });
  replica.feed([entryOf(undefined, [['\uFEFFa', 'x']])], { commit: 1 });
  await replica.settle(10);
  const page = await replica.wait(replica.partition.reads.newestStreams(1, 10));
  expect(page?.listed).toMatchObject([{ stream: '\uFEFFa' }]);
  await replica.close();
});

test('a new leader accepts no record for a stream whose close was repaired, and is not indexed yet', async () => {
  const disk = new ModelDisk();
  let supply: Supply | undefined;
  const replica = await Replica.open({ disk, fetchEntry: async () => supply, streamsFrom: 0, cacheBytesMax: 0 });
  const first = entryOf(undefined, [['a', 'a0']]);
  const close = entryOf(first, [['a', CLOSE]]);
  replica.feed([first, close, entryOf(close, [['b', 'b0']])], { commit: 3 });
  await replica.settle(10);
  await replica.wait(replica.partition.snapshots.take());
  await replica.close();
  const at = Buffer.from(disk.peek(SEGMENT)).indexOf(MARKER_HEADER);
  disk.damage(SEGMENT, (bytes) => bytes.with(at, bytes[at]! ^ 4));
  await replica.wait(replica.open());
  supply = { entry: close, isCommitted: true };
  await replica.wait(replica.partition.damage.repairAll());
  await replica.lead();
  const outcome = append(replica, [['a', 'a1']]);
  await replica.settle(5);
  replica.ack('n2');
  expect(await replica.wait(outcome)).toEqual({ kind: 'not-indexed' });

  await replica.settle(1_000);
  expect(replica.partition.reads.streamRow(Buffer.from('a'))).toMatchObject({ last: 1, isClosed: true });
  const other = append(replica, [['b', 'b1']]);
  await replica.settle(5);
  replica.ack('n2');
  expect(await replica.wait(other)).toMatchObject({ kind: 'appended', baseOffset: 3 });
  await replica.close();
});

describe('a closed stream that retention has removed, and that is created again', () => {
  const name = Buffer.from('a');

  test.each([
    [['x', 'x'], false],
    [['x', CLOSE], true],
    [[CLOSE], true],
  ])('keeps its start and its state at a restart with files of 0.3.0, after %j', async (values, isClosed) => {
    const disk = new ModelDisk();
    const replica = await Replica.open({ disk, streamSpan: 4, streamsFrom: 0 });
    const close = entryOf(undefined, [['a', CLOSE]]);
    const trim = logTrimOf(close, 1);
    const rows = [CREATE, ...values].map((value): Row => ['a', value]);
    replica.feed([close, trim, entryOf(trim, [...rows, ['b', 'x']])], { commit: 3 });
    await replica.settle(50);
    await replica.wait(replica.partition.snapshots.take());
    await replica.close();
    for (const path of indexFilesOf(disk)) disk.damage(path, asLegacyFile);
    await replica.wait(replica.open());
    expect(replica.partition.reads.streamRow(name)).toMatchObject({ first: 1, isClosed });
    await replica.close();
  });

  test.each([{ streamsFrom: 0 }, {}])('is open after the repair of its old close marker (%j)', async (options) => {
    const disk = new ModelDisk();
    let supply: Supply | undefined;
    const replica = await Replica.open({ ...options, disk, fetchEntry: async () => supply, cacheBytesMax: 0 });
    const [begin] = entriesAfter({}, BEGIN);
    const close = entryOf(begin, [['a', CLOSE]]);
    const last = entryOf(close, [['b', 'x']]);
    replica.feed([begin!, close, last], { commit: 3 });
    await replica.settle(50);
    await replica.wait(replica.partition.snapshots.take());
    await replica.close();
    const at = Buffer.from(disk.peek(SEGMENT)).indexOf(MARKER_HEADER);
    disk.damage(SEGMENT, (bytes) => bytes.with(at, bytes[at]! ^ 4));
    await replica.wait(replica.open());
    const trim = logTrimOf(last, 1);
    const create = entryOf(trim, [['a', CREATE]]);
    replica.feed([trim, create], { previous: last, commit: 4 });
    supply = { entry: close, isCommitted: true };
    await replica.wait(replica.partition.damage.repairAll());
    await replica.settle(1_000);
    replica.feed([], { previous: create, commit: 5 });
    await replica.settle(50);
    expect(replica.partition.reads.streamRow(name)).toMatchObject({ first: 2, isClosed: false });
    await replica.close();
  });
});

describe('a stream that follows another one of its name in an index file', () => {
  const name = Buffer.from('a');
  const open = (disk = new ModelDisk()) => Replica.open({ disk, streamSpan: 4, streamsFrom: 0, cacheBytesMax: 0 });

  async function restart(replica: Replica, whileClosed?: () => void): Promise<void> {
    await replica.settle(50);
    await replica.wait(replica.partition.snapshots.take());
    await replica.close();
    whileClosed?.();
    await replica.wait(replica.open());
  }

  /** Commits a marker that trims the stream after the entry `previous`, and erases the hidden records. */
  async function trimAndErase(replica: Replica, previous: LogEntry, marker: string, before: number): Promise<LogEntry> {
    const headers = [
      { key: MARKER_HEADER, value: Buffer.from(marker) },
      { key: TRIM_HEADER, value: Buffer.from(`${before}`) },
    ];
    const after = follow(previous);
    const payload = encodeRecordBatch([{ key: name, value: Buffer.of(), headers }], {
      nowMs: 1,
      crc32c: crc32cPortable,
    });
    patchBatch(payload, after.nextOffset!, 1);
    const entry = entriesAfter(after, { payload, values: [''] })[0]!;
    replica.feed([entry], { previous, commit: entry.header.index });
    await replica.settle(50);
    const policy = { eraseMs: 0, tombstoneRetentionMs: 0 };
    const run = { policy, map: new KeyMap(24 * 1024), nowMs: 1, pace: async () => undefined };
    expect(await replica.wait(replica.partition.cleaner.run(run))).toMatchObject({ kind: 'done' });
    return entry;
  }

  test('keeps its create marker when it is trimmed and erased, also with a file of 0.3.0', async () => {
    const disk = new ModelDisk();
    const replica = await open(disk);
    const old = entryOf(undefined, [['a', 'old']]);
    const retention = logTrimOf(old, 1);
    const rows = [CREATE, 'trimmed', 'kept'].map((value): Row => ['a', value]);
    const created = entryOf(retention, rows);
    replica.feed([old, retention, created], { commit: 3 });
    await restart(replica, () => disk.damage(indexFilesOf(disk)[0]!, asLegacyFile));
    await trimAndErase(replica, created, 'trim', 3);
    const { reads } = replica.partition;
    expect(await replica.wait(reads.streamRecord(name, 2))).toBeUndefined();
    expect(await replica.wait(reads.firstStored(name, reads.streamRow(name)!))).toMatchObject({
      record: { offset: 1 },
    });
    await replica.close();
  });

  test.each(['old', CLOSE])('begins at its create marker after a restart, although %s is retained', async (old) => {
    const replica = await open();
    const rows = [old, CREATE].map((value): Row => ['a', value]);
    replica.feed([entryOf(undefined, [...rows, ['b', 'x'], ['b', 'x']])], { commit: 1 });
    await restart(replica);
    expect(replica.partition.reads.streamRow(name)).toMatchObject({ first: 1, isClosed: false });
    await replica.close();
  });

  test('is open after all its records are erased, although the other one was closed', async () => {
    const replica = await open();
    const others = ['x', 'y', 'z'].map((value): Row => ['b', value]);
    const closed = entryOf(undefined, [['a', CLOSE], ...others]);
    const retention = logTrimOf(closed, 1);
    const reused = entryOf(retention, [['a', 'trimmed']]);
    replica.feed([closed, retention, reused], { commit: 3 });
    const cleared = await trimAndErase(replica, reused, 'clear', 5);
    await restart(replica);
    const { reads } = replica.partition;
    expect(reads.streamRow(name)).toMatchObject({ first: 5, version: 4, isClosed: false });

    // The next records continue that stream, also once its clear marker is in a file.
    replica.feed([entryOf(cleared, [['a', 'next'], ...others])], { previous: cleared, commit: 5 });
    await replica.settle(50);
    expect(reads.streamRow(name)).toMatchObject({ first: 5, version: 6, isClosed: false });
    await restart(replica);
    expect(replica.partition.reads.streamRow(name)).toMatchObject({ first: 5, version: 6, isClosed: false });
    await replica.close();
  });

  test('is not implied by a clear marker that a producer appends to a closed stream, as in 0.3.0', async () => {
    const replica = await open();
    const rows = ['trimmed', CLOSE].map((value): Row => ['a', value]);
    const closed = entryOf(undefined, rows);
    replica.feed([closed], { commit: 1 });
    await trimAndErase(replica, closed, 'clear', 1);
    expect(replica.partition.reads.streamRow(name)).toMatchObject({ isClosed: true });
    await restart(replica);
    expect(replica.partition.reads.streamRow(name)).toMatchObject({ isClosed: true });
    await replica.close();
  });
});

test('an uncommitted entry that became unreadable during the start is indexed after its repair', async () => {
  const disk = new ModelDisk();
  let supply: Supply | undefined;
  const replica = await Replica.open({ disk, fetchEntry: async () => supply, streamsFrom: 0, cacheBytesMax: 0 });
  const close = entryOf(undefined, [['a', CLOSE]]);
  const last = entryOf(close, [['b', 'x']]);
  replica.feed([close, last]);
  await replica.settle(50);
  await replica.close();
  // The replay of the log has read the entry by then.
  const { open } = IndexFiles;
  const spy = vi.spyOn(IndexFiles, 'open').mockImplementationOnce((...given) => {
    const at = Buffer.from(disk.peek(SEGMENT)).indexOf(MARKER_HEADER);
    disk.damage(SEGMENT, (bytes) => bytes.with(at, bytes[at]! ^ 4));
    return open(...given);
  });
  await replica.wait(replica.open());
  spy.mockRestore();
  supply = { entry: close, isCommitted: false };
  await replica.wait(replica.partition.damage.repairAll());
  await replica.settle(1_000);
  replica.feed([], { previous: last, commit: 2 });
  await replica.settle(50);
  expect(replica.partition.reads.streamRow(Buffer.from('a'))).toMatchObject({ isClosed: true });
  await replica.close();
});

test('a read reports a trim that overtakes its lookup, instead of skipping the records', async () => {
  const replica = await Replica.open({ streamSpan: 2, streamsFrom: 0, cacheBytesMax: 0 });
  const first = entryOf(undefined, Array<Row>(4).fill(['a', 'x']));
  const close = entryOf(first, [['a', CLOSE]]);
  replica.feed([first], { commit: 1 });
  await replica.settle(50);
  await replica.wait(replica.partition.snapshots.take());
  replica.feed([close], { previous: first, commit: 2 });
  await replica.settle(50);
  // The lookup waits, as it does for the disk or for a repair.
  const delay = new Promise<undefined>((resolve) => replica.time.add(1_000, undefined, () => resolve(undefined)));
  vi.spyOn(replica.partition.streams!, 'deletionAfter').mockReturnValueOnce(delay);
  const read = replica.partition.reads.readStream(Buffer.from('a'), 0, 1_000, { isContinued: true });
  replica.feed([logTrimOf(close, 4)], { previous: close, commit: 3 });
  await replica.settle(50);
  await replica.wait(replica.partition.snapshots.take());
  await replica.settle(50);
  expect(await replica.wait(read)).toEqual({ kind: 'trimmed' });
  await replica.close();
});

describe('a record of a stream that cannot be read', () => {
  const name = Buffer.from('a');

  /** The stream `a` has two markers, each in an entry of its own, of which one is damaged after it was indexed. */
  async function damaged(marker: string) {
    const disk = new ModelDisk();
    const replica = await Replica.open({ disk, fetchEntry: async () => undefined, streamsFrom: 0, cacheBytesMax: 0 });
    const entries = [entryOf(undefined, [['a', CREATE]])];
    for (const row of [
      ['a', 'a1'],
      ['a', CLOSE],
      ['b', 'b1'],
    ] as const)
      entries.push(entryOf(entries.at(-1), [row]));
    replica.feed(entries, { commit: 4 });
    await replica.settle(10);
    const at = Buffer.from(disk.peek(SEGMENT)).indexOf(marker);
    disk.damage(SEGMENT, (bytes) => bytes.with(at, bytes[at]! ^ 4));
    const { reads } = replica.partition;
    const codeOf = (result: Promise<unknown>) => replica.wait(result.catch((error: LogError) => error.code));
    return { replica, reads, row: reads.streamRow(name)!, codeOf };
  }

  test('fails a list, unless the caller does without that stream', async () => {
    const { replica, reads, codeOf } = await damaged('close');
    expect(await codeOf(reads.newestStreams(4, 10))).toBe('NOT_YET');
    const page = await replica.wait(reads.newestStreams(4, 10, { skipsUnreadable: true }));
    expect(page?.listed).toMatchObject([{ stream: 'b' }]);
    expect(await replica.wait(reads.idleStreams(4, 10))).toMatchObject([[expect.anything(), 3]]);
    await replica.close();
  });

  test('is not left out of the markers, or of a search from the end', async () => {
    const { replica, reads, row, codeOf } = await damaged('create');
    expect(await codeOf(reads.streamMarkers(name, row, 4, 10))).toBe('NOT_YET');
    const backwards = reads.streamBackwards(name, row, 0);
    for (const offset of [2, 1]) expect((await replica.wait(backwards.next())).value?.record.offset).toBe(offset);
    expect(await codeOf(backwards.next())).toBe('NOT_YET');
    await replica.close();
  });

  test('hides the other records if it may be the marker of a deletion', async () => {
    const { replica, reads, row, codeOf } = await damaged('close');
    expect(await replica.wait(reads.readStream(name, 0, 1))).toMatchObject({ kind: 'damaged' });
    expect(await codeOf(reads.isGone(name, row))).toBe('NOT_YET');
    await replica.close();
  });

  test('fails a list when the partition is closed', async () => {
    const { replica, reads, codeOf } = await damaged('a1');
    await replica.close();
    expect(await codeOf(reads.newestStreams(4, 10))).toBe('NOT_YET');
  });
});

test('a restart keeps the index files, also after a kill', async () => {
  const disk = new ModelDisk();
  const replica = await Replica.open({ disk, streamSpan: 2, streamsFrom: 0 });
  let last: LogEntry | undefined;
  for (let at = 0; at < 20; at += 1) {
    const previous = last;
    last = entryOf(previous, [['a', 'x']]);
    // As usual, a follower learns that an entry is committed from the message with the next one.
    replica.feed([last], { commit: at, ...(previous && { previous }) });
    await replica.settle(50);
  }
  const files = indexFilesOf(disk);
  expect(files.map((path) => path.split('/').at(-1)).sort()).toEqual(['0-16.streams', '16-18.streams']);
  const killed = disk.afterKill();
  await replica.close();
  for (const each of [killed, disk]) {
    const opened = vi.spyOn(each, 'open');
    const restarted = await Replica.open({ disk: each, streamSpan: 2, streamsFrom: 0 });
    await restarted.settle(50);
    expect(opened.mock.calls.filter(([path]) => path.endsWith('.streams.tmp'))).toEqual([]);
    expect(indexFilesOf(each)).toEqual(files);
    await restarted.close();
  }
});

test('an index file is not used under the name of another range', async () => {
  const disk = new ModelDisk();
  const replica = await Replica.open({ disk, streamSpan: 2, streamsFrom: 0 });
  replica.feed([entryOf(undefined, Array<Row>(4).fill(['a', 'x']))], { commit: 1 });
  await replica.settle(50);
  await replica.close();
  const [first, second] = indexFilesOf(disk);
  disk.damage(first!, () => disk.peek(second!));
  await replica.wait(replica.open());
  expect(await offsetsOf(replica, 'a')).toEqual([0, 1, 2, 3]);
  await replica.close();
});

describe('the log of a topic that is switched', () => {
  /** Old records, the entry that begins the streams, and the end of one. */
  function switched(): LogEntry[] {
    const old = entryOf(undefined, [
      ['a', 'a1'],
      ['b', CLOSE],
    ]);
    const [begin] = entriesAfter(follow(old), BEGIN);
    return [old, begin!, entryOf(begin, [['a', CLOSE]])];
  }

  test('lets a new leader refuse appends to a closed stream before its index is complete', async () => {
    const replica = await Replica.open({ streamSpan: 4 });
    replica.feed(switched(), { commit: 1 });
    await replica.lead();
    expect(replica.partition.streams).toBeUndefined();
    const outcomes = [
      append(replica, [['a', 'a2']]),
      append(replica, [['c', 'c1']], 3),
      append(replica, [['b', 'b1']]),
    ];
    await replica.settle(5);
    replica.ack('n2');
    // A refusal waits until a majority has confirmed the leader.
    await replica.settle(5);
    for (const { message } of replica.take('heartbeat')) {
      const { term, round } = message.message;
      replica.deliver({ kind: 'heartbeat-reply', from: 'n2', term, round });
    }
    expect(await replica.wait(Promise.all(outcomes))).toMatchObject([
      { kind: 'stream-closed', at: [0] },
      { kind: 'not-indexed' },
      // What looks like a marker came before the streams.
      { kind: 'appended', baseOffset: 3 },
    ]);
    await replica.settle(50);
    expect([await offsetsOf(replica, 'a'), await offsetsOf(replica, 'b')]).toEqual([[0, 2], [3]]);
    expect(replica.partition.streamsFrom).toBe(2);
    await replica.close();
  });

  test('keeps a stream open that is created again while the index is completed', async () => {
    const replica = await Replica.open({ streamSpan: 4 });
    const entries = switched();
    const trim = logTrimOf(entries.at(-1)!, 3);
    replica.feed([...entries, trim, entryOf(trim, [['a', CREATE]])], { commit: 4 });
    await replica.settle(50);
    expect(replica.partition.reads.streamRow(Buffer.from('a'))).toMatchObject({ first: 3, isClosed: false });
    await replica.close();
  });

  test('refuses records for a stream whose close was repaired, also without memory for all streams', async () => {
    const disk = new ModelDisk();
    let supply: Supply | undefined;
    const replica = await Replica.open({ disk, fetchEntry: async () => supply, cacheBytesMax: 0 });
    const entries = switched();
    replica.feed([...entries, entryOf(entries.at(-1), [['c', 'c1']])], { commit: 4 });
    await replica.settle(50);
    await replica.wait(replica.partition.snapshots.take());
    await replica.close();
    const at = Buffer.from(disk.peek(SEGMENT)).lastIndexOf(MARKER_HEADER);
    disk.damage(SEGMENT, (bytes) => bytes.with(at, bytes[at]! ^ 4));
    await replica.wait(replica.open());
    supply = { entry: entries.at(-1)!, isCommitted: true };
    await replica.wait(replica.partition.damage.repairAll());
    // The limit is applied in the middle of the rebuild.
    const { append: original } = StreamIndex.prototype;
    const spy = vi.spyOn(StreamIndex.prototype, 'append').mockImplementation(function (this: StreamIndex, ...given) {
      replica.partition.limitStreams(true);
      original.apply(this, given);
    });
    await replica.settle(1_000);
    spy.mockRestore();
    expect(replica.troubles).toContain('the topic has too many streams');
    await replica.lead();
    const outcomes = [append(replica, [['a', 'a2']]), append(replica, [['c', 'c2']])];
    await replica.settle(5);
    replica.ack('n2');
    await replica.settle(5);
    for (const { message } of replica.take('heartbeat')) {
      const { term, round } = message.message;
      replica.deliver({ kind: 'heartbeat-reply', from: 'n2', term, round });
    }
    expect(await replica.wait(Promise.all(outcomes))).toMatchObject([{ kind: 'stream-closed' }, { kind: 'appended' }]);
    await replica.close();
  });

  test('accepts nothing until the node knows that the topic has streams', async () => {
    let placement: StreamPlacement | undefined;
    const replica = await Replica.open({ streamSpan: 4, streamPlacement: () => placement });
    replica.feed(switched(), { commit: 1 });
    await replica.lead();
    const key = ['c', 'd', 'e'].find((name) => partitionOfKey(Buffer.from(name), 2) === 1)!;
    expect(await replica.wait(append(replica, [[key, 'x']]))).toEqual({ kind: 'not-leader' });
    placement = { partition: 0, partitions: 2 };
    expect(await replica.wait(append(replica, [[key, 'x']]))).toEqual({ kind: 'misplaced', at: [0], partition: 1 });
    await replica.close();
  });

  test('does not trust the partitions of such a node because it has heard of a key check', async () => {
    const streamPlacement = (isSoon: boolean) => (isSoon ? { partition: 0, partitions: 1 } : undefined);
    const replica = await Replica.open({ streamSpan: 4, streamPlacement });
    replica.partition.expectStreams();
    replica.feed(switched(), { commit: 1 });
    await replica.lead();
    expect(await replica.wait(append(replica, [['c', 'x']]))).toEqual({ kind: 'not-leader' });
    await replica.close();
  });

  test('has no streams after the enabling entry is truncated, until the next one', async () => {
    const replica = await Replica.open({ streamSpan: 4 });
    const [old, begin, close] = switched();
    replica.feed([old!, begin!, close!], { commit: 1 });
    await replica.settle(10);
    const other = entryOf(old, [['a', CLOSE]], 2);
    const [later] = entriesAfter(follow(other), { ...BEGIN, term: 2 });
    replica.feed([other, later!], { from: 'n3', term: 2, previous: old!, commit: 4 });
    await replica.settle(50);
    expect(replica.partition.streamsFrom).toBe(3);
    expect([await offsetsOf(replica, 'a'), await offsetsOf(replica, 'b')]).toEqual([[0], []]);
    await replica.close();
  });

  test('gets only one enabling entry, even if the first is still queued at the next attempt', async () => {
    const replica = await Replica.open({ voters: ['n1'] });
    await replica.lead();
    const { lastIndex } = replica.partition.status;
    replica.partition.beginStreams();
    const appended = append(replica, [['a', 'a0']]);
    replica.partition.beginStreams();
    await replica.wait(appended);
    expect(replica.partition.status.lastIndex).toBe(lastIndex + 2);
    await replica.close();
  });

  test('is replicated without a stream index if the node lacks the memory', async () => {
    const replica = await Replica.open({ streamSpan: 4, voters: ['n1'] });
    await replica.lead();
    for (let at = 0; at < 20; at += 1) await replica.wait(append(replica, [[`old ${at}`, 'x']]));
    replica.partition.beginStreams();
    let limit = setImmediate(function inEveryTick() {
      replica.partition.limitStreams(true);
      limit = setImmediate(inEveryTick);
    });
    await replica.settle(50);
    clearImmediate(limit);
    expect(replica.troubles).toEqual(['the topic has too many streams']);
    await replica.wait(
      append(replica, [
        ['a', 'a1'],
        ['a', CLOSE],
      ]),
    );
    for (let at = 0; at < 200; at += 1) await replica.wait(append(replica, [[`new ${at}`, 'x']]));
    expect(replica.partition.streamsSize!.streams).toBeLessThan(10);
    expect(await replica.wait(append(replica, [['a', 'a2']]))).toMatchObject({ kind: 'stream-closed' });
    await replica.close();
  });
});
