import { afterEach, describe, expect, test } from 'vitest';
import { EntryRepair, type EntryRepairParts } from '../../src/partition/repair/entry-repair.ts';
import { PartitionState } from '../../src/partition/state/partition-state.ts';
import { type ReplayParts, replay } from '../../src/partition/state/replay.ts';
import { type Log, MemoryDisk, StorageError } from '../../storage/index.ts';
import { SimTime } from '../broker/support/sim-env.ts';
import { entries, entriesAfter, follow } from './support/entries.ts';
import { type OpenLog, openLog } from './support/open-log.ts';
import { encodeState, restoreState } from './support/state-bytes.ts';

const A = 'aa'.repeat(16);
const FOUR = entries(
  { kind: 'no-op' },
  { values: ['a', 'b'], producer: { id: A, epoch: 0, sequence: 0 } },
  { values: ['c'], producer: { id: A, epoch: 0, sequence: 2 } },
  { values: ['d'] },
);
const opened: OpenLog[] = [];

afterEach(async () => {
  for (const { close } of opened.splice(0)) await close();
});

/** A log with four entries, opened again as after a stop. */
async function reopened(commitHint: number): Promise<Log> {
  const disk = new MemoryDisk();
  const before = await openLog({ disk });
  before.log.append(FOUR);
  before.log.setCommitHint(commitHint);
  await before.log.flush();
  await before.close();
  const again = await openLog({ disk });
  opened.push(again);
  return again.log;
}

const NEVER_ASKED = { repair: () => Promise.reject(new Error('nothing is damaged')) } as unknown as EntryRepair;

function partsOf(log: Log, more: Partial<ReplayParts> = {}): ReplayParts {
  const timers = {
    after: () => ({ cancel: () => undefined }),
    every: () => ({ cancel: () => undefined }),
    soon: () => undefined,
  };
  return {
    log,
    state: new PartitionState(undefined),
    entryRepair: NEVER_ASKED,
    timers,
    isStopping: () => false,
    ...more,
  };
}

