/** The standing of a replica, outside its log: missing logs, and markers, with crashes at every call. */
import { describe, expect, test } from 'vitest';
import {
  DataDirectory,
  type Disk,
  isStorageError,
  type LogOptions,
  MemoryDisk,
  StorageError,
} from '../../storage/index.ts';
import { type Call, ModelDisk } from '../support/model-disk.ts';
import { bytesOf, CLUSTER_ID, ManualTimers, nextEntries } from '../support/storage-fixture.ts';

const LOG = '/data/logs/0000000001';
const STANDING = '/data/standing/0000000001';
const MARKER = { id: 'ab'.repeat(16), reason: 'for the test' };

function open(disk: Disk): Promise<DataDirectory> {
  return DataDirectory.open(disk, '/data', {
    nodeId: 'n1',
    randomBytes: (count) => bytesOf('uuid', count),
    onFatal: (error) => {
      throw error;
    },
  });
}

function logOptions(): LogOptions {
  return { timers: new ManualTimers(), clusterId: CLUSTER_ID, onFlushed: () => undefined };
}

async function flip(disk: Disk, path: string, positions: readonly number[]): Promise<void> {
  const file = await disk.open(path, 'write');
  for (const position of positions) {
    const byte = new Uint8Array(1);
    await file.read(position, byte);
    await file.write(position, [byte.map((value) => value ^ 1)]);
  }
  await file.flush();
  await file.close();
}

/** A log with one entry, closed. */
async function used(disk: Disk): Promise<void> {
  const directory = await open(disk);
  const log = await directory.openLog(1, logOptions());
  await log.saveHardState({ term: 1, votedFor: 'n1' });
  log.append(nextEntries(log, [{}]));
  await log.flush();
  await directory.close();
}

describe('a log that has participated in its group', () => {
  test('is not created again when its directory is missing: this is reported, and nothing changes', async () => {
    const disk = new MemoryDisk();
    await used(disk);
    for (const { name } of await disk.list(LOG)) await disk.remove(`${LOG}/${name}`);
    await disk.removeDirectory(LOG);
    const directory = await open(disk);
    const error = { code: 'CORRUPT', file: LOG };
    await expect(directory.openLog(1, logOptions())).rejects.toMatchObject(error);
    await expect(directory.openLog(1, logOptions())).rejects.toMatchObject(error);
    expect(await directory.groups()).toEqual([1]);
    expect(await disk.stat(LOG)).toBeUndefined();
    // Other groups are not affected.
    expect((await directory.openLog(2, logOptions())).lastIndex).toBe(0);
  });

  test.each([[[STANDING]], [[STANDING, LOG]]])('is known to the witness after the loss of %j', async (paths) => {
    const disk = new ModelDisk();
    const first = await open(disk);
    await first.openLog(1, logOptions());
    await first.saveWitness();
    await first.close();
    for (const path of paths) disk.lose(path);
    const directory = await open(disk);
    await expect(directory.openLog(1, logOptions())).rejects.toMatchObject({ code: 'CORRUPT', file: STANDING });
    await directory.mark(1, MARKER);
    expect((await directory.openLog(1, logOptions())).lastIndex).toBe(0);
  });

  test('is reported as lost when its standing is missing, even if it cannot be read', async () => {
    const disk = new ModelDisk();
    await used(disk);
    disk.lose(STANDING);
    disk.makeUnreadable(`${LOG}/0000000000000001.segment`, 4_096);
    const directory = await open(disk);
    await expect(directory.openLog(1, logOptions())).rejects.toMatchObject({ code: 'CORRUPT', file: STANDING });
  });

  test('is reported when it loses its marker while its new log is empty', async () => {
    const disk = new ModelDisk();
    await used(disk);
    const first = await open(disk);
    await first.mark(1, MARKER);
    await first.setAside(1);
    await first.openLog(1, logOptions());
    await first.close();
    disk.lose(STANDING);
    const directory = await open(disk);
    await expect(directory.openLog(1, logOptions())).rejects.toMatchObject({ code: 'CORRUPT', file: STANDING });
  });

  test('is reported when its standing, or the whole directory of standings, is missing', async () => {
    const disk = new MemoryDisk();
    await used(disk);
    await disk.remove(STANDING);
    await disk.removeDirectory('/data/standing');
    const directory = await open(disk);
    await expect(directory.openLog(1, logOptions())).rejects.toMatchObject({ code: 'CORRUPT', file: STANDING });
    await expect(directory.openLog(1, logOptions())).rejects.toMatchObject({ code: 'CORRUPT', file: STANDING });
  });

  test('has two copies of its standing: one damaged copy is repaired, two are reported', async () => {
    const disk = new MemoryDisk();
    await used(disk);
    await flip(disk, STANDING, [30]);
    const directory = await open(disk);
    await (await directory.openLog(1, logOptions())).close();
    await flip(disk, STANDING, [4_096 + 30]);
    await (await directory.openLog(1, logOptions())).close();
    await flip(disk, STANDING, [30, 4_096 + 30]);
    await expect(directory.openLog(1, logOptions())).rejects.toMatchObject({ code: 'CORRUPT', file: STANDING });
  });

  test('refuses the standing of another group or disk', async () => {
    const disk = new MemoryDisk();
    await used(disk);
    const directory = await open(disk);
    await (await directory.openLog(2, logOptions())).close();
    await disk.rename('/data/standing/0000000002', STANDING);
    await expect(directory.openLog(1, logOptions())).rejects.toMatchObject({ code: 'FOREIGN', file: STANDING });
  });
});

