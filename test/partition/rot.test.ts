/**
 * Corrupts random parts of a closed log, and starts its replica. The log is either restored or reported as lost, and
 * the replica never waits for entries that peers have already supplied.
 */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { EntryRepair } from '../../src/partition/repair/entry-repair.ts';
import { supplyEntry } from '../../src/partition/repair/entry-supply.ts';
import { PartitionState } from '../../src/partition/state/partition-state.ts';
import { replay } from '../../src/partition/state/replay.ts';
import { type Log, type LogEntry, StorageError } from '../../storage/index.ts';
import { Prng } from '../raft/support/prng.ts';
import { amount, firstSeed } from '../support/amount.ts';
import { ModelDisk, type ModelDiskOptions } from '../support/model-disk.ts';
import { HANG_MS } from '../support/real-time.ts';
import { spoil } from '../support/spoil.ts';
import { describeEntries, readAll } from '../support/storage-fixture.ts';
import { type EntryFields, entriesAfter, follow } from './support/entries.ts';
import { openLog } from './support/open-log.ts';

/** The number of seeds in `npm test`. */
const TRIED = 15;
const SEEDS = amount(TRIED, 300);
const FROM = firstSeed(1, TRIED);
/** A replica that requests an available entry more often than this is in an endless loop. */
const WAITS_MAX = 20;

/** Writes a series of flushes under changing leaders. */
async function write(log: Log, random: Prng): Promise<void> {
  let last: LogEntry | undefined;
  let term = 1;
  for (let flush = 0; flush < 12; flush += 1) {
    const rows: EntryFields[] = [];
    if (random.chance(0.3)) {
      term += 1;
      rows.push({ kind: 'no-op', term });
    }
    for (let count = 1 + random.below(5); count > 0; count -= 1) {
      rows.push({ term, values: ['x'.repeat(random.below(random.pick([20, 900, 6_000])))] });
    }
    await log.saveHardState({ term, votedFor: undefined });
    const made = entriesAfter(follow(last), ...rows);
    log.append(made);
    await log.flush();
    last = made.at(-1)!;
    if (random.chance(0.7)) log.setCommitHint(last.header.index - random.below(3));
  }
}

/** Corrupts one or two files of the log, and reports which. */
function rot(disk: ModelDisk, random: Prng): string[] {
  const files = disk.files().filter((path) => path.includes('/logs/') && disk.peek(path).length > 0);
  return Array.from({ length: 1 + random.below(2) }, () => {
    const path = random.pick(files);
    disk.damage(path, (bytes) => spoil(bytes, random));
    return path;
  });
}

function stoppingAt(call: number): ModelDiskOptions {
  return { onCall: ({ number }) => (number === call ? 'stop' : undefined) };
}

/** Opens the corrupted log and replays it with the help of an intact peer. @returns the outcome. */
async function start(disk: ModelDisk, peer: Log): Promise<'lost' | readonly string[]> {
  let waits = 0;
  const troubles: string[] = [];
  let opened: Awaited<ReturnType<typeof openLog>>;
  try {
    opened = await openLog({ disk });
  } catch (error) {
    if (error instanceof StorageError && error.code === 'CORRUPT') return 'lost';
    throw error;
  }
  const { log } = opened;
  try {
    const entryRepair = new EntryRepair({
      log,
      groupId: 1,
      dependencies: {
        fetchEntry: async (_groupId, wanted) => {
          const found = await supplyEntry(peer, wanted, peer.lastIndex);
          if (typeof found === 'object') return found;
          return { entry: undefined, unreachable: [], isTrimmed: found === 'trimmed' };
        },
        metrics: { add: () => undefined, set: () => undefined, observe: () => undefined },
      },
      events: { onError: (what, error) => troubles.push(`${what}: ${String(error)}`), onLostEntry: () => undefined },
      state: { logStart: 0, needsEntryIn: () => false },
      mayCut: () => true,
      onRestored: () => undefined,
      cleanPoint: { removeFor: (repair: () => Promise<void>) => repair() },
    });
    const timers = {
      after: (_ms: number, fn: () => void) => {
        waits += 1;
        setImmediate(fn);
        return { cancel: () => undefined };
      },
      every: () => ({ cancel: () => undefined }),
      soon: () => undefined,
    };
    const parts = {
      log,
      entryRepair,
      timers,
      state: new PartitionState(undefined),
      isStopping: () => waits > WAITS_MAX,
    };
    await replay(parts);
    await entryRepair.repairAll();
    expect(log.damage).toEqual([]);
    return describeEntries(await readAll(log));
  } catch (error) {
    if (waits > WAITS_MAX) throw new Error(`it waits for ever: ${troubles.join('; ')}`, { cause: error });
    throw error;
  } finally {
    await opened.close();
  }
}

describe('a replica whose files were corrupted while it was down', () => {
  test(`starts with or without its log, and never hangs: ${SEEDS} seeds`, {
    timeout: HANG_MS + SEEDS * 2_000,
  }, async () => {
    let whole = 0;
    for (let seed = FROM; seed < FROM + SEEDS; seed += 1) {
      const random = new Prng(seed);
      const made = new ModelDisk();
      const first = await openLog({ disk: made });
      await write(first.log, random);
      if (random.chance(0.5)) await first.close();
      const peer = await openLog({ disk: made.afterCrash(0) });
      const expected = describeEntries(await readAll(peer.log));
      let rotten = made.afterCrash(seed);
      const hurt: string[] = [];
      try {
        // If the log still exists, it is corrupted again, possibly in the middle of a repair.
        for (let round = 0; round < 3; round += 1) {
          hurt.push(...rot(rotten, random));
          const stopAt = random.chance(0.4) ? random.below(60) : undefined;
          const disk = rotten.afterCrash(seed, stopAt === undefined ? {} : stoppingAt(stopAt));
          const found = await Promise.race([start(disk, peer.log), disk.stopped]);
          rotten = disk.afterCrash(seed + round);
          if (found === undefined) continue;
          if (found === 'lost') break;
          // A tail that no later flush confirms may be truncated as torn.
          expect(expected.slice(0, found.length)).toEqual(found);
          whole += 1;
        }
      } catch (error) {
        throw new Error(`seed ${seed}, rot in ${hurt.join(' and ')}`, { cause: error });
      } finally {
        await peer.close();
      }
    }
    expect(whole).toBeGreaterThan(SEEDS / 3);
  });
});
