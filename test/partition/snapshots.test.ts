import { afterEach, describe, expect, test, vi } from 'vitest';
import { Queues } from '../../src/features/queues/machine/index.ts';
import { Snapshots } from '../../src/partition/snapshots/snapshots.ts';
import { SPACING_BYTES_MIN, surplusSnapshots } from '../../src/partition/snapshots/surplus.ts';
import { encodeControl } from '../../src/partition/state/control.ts';
import { PartitionState } from '../../src/partition/state/partition-state.ts';
import { ROWS_PER_CHUNK } from '../../src/partition/state/producer-table.ts';
import { type LogEntry, MemoryDisk, StorageError } from '../../storage/index.ts';
import { Log } from '../../storage/log/log.ts';
import { snapshotName } from '../../storage/log/snapshot.ts';
import { type EntryFields, entriesAfter, follow } from './support/entries.ts';
import { openLog } from './support/open-log.ts';
import { Replica } from './support/replica.ts';
import { encodeState, Turns } from './support/state-bytes.ts';

const closers: (() => Promise<void>)[] = [];

afterEach(async () => {
  for (const close of closers.splice(0)) await close();
});

interface Bench {
  readonly log: Log;
  readonly state: PartitionState;
  readonly snapshots: Snapshots;
  readonly turns: Turns;
  readonly failures: StorageError[];
  /** How often the segment list was read. */
  looks: number;
  /** Puts entries into the log and waits until they are flushed. */
  write(...rows: readonly EntryFields[]): Promise<readonly LogEntry[]>;
  apply(list: readonly LogEntry[]): void;
}