describe('a marked replica', () => {
  test('keeps its marker until it is removed, and its reason up to the maximum length', async () => {
    const disk = new MemoryDisk();
    await used(disk);
    const reason = `${'ü'.repeat(126)}€€€`;
    const directory = await open(disk);
    await directory.mark(1, { id: MARKER.id, reason });
    await directory.close();
    const again = await open(disk);
    expect(await again.marker(1)).toEqual({ id: MARKER.id, reason: `${'ü'.repeat(126)}€` });
    await again.unmark(1);
    expect(await again.marker(1)).toBeUndefined();
  });

  test('is required for setting a log aside, and the first log set aside is kept', async () => {
    const disk = new MemoryDisk();
    await used(disk);
    const directory = await open(disk);
    await expect(directory.setAside(1)).rejects.toThrow('marked before its log is set aside');
    await directory.mark(1, MARKER);
    await directory.setAside(1);
    const first = await disk.list(`${LOG}.lost`);
    await (await directory.openLog(1, logOptions())).close();
    await directory.setAside(1);
    expect(await disk.list(`${LOG}.lost`)).toEqual(first);
    const log = await directory.openLog(1, logOptions());
    expect(log.lastIndex).toBe(0);
    await directory.unmark(1);
    expect(await disk.stat(`${LOG}.lost`)).toBeUndefined();
    await log.close();
    await directory.removeLog(1);
    expect(await directory.groups()).toEqual([]);
    expect((await directory.openLog(1, logOptions())).lastIndex).toBe(0);
  });
});