describe('replay', () => {
  test('applies only entries that are known to be committed', async () => {
    const parts = partsOf(await reopened(2));
    const pending = await replay(parts);
    expect([parts.state.appliedIndex, parts.state.highWatermark]).toEqual([2, 2]);
    expect([...pending.headers()]).toEqual(FOUR.slice(2).map(({ header }) => header));
  });

  test('restores deduplication for uncommitted batches too', async () => {
    const parts = partsOf(await reopened(2));
    await replay(parts);
    const { producers } = parts.state;
    expect(producers.check({ id: A, epoch: 0, sequence: 2 }, 1)).toMatchObject({
      kind: 'known',
      found: { index: 3 },
    });
    expect(producers.check({ id: A, epoch: 0, sequence: 3 }, 1)).toEqual({ kind: 'new' });
  });

  test('starts after the given snapshot', async () => {
    const log = await reopened(4);
    const live = new PartitionState(undefined);
    for (const { header, payload } of FOUR.slice(0, 3)) live.apply(header, payload);
    const state = new PartitionState(undefined);
    restoreState(state, { index: 3, nextOffset: 3 }, encodeState(live));
    await replay(partsOf(log, { state }));
    expect([state.appliedIndex, state.highWatermark]).toEqual([4, 4]);
  });

  describe('of a damaged log', () => {
    /** Entry 3 is unreadable until it is repaired. */
    async function damaged(commitHint = 4): Promise<{ log: Log; heal: () => void }> {
      const log = await reopened(commitHint);
      let isBad = true;
      const read = log.read.bind(log);
      log.read = async (from, bytesMax) => {
        const found = await read(from, bytesMax);
        const sound = isBad ? found.filter(({ header }) => header.index < 3) : found;
        if (sound.length === 0) throw new StorageError('CORRUPT', 'bad', { index: 3 });
        return sound;
      };
      return {
        log,
        heal: () => {
          isBad = false;
        },
      };
    }

    test('waits indefinitely for a peer to supply a damaged entry', async () => {
      const { log, heal } = await damaged();
      const time = new SimTime();
      let asked = 0;
      const entryRepair = {
        whyBeyondRepair: () => undefined,
        repair: async () => {
          asked += 1;
          if (asked === 3) heal();
          return asked === 3;
        },
      } as unknown as EntryRepair;
      const timers = { ...partsOf(log).timers, after: (ms: number, fn: () => void) => time.add(ms, undefined, fn) };
      const parts = partsOf(log, { entryRepair, timers });
      let isDone = false;
      const done = replay(parts).then(() => {
        isDone = true;
      });
      await time.advance(600);
      expect([asked, isDone, parts.state.appliedIndex]).toEqual([2, false, 2]);
      await time.advance(600);
      await done;
      expect([asked, parts.state.appliedIndex]).toEqual([3, 4]);
    });

    test('abandons the log when all other replicas have trimmed the damaged entry', async () => {
      const { log } = await damaged();
      const entryRepair = {
        repair: () => Promise.resolve(false),
        whyBeyondRepair: () => 'nobody has it',
      } as unknown as EntryRepair;
      await expect(replay(partsOf(log, { entryRepair }))).rejects.toMatchObject({ code: 'CORRUPT', index: 3 });
    });

    test('resolves uncertain terms, even of entries that need not be applied', async () => {
      const log = await reopened(4);
      const state = new PartitionState(undefined);
      for (const { header, payload } of FOUR) state.apply(header, payload);
      let damage = [{ file: '/log', position: 512, firstIndex: 2, lastIndex: 3, where: 'tail' }];
      Object.defineProperty(log, 'damage', { get: () => damage });
      log.termAt = (index) => (index < 2 ? 1 : 2);
      const repaired: number[] = [];
      const repair = async (index: number): Promise<boolean> => {
        repaired.push(index);
        damage = [];
        return true;
      };
      await replay(partsOf(log, { state, entryRepair: { repair } as unknown as EntryRepair }));
      expect(repaired).toEqual([2]);
    });

    describe('by peers that have committed other entries', () => {
      const OWN = entries({ term: 1 }, { term: 1 }, { term: 2 }, { term: 2 });

      /** A log that is due to be overwritten from entry 3 on, with damage around that entry's header. */
      async function rotten(before: number, bytes: number): Promise<{ log: Log; entryRepair: EntryRepair }> {
        const disk = new MemoryDisk();
        const sound = await openLog({ disk });
        sound.log.append(OWN);
        sound.log.setCommitHint(1);
        await sound.log.flush();
        await sound.close();
        const file = await disk.open('/data/logs/0000000001/0000000000000001.segment', 'write');
        const all = Buffer.alloc(await file.bytes());
        await file.read(0, all);
        await file.write(all.indexOf(OWN[2]!.headerBytes) - before, [new Uint8Array(bytes)]);
        await file.close();
        const again = await openLog({ disk });
        opened.push(again);
        const { log } = again;
        const committed = [...OWN.slice(0, 2), ...entriesAfter(follow(OWN[1]), { term: 3 })];
        const entryRepair = new EntryRepair({
          log,
          groupId: 1,
          dependencies: {
            fetchEntry: async (_groupId: number, { index }: { index: number }) => {
              const entry = committed[index - 1];
              return entry === undefined ? { entry, unreachable: [], isTrimmed: false } : { entry, isCommitted: true };
            },
            metrics: { add: () => undefined },
          },
          state: { logStart: 0, needsEntryIn: () => false },
          mayCut: () => true,
          onRestored: () => undefined,
          cleanPoint: { removeFor: (repair: () => Promise<void>) => repair() },
          events: { onError: () => undefined, onLostEntry: () => undefined },
        } as unknown as EntryRepairParts);
        return { log, entryRepair };
      }

      // Otherwise it would wait for the next append, or forever if only two replicas are left.
      test('ends before the first conflict, even if no peer has the next entry', async () => {
        const { log, entryRepair } = await rotten(0, 8);
        expect(log.damage).toMatchObject([{ firstIndex: 3, lastIndex: 4 }]);
        const pending = await replay(partsOf(log, { entryRepair }));
        await log.flush();
        expect([...pending.headers()]).toEqual([OWN[1]!.header]);
        expect([log.lastIndex, log.damage]).toEqual([2, []]);
      });

      // Otherwise one bad sector across two entries would crash the process at every start.
      test('repairs the entry before them first, since the log cannot end after a damaged one', async () => {
        const { log, entryRepair } = await rotten(8, 16);
        expect(log.damage).toMatchObject([
          { firstIndex: 2, lastIndex: 2 },
          { firstIndex: 3, lastIndex: 4 },
        ]);
        const pending = await replay(partsOf(log, { entryRepair }));
        await log.flush();
        expect([...pending.headers()]).toEqual([OWN[1]!.header]);
        expect([log.lastIndex, log.damage]).toEqual([2, []]);
      });
    });

    test('gives up when the node stops', async () => {
      const { log } = await damaged();
      const entryRepair = {
        repair: () => Promise.resolve(false),
        whyBeyondRepair: () => undefined,
      } as unknown as EntryRepair;
      await expect(replay(partsOf(log, { entryRepair, isStopping: () => true }))).rejects.toMatchObject({
        code: 'CLOSED',
      });
    });

    test('waits before it requests an entry again that is still damaged after its repair', async () => {
      const { log } = await damaged();
      const time = new SimTime();
      let asked = 0;
      const entryRepair = {
        whyBeyondRepair: () => undefined,
        repair: async () => {
          asked += 1;
          return true;
        },
      } as unknown as EntryRepair;
      const timers = { ...partsOf(log).timers, after: (ms: number, fn: () => void) => time.add(ms, undefined, fn) };
      let isStopping = false;
      const done = replay(partsOf(log, { entryRepair, timers, isStopping: () => isStopping }));
      done.catch(() => undefined);
      await time.advance(1_100);
      expect(asked).toBeLessThan(6);
      isStopping = true;
      await time.advance(1_000);
      await expect(done).rejects.toMatchObject({ code: 'CLOSED' });
    });

    test('stops at the new end of the log after a conflicting entry is truncated', async () => {
      const { log } = await damaged(2);
      const entryRepair = {
        whyBeyondRepair: () => undefined,
        repair: async () => {
          log.truncateSuffix(3);
          return true;
        },
      } as unknown as EntryRepair;
      const parts = partsOf(log, { entryRepair });
      const pending = await replay(parts);
      expect([parts.state.appliedIndex, [...pending.headers()].length, log.lastIndex]).toEqual([2, 0, 2]);
    });
  });
});