/** A log whose sealed segments are announced to the snapshots only on the test's request. */
async function bench(): Promise<Bench> {
  const { log, close } = await openLog();
  closers.push(close);
  const state = new PartitionState(undefined);
  const failures: StorageError[] = [];
  const turns = new Turns();
  let last: LogEntry | undefined;
  const counted = new Proxy(log, {
    get: (target, name) => {
      if (name === 'segments') made.looks += 1;
      const value = Reflect.get(target, name, target);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
  const snapshots = new Snapshots({
    log: counted,
    state,
    timers: turns,
    createMachine: undefined,
    onTrimmed: () => undefined,
    onBroken: (error) => {
      throw error;
    },
    onFailure: (error) => failures.push(error),
  });
  const made: Bench = {
    log,
    state,
    snapshots,
    turns,
    failures,
    looks: 0,
    write: async (...rows) => {
      const list = entriesAfter(follow(last), ...rows);
      last = list.at(-1);
      log.append(list);
      await log.flush();
      return list;
    },
    apply: (list) => {
      for (const { header, payload } of list) state.apply(header, payload);
      snapshots.applied();
    },
  };
  return made;
}

const A = 'aa'.repeat(16);
const batch = (sequence: number): EntryFields => ({
  values: ['x'.repeat(1_000)],
  producer: { id: A, epoch: 0, sequence },
});
const trim = (before: number): EntryFields => ({ kind: 'control', payload: encodeControl({ kind: 'trim', before }) });

/** The state that applying the first `count` entries gives. */
function stateAfter(list: readonly LogEntry[], count: number): Uint8Array {
  const state = new PartitionState(undefined);
  for (const { header, payload } of list.slice(0, count)) state.apply(header, payload);
  return encodeState(state);
}

describe('the snapshot at the end of a sealed segment', () => {
  test('holds the state at that index, once the segment is applied', async () => {
    const { log, snapshots, write, apply } = await bench();
    const list = await write(batch(0), batch(1), batch(2));
    apply(list);
    snapshots.sealed(await log.roll());
    await snapshots.settled();
    expect(log.latestSnapshot).toMatchObject({ index: 3, term: 1, nextOffset: 3, chain: list[2]!.header.chain });
    expect(Buffer.compare(log.latestSnapshot!.state, stateAfter(list, 3))).toBe(0);
  });

  test('is the same if later entries were applied first', async () => {
    const { log, snapshots, write, apply } = await bench();
    const list = [...(await write(batch(0), batch(1), batch(2)))];
    const end = await log.roll();
    list.push(...(await write(batch(3), trim(2), batch(4))));
    apply(list);
    snapshots.sealed(end);
    await snapshots.settled();
    expect(log.latestSnapshot).toMatchObject({ index: 3, nextOffset: 3 });
    expect(Buffer.compare(log.latestSnapshot!.state, stateAfter(list, 3))).toBe(0);
  });

  test('needs no second state if one commit passes its end before it is sealed', async () => {
    const createMachine = vi.fn(() => new Queues());
    const replica = await Replica.open({ segmentBytes: 8 * 1024, createMachine });
    closers.push(() => replica.close());
    const list = entriesAfter(follow(undefined), ...[0, 1].map((at) => ({ values: [`${at}`.repeat(3_000)] })));
    const machines = createMachine.mock.calls.length;
    const save = vi.spyOn(Log.prototype, 'saveSnapshot');
    closers.push(async () => save.mockRestore());
    replica.feed(list, { commit: list.length });
    await replica.settle(100);
    const [{ index, state }] = save.mock.calls[0]!;
    expect([index, createMachine.mock.calls.length]).toEqual([1, machines]);
    expect(Buffer.compare(state, stateAfter(list, index))).toBe(0);
  });

  test('is rebuilt from the previous snapshot', async () => {
    const { log, snapshots, write, apply } = await bench();
    const list = [...(await write(batch(0), batch(1)))];
    apply(list);
    snapshots.sealed(await log.roll());
    await snapshots.settled();
    const more = await write(batch(2), batch(3));
    const end = await log.roll();
    const most = await write(batch(4));
    list.push(...more, ...most);
    apply([...more, ...most]);
    snapshots.sealed(end);
    await snapshots.settled();
    expect(log.latestSnapshot).toMatchObject({ index: 4 });
    expect(Buffer.compare(log.latestSnapshot!.state, stateAfter(list, 4))).toBe(0);
  });

  test('waits until the segment is applied', async () => {
    const { log, snapshots, write, apply } = await bench();
    const list = await write(batch(0), batch(1), batch(2));
    apply(list.slice(0, 1));
    snapshots.sealed(await log.roll());
    apply(list.slice(1, 2));
    await snapshots.settled();
    expect(log.latestSnapshot).toBeUndefined();
    apply(list.slice(2));
    await snapshots.settled();
    expect(log.latestSnapshot).toMatchObject({ index: 3 });
  });

  test('is skipped if the segment was truncated, and its waiters are notified', async () => {
    const { log, snapshots, write, apply } = await bench();
    const list = await write(batch(0), batch(1));
    const end = await log.roll();
    snapshots.sealed(end);
    const taken = snapshots.taken(end.index);
    snapshots.truncated(2);
    await taken;
    apply(list);
    await snapshots.settled();
    expect(log.latestSnapshot).toBeUndefined();
  });
});

describe('a snapshot of many producers', () => {
  const idOf = (n: number): string => n.toString(16).padStart(32, '0');
  const ofProducer = (n: number, sequence: number): EntryFields => ({
    values: ['x'],
    producer: { id: idOf(n), epoch: 0, sequence },
  });

  test('is encoded over several event-loop ticks, and excludes entries applied meanwhile', {
    tags: 'slow',
  }, async () => {
    const { log, state, snapshots, turns, write, apply } = await bench();
    const producers = 3 * ROWS_PER_CHUNK + 1;
    const list = await write(...Array.from({ length: producers }, (_, n) => ofProducer(n, 0)));
    apply(list);
    const expected = stateAfter(list, list.length);
    const end = await log.roll();
    // Each changes the live state: the first row, a row of the last chunk, and a new producer.
    const more = await write(ofProducer(0, 1), ofProducer(producers - 1, 1), ofProducer(producers, 0));
    let applied = 0;
    turns.onTurn = () => {
      const entry = more[applied];
      applied += 1;
      if (entry !== undefined) state.apply(entry.header, entry.payload);
    };
    snapshots.sealed(end);
    await snapshots.settled();
    expect(turns.count).toBe(3);
    expect(applied).toBe(3);
    expect(log.latestSnapshot).toMatchObject({ index: producers });
    expect(Buffer.compare(log.latestSnapshot!.state, expected)).toBe(0);
    const again = (await log.snapshotAt(producers))!.state;
    expect(Buffer.compare(again, expected)).toBe(0);
  });

  test('is also rebuilt from the previous snapshot over several ticks', async () => {
    const { log, snapshots, turns, write, apply } = await bench();
    const producers = 2 * ROWS_PER_CHUNK + 1;
    const list = [...(await write(...Array.from({ length: producers }, (_, n) => ofProducer(n, 0))))];
    apply(list);
    snapshots.sealed(await log.roll());
    await snapshots.settled();
    const turnsOfEncoding = turns.count;
    list.push(...(await write(ofProducer(5, 1))));
    const end = await log.roll();
    list.push(...(await write(ofProducer(6, 1))));
    apply(list.slice(producers));
    snapshots.sealed(end);
    await snapshots.settled();
    // Decoding the one before and encoding this one.
    expect([turnsOfEncoding, turns.count]).toEqual([2, 6]);
    expect(Buffer.compare(log.latestSnapshot!.state, stateAfter(list, producers + 1))).toBe(0);
  });
});

describe('trimming', () => {
  test('removes whole segments below the log start, and the state at their end is stored first', async () => {
    const { log, snapshots, write, apply } = await bench();
    for (let i = 0; i < 4; i += 1) {
      apply(await write(batch(2 * i), batch(2 * i + 1)));
      await log.roll();
    }
    // No segment was announced, as after a restart, so none has a snapshot yet.
    apply(await write(trim(5)));
    await snapshots.settled();
    expect([log.firstIndex, log.firstOffset]).toEqual([5, 4]);
    expect(await log.snapshotAt(4)).toMatchObject({ index: 4, nextOffset: 4 });
    expect((await log.read(5, 1))[0]!.header.baseOffset).toBe(4);
  });

  test('never removes the active segment', async () => {
    const { log, snapshots, write, apply } = await bench();
    apply(await write(batch(0), batch(1), trim(2)));
    await snapshots.settled();
    expect(log.firstIndex).toBe(1);
  });

  test('follows when the segment is sealed after its records were trimmed', async () => {
    const { log, snapshots, write, apply } = await bench();
    apply(await write(batch(0), batch(1), trim(2)));
    snapshots.sealed(await log.roll());
    await snapshots.settled();
    expect(log.firstIndex).toBe(4);
  });

  test('scans the segments only after a change, not at every commit', async () => {
    const made = await bench();
    made.apply(await made.write(batch(0)));
    const before = made.looks;
    for (let sequence = 1; sequence <= 20; sequence += 1) made.apply(await made.write(batch(sequence)));
    expect(made.looks).toBe(before);
    made.apply(await made.write(trim(1)));
    expect(made.looks).toBeGreaterThan(before);
  });

  test('changes nothing if it fails, and is retried later', async () => {
    const { log, snapshots, write, apply, failures } = await bench();
    apply(await write(batch(0), batch(1)));
    await log.roll();
    const save = log.saveSnapshot.bind(log);
    log.saveSnapshot = () => Promise.reject(new StorageError('FULL', 'no room'));
    apply(await write(trim(1), trim(2)));
    await snapshots.settled();
    expect(failures.map(({ code }) => code)).toEqual(['FULL']);
    expect(log.firstIndex).toBe(1);
    log.saveSnapshot = save;
    apply(await write(batch(2), trim(3)));
    await snapshots.settled();
    expect(log.firstIndex).toBe(3);
  });
});

describe('stored snapshots', () => {
  /** Seals five segments of two entries each. */
  async function sealFive({ log, snapshots, write, apply }: Bench): Promise<LogEntry[]> {
    const list: LogEntry[] = [];
    for (let i = 0; i < 5; i += 1) {
      list.push(...(await write(batch(2 * i), batch(2 * i + 1))));
      apply(list.slice(-2));
      snapshots.sealed(await log.roll());
      await snapshots.settled();
    }
    return list;
  }

  test('are the latest and the oldest, which each trim rebuilds', async () => {
    const made = await bench();
    const { log, snapshots, write, apply } = made;
    const list = await sealFive(made);
    expect(log.snapshotIndexes).toEqual([10]);
    for (const before of [2, 6]) {
      apply(await write(trim(before)));
      await snapshots.settled();
      expect([log.base.index, log.snapshotIndexes]).toEqual([before, [before, 10]]);
      expect(Buffer.compare((await log.snapshotAt(before))!.state, stateAfter(list, before))).toBe(0);
    }
    const names = (await log.home.disk.list(log.home.directory)).map(({ name }) => name);
    expect(names.filter((name) => name.startsWith('snapshot-'))).toHaveLength(2);
  });

  test('let a later trim pass an oldest snapshot that is damaged', async () => {
    const made = await bench();
    const { log, snapshots, write, apply, failures } = made;
    await sealFive(made);
    apply(await write(trim(2)));
    await snapshots.settled();
    await log.home.disk.remove(`${log.home.directory}/${snapshotName(2)}`);
    apply(await write(trim(4)));
    for (const sequence of [10, 11]) {
      apply(await write(batch(sequence)));
      snapshots.sealed(await log.roll());
      await snapshots.settled();
    }
    expect([failures[0]?.code, log.snapshotIndexes]).toEqual(['CORRUPT', [2, 10, 14]]);
    apply(await write(trim(11)));
    await snapshots.settled();
    expect([log.base.index, log.snapshotIndexes]).toEqual([13, [13, 14]]);
  });

  test('do not become the oldest one if they are damaged, because followers need that', async () => {
    const made = await bench();
    const { log, snapshots, write, apply, failures } = made;
    const list = await sealFive(made);
    const { index, term, appendTimeMs, chain } = list[3]!.header;
    await log.saveSnapshot({ index, term, nextOffset: 4, appendTimeMs, chain, state: stateAfter(list, 4) });
    await log.home.disk.remove(`${log.home.directory}/${snapshotName(4)}`);
    apply(await write(trim(4)));
    await snapshots.settled();
    expect([log.base.index, failures[0]?.code]).toEqual([0, 'CORRUPT']);
    apply(await write(trim(10)));
    await snapshots.settled();
    expect([log.base.index, log.snapshotIndexes]).toEqual([10, [10]]);
  });

  test.each([
    ['small segments', SPACING_BYTES_MIN / 4, 1, [4, 8, 9]],
    ['full segments', 2 * SPACING_BYTES_MIN, 1, [1, 2, 3, 4, 5, 6, 7, 8, 9]],
    ['full segments and a large state', 2 * SPACING_BYTES_MIN, SPACING_BYTES_MIN / 2, [4, 8, 9]],
  ])('include one for each long stretch of the log, with %s', (_, bytes, stateBytes, kept) => {
    const indexes = [1, 2, 3, 4, 5, 6, 7, 8, 9];
    const segments = indexes.map((index) => ({ firstIndex: index, lastIndex: index, bytes }));
    const surplus = surplusSnapshots({ indexes, segments, stateBytes, trimIndex: 0 });
    expect(indexes.filter((index) => !surplus.includes(index))).toEqual(kept);
  });
});

describe('a requested snapshot', () => {
  test.each([
    ['FLUSH_FAILED', 'closed'],
    ['CLOSED', 'closed'],
    ['FULL', 'full'],
    ['CORRUPT', 'damaged'],
  ] as const)('of a log that is %s ends as %s', async (code, kind) => {
    const { log, snapshots } = await bench();
    log.roll = () => Promise.reject(new StorageError(code, 'no roll'));
    expect(await snapshots.take()).toMatchObject({ kind });
  });

  test('waits until its entries are committed', async () => {
    const replica = await Replica.open();
    closers.push(() => replica.close());
    await replica.lead();
    replica.ack('n2');
    const append = replica.append(['a']);
    await replica.settle(5);
    let taken: unknown = 'waiting';
    void replica.partition.snapshots.take().then((snapshot) => {
      taken = snapshot;
    });
    await replica.settle(50);
    expect(taken).toBe('waiting');
    replica.ack('n2');
    await replica.wait(append);
    await replica.settle(50);
    expect(taken).toMatchObject({ kind: 'taken', snapshot: { index: 2, nextOffset: 1 } });
  });

  test('is skipped if the partition closes first', async () => {
    const replica = await Replica.open();
    await replica.lead();
    const taken = replica.partition.snapshots.take();
    await replica.settle(50);
    await replica.close();
    expect(await taken).toEqual({ kind: 'closed' });
    // A closed log gives the same result instead of a storage error.
    expect(await replica.partition.snapshots.take()).toEqual({ kind: 'closed' });
  });

  test('does not keep the partition from closing if the disk is full', async () => {
    const disk = new MemoryDisk({ capacityBytes: 4 * 1024 * 1024 });
    const replica = await Replica.open({ disk, voters: ['n1'], segmentBytes: 8 * 1024 });
    await replica.lead();
    // Other files fill the rest of the disk.
    const file = await disk.open('/other', 'create');
    for (let at = 0; ; at += 256 * 1024) {
      try {
        await file.write(at, [new Uint8Array(1)]);
      } catch {
        break;
      }
    }
    for (let i = 0; i < 40; i += 1) void replica.append(['x'.repeat(6_000)]);
    await replica.settle(2_000);
    expect(replica.troubles.join()).toContain('full');
    await replica.close();
  });
});