test('never has an empty log without a marker, after a crash at any call of a loss or a rejoining', {
  tags: 'slow',
}, async () => {
  let stops = 0;
  for (let n = 1; ; n += 1) {
    const prepared = new ModelDisk();
    await used(prepared);
    const disk = prepared.afterCrash(0, { onCall: (call: Call) => (call.number === n ? 'stop' : undefined) });
    let isMarked = false;
    const rejoin = async (): Promise<boolean> => {
      const directory = await open(disk);
      await directory.mark(1, MARKER);
      isMarked = true;
      await directory.setAside(1);
      const made = await directory.openLog(1, logOptions());
      await made.close();
      await directory.setAside(1);
      const log = await directory.openLog(1, logOptions());
      await log.saveHardState({ term: 7, votedFor: 'n2' });
      log.append(nextEntries(log, [{ term: 7 }, { term: 7 }]));
      await log.flush();
      await directory.unmark(1);
      return true;
    };
    const isDone = await Promise.race([rejoin(), disk.stopped.then(() => false)]);
    for (let seed = 0; seed < 3; seed += 1) {
      const after = disk.afterCrash(n * 10 + seed);
      const directory = await open(after);
      const marker = await directory.marker(1);
      const log = await directory.openLog(1, logOptions());
      const state = { term: log.hardState.term, lastIndex: log.lastIndex };
      const isOld = state.term === 1 && state.lastIndex === 1;
      const isNew = state.term === 7 && state.lastIndex === 2;
      // Without the marker the log must be complete: the old one, or the new one after rejoining.
      if (marker === undefined) expect(isMarked ? isNew : isOld, JSON.stringify({ n, seed, state })).toBe(true);
      else expect(marker).toEqual(MARKER);
      await directory.close();
    }
    if (isDone) break;
    stops += 1;
  }
  expect(stops).toBeGreaterThan(60);
});

test('keeps the marker of a returning replica, whichever call of the earlier removal found the disk full', async () => {
  for (let n = 1, hasFailed = true; hasFailed; n += 1) {
    let callsLeft = Number.POSITIVE_INFINITY;
    const disk = (await usedDisk(false)).afterCrash(0, { onCall: () => (--callsLeft === 0 ? 'ENOSPC' : undefined) });
    const directory = await open(disk);
    callsLeft = n;
    await directory.removeLog(1).catch(() => directory.removeLog(1));
    hasFailed = callsLeft <= 0;
    callsLeft = Number.POSITIVE_INFINITY;
    await directory.mark(1, MARKER);
    for (let seed = 0; seed < 4; seed += 1) {
      expect(await (await open(disk.afterCrash(seed))).marker(1), `call ${n} failed`).toEqual(MARKER);
    }
  }
});

type Work = (directory: DataDirectory) => Promise<unknown>;

/** Runs `work` until the process is killed at call `n`. Returns whether it ended before. */
async function killedAt(n: number, prepared: ModelDisk, work: Work): Promise<{ left: ModelDisk; isDone: boolean }> {
  const disk = prepared.afterCrash(0, { onCall: (call: Call) => (call.number === n ? 'stop' : undefined) });
  const run = async (): Promise<boolean> => {
    await work(await open(disk));
    return true;
  };
  return { left: disk, isDone: await Promise.race([run(), disk.stopped.then(() => false)]) };
}

async function usedDisk(isMarked: boolean): Promise<ModelDisk> {
  const disk = new ModelDisk();
  await used(disk);
  if (isMarked) await (await open(disk.afterKill())).mark(1, MARKER);
  return disk;
}

