/** A read error at each disk call of a start, a read, a scrub, a repair and the offline tools, on a packed log. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { isStorageError, type Log } from '../../../storage/index.ts';
import { decodePackedHeader } from '../../../storage/log/packed-format.ts';
import { LOCAL_REPAIR } from '../../../storage/log/rewrite.ts';
import { repairDirectory } from '../../../storage/tools/offline-repair.ts';
import { ModelDisk } from '../../support/model-disk.ts';
import { DATA_PATH, readAll } from '../../support/storage-fixture.ts';
import { appendBatch, appendSegment, expectEntries, FIRST, flipBit, open, UNTHROTTLED } from './fixture.ts';

const READS = ['read', 'open', 'stat', 'bytes', 'list'];
const WRITES = ['write', 'writeDurable', 'setBytes'];

// One packed segment with two blocks of entries.
const packed = new ModelDisk();
const first = await open(packed);
await appendSegment(first.log, [100, 60_000, 200, 40_000]);
await appendBatch(first.log, 100);
const entries = await readAll(first.log);
await first.log.pack(1, UNTHROTTLED);
await first.directory.close();
const { tablePosition } = decodePackedHeader(packed.peek(FIRST), FIRST)!;

/** Injected errors may fail any operation, but only with a StorageError. */
function tolerate(error: unknown): undefined {
  if (!isStorageError(error)) throw error;
  return undefined;
}

/** Repairs known damage as a partition does: in place, or else by a rewrite. */
async function repairFromPeer(log: Log): Promise<void> {
  const index = log.damage[0]?.firstIndex;
  if (index === undefined) return;
  await log.repair(entries[index - 1]!).catch(tolerate);
  await log.rewrite(index, index, { ...LOCAL_REPAIR, supply: async (wanted) => entries[wanted - 1] });
}

/** Each runs with errors until it calls `endErrors`. */
const SCENARIOS: Record<string, (disk: ModelDisk, endErrors: () => void, story: string) => Promise<unknown>> = {
  async 'a node'(disk, endErrors, story) {
    const opened = await open(disk).catch(tolerate);
    if (opened === undefined) return;
    const { log, directory } = opened;
    await readAll(log).catch(tolerate);
    await log.scrub(UNTHROTTLED).catch(tolerate);
    await repairFromPeer(log).catch(tolerate);
    endErrors();
    // An error while a file is created or replaced ends the log until the next start.
    const failure = await log.flush().catch((error: unknown) => error);
    if (isStorageError(failure, 'FLUSH_FAILED')) return;
    // A damaged block may not have been found yet.
    await readAll(log).catch(tolerate);
    await repairFromPeer(log);
    await expectEntries(log, entries, story);
    await directory.close();
  },
  'wal repair': (disk) => repairDirectory(disk, DATA_PATH).catch(tolerate),
};

describe.each([
  { damaged: 'nothing', position: undefined },
  { damaged: 'header', position: 40 },
  { damaged: 'block', position: 4_096 + 30 },
  { damaged: 'table', position: tablePosition + 1 },
  { damaged: 'trailer', position: -500 },
])('damaged: $damaged', ({ damaged, position }) => {
  /** Fails `count` calls of one kind on one file, from the reading call number `from` on. False: there is none. */
  async function run(scenario: string, from: number, count: number): Promise<boolean> {
    const story = `${count} errors from call ${from}`;
    const start = packed.copy();
    if (position !== undefined) flipBit(start, FIRST, position);
    let [calls, left, writes] = [0, count, 0];
    let failing: string | undefined;
    const disk = start.afterKill({
      onCall({ kind, path }) {
        if (path === FIRST && WRITES.includes(kind)) writes++;
        if (left === 0 || !READS.includes(kind)) return undefined;
        if (calls++ === from) failing = `${kind} ${path}`;
        if (failing !== `${kind} ${path}`) return undefined;
        left--;
        return 'EIO';
      },
    });
    const endErrors = (): void => {
      left = 0;
    };
    await SCENARIOS[scenario]!(disk, endErrors, story);
    expect(writes, `writes into the packed file after ${story}`).toBe(0);

    // Only a damaged block needs a peer.
    const { log, directory } = await open(disk.afterKill());
    if (damaged === 'block') {
      await log.scrub(UNTHROTTLED);
      await repairFromPeer(log);
    }
    await expectEntries(log, entries, story);
    await directory.close();
    return failing !== undefined;
  }

  test.each(Object.keys(SCENARIOS))('%s overwrites and loses nothing', async (scenario) => {
    for (const count of [1, 2, Number.POSITIVE_INFINITY]) {
      let from = 0;
      while (await run(scenario, from, count)) from++;
      expect(from).toBeGreaterThan(5);
    }
  });
});