describe('a power failure after a kill', () => {
  const works: readonly { name: string; group: number; isMarked: boolean; work: Work }[] = [
    { name: 'making', group: 2, isMarked: false, work: (directory) => directory.openLog(2, logOptions()) },
    { name: 'rejoining', group: 1, isMarked: true, work: (directory) => directory.unmark(1) },
    { name: 'removing', group: 1, isMarked: false, work: (directory) => directory.removeLog(1) },
    {
      name: 'losing',
      group: 1,
      isMarked: false,
      work: async (directory) => {
        await directory.mark(1, MARKER);
        await directory.setAside(1);
        await directory.openLog(1, logOptions());
      },
    },
  ];

  // The process that starts after the kill sees names that are only in the page cache, and votes and acks because of
  // them.
  test.each(works)(
    'during $name loses nothing on which the next process has based its work',
    { tags: 'slow' },
    async ({ group, isMarked, work }) => {
      for (let n = 1, isDone = false; !isDone; n += 1) {
        const killed = await killedAt(n, await usedDisk(isMarked), work);
        isDone = killed.isDone;
        const disk = killed.left.afterKill();
        const directory = await open(disk);
        const marker = await directory.marker(group);
        const log = await directory.openLog(group, logOptions());
        await log.saveHardState({ term: 9, votedFor: 'n2' });
        for (let seed = 0; seed < 4; seed += 1) {
          const after = await open(disk.afterCrash(seed));
          expect(await after.marker(group), `killed at call ${n}`).toEqual(marker);
          const found = await after.openLog(group, logOptions());
          expect([found.hardState.term, found.lastIndex], `killed at call ${n}`).toEqual([9, log.lastIndex]);
        }
      }
    },
  );

  test('during the removal of a log leaves all of it or nothing, at any call of the next start', {
    tags: 'slow',
  }, async () => {
    for (let n = 1, isDone = false; !isDone; n += 1) {
      for (let m = 1, hasStarted = false; !hasStarted; m += 1) {
        const killed = await killedAt(n, await usedDisk(false), (directory) => directory.removeLog(1));
        isDone = killed.isDone;
        const disk = killed.left.afterKill({ onCall: (call: Call) => (call.number === m ? 'stop' : undefined) });
        hasStarted = await Promise.race([open(disk).then(() => true), disk.stopped.then(() => false)]);
        const after = await open(disk.afterCrash(n * 100 + m));
        const isThere = (await after.groups()).includes(1);
        const { lastIndex } = await after.openLog(1, logOptions());
        expect(lastIndex, `killed at call ${n}, cut at call ${m}`).toBe(isThere ? 1 : 0);
      }
    }
  });
});

const CHANGES: readonly Call['kind'][] = ['write', 'flush', 'syncDirectory', 'rename', 'remove', 'removeDirectory'];

/** Repeated when the disk is full, as the host of the logs does. */
async function again<T>(work: () => Promise<T>): Promise<T> {
  return work().catch((error: unknown) => (isStorageError(error, 'FULL') ? work() : Promise.reject(error)));
}

/** After a failed flush of a directory, a new name is visible but may not be durable: nothing may depend on it. */
test.each<{ name: string; group: number; isMarked: boolean; work: Work }>([
  { name: 'made', group: 2, isMarked: false, work: async () => undefined },
  { name: 'whole again', group: 1, isMarked: true, work: (directory) => directory.unmark(1) },
  { name: 'removed, and comes back,', group: 1, isMarked: false, work: (directory) => directory.removeLog(1) },
  {
    name: 'lost',
    group: 1,
    isMarked: false,
    work: async (directory) => {
      if ((await directory.marker(1)) === undefined) await directory.mark(1, MARKER);
      await directory.setAside(1);
    },
  },
])(
  'a log that is $name never regresses, whichever call finds the disk full',
  { tags: 'slow' },
  async ({ group, isMarked, work }) => {
    for (let n = 1, calls = n; calls >= n; n += 1) {
      const disk = (await usedDisk(isMarked)).afterCrash(0);
      const directory = await open(disk);
      const enter = disk.enter.bind(disk);
      calls = 0;
      disk.enter = (kind, path, begin) => {
        const isRefused = CHANGES.includes(kind) && ++calls === n;
        return isRefused ? Promise.reject(new StorageError('FULL', `${kind} ${path}`)) : enter(kind, path, begin);
      };
      await again(() => work(directory));
      const log = await again(() => directory.openLog(group, logOptions()));
      disk.enter = enter;
      const marker = await directory.marker(group);
      await log.saveHardState({ term: 9, votedFor: 'n2' });
      for (let seed = 0; seed < 6; seed += 1) {
        const after = await open(disk.afterCrash(seed));
        const found = await after.openLog(group, logOptions());
        const left = [await after.marker(group), found.hardState.term, found.lastIndex];
        expect(left, `change ${n}`).toEqual([marker, 9, log.lastIndex]);
      }
    }
  },
);
