// @module-tag slow
/** Power cuts, kills and failures at every disk call of packing. */
import { describe, expect, test } from 'vitest';
import { isStorageError, type LogEntry } from '../../../storage/index.ts';
import type { Call, ModelDisk } from '../../support/model-disk.ts';
import {
  appendBatch,
  appendSegment,
  expectEntries,
  FIRST,
  isPacked,
  isSameBytes,
  open,
  prepare,
  readSegment,
  temporaryFiles,
  UNTHROTTLED,
} from './fixture.ts';

const STATES_MAX = 6;

/** Runs `work` once for each of its disk calls, and cuts the power in that call. Returns the number of cuts. */
async function cutEverywhere(
  start: ModelDisk,
  work: (disk: ModelDisk) => Promise<unknown>,
  check: (survivor: ModelDisk, story: string) => Promise<void>,
): Promise<number> {
  const seen = new Set<string>();
  for (let n = 1; ; n++) {
    const disk = start.copy().afterKill({ onCall: ({ number }: Call) => (number === n ? 'stop' : undefined) });
    const isDone = await Promise.race([work(disk).then(() => true), disk.stopped.then(() => false)]);
    if (isDone) return n - 1;
    for (const { key, disk: survivor } of disk.crashStates(STATES_MAX, n)) {
      if (!seen.has(key)) await check(survivor, `power cut in call ${n}`);
      seen.add(key);
    }
    await check(disk.copy(), `killed in call ${n}`);
  }
}

describe('a power cut or a kill at every disk call', () => {
  test('of packing beside appends keeps every acknowledged entry', async () => {
    const { disk: start, entries, plain } = await prepare('plain');
    let acknowledged: LogEntry[] = [];
    const forms = new Set<boolean>();
    const work = async (disk: ModelDisk): Promise<void> => {
      acknowledged = [...entries];
      const { log, directory } = await open(disk);
      let turns = 0;
      const append = async (): Promise<void> => {
        if (turns++ % 4 === 0) acknowledged.push(await appendBatch(log, 80));
      };
      for (const index of [1, 13, 1]) expect(await log.pack(index, index === 1 ? append : UNTHROTTLED)).toBeDefined();
      await directory.close();
    };
    const cuts = await cutEverywhere(start, work, async (survivor, story) => {
      const { log, fatal } = await open(survivor);
      await expectEntries(log, acknowledged, story);
      expect(isSameBytes(await readSegment(survivor, FIRST), plain), story).toBe(true);
      expect([...temporaryFiles(survivor), ...fatal], story).toEqual([]);
      forms.add(isPacked(survivor, FIRST));
    });
    expect(cuts).toBeGreaterThan(100);
    expect(forms.size).toBe(2);
  });

  test('never leaves a packed segment above the commit hint, where a truncation could reach it', async () => {
    const { disk: start } = await prepare('plain');
    const work = async (disk: ModelDisk): Promise<void> => {
      const { log } = await open(disk);
      await appendSegment(log, [300]);
      await log.pack(16, UNTHROTTLED);
      await disk.stat(FIRST);
    };
    let packed = 0;
    await cutEverywhere(start, work, async (survivor, story) => {
      const { log } = await open(survivor);
      for (const { lastIndex, packedBytes } of log.segments()) {
        if (packedBytes === undefined) continue;
        packed++;
        expect(log.commitHint, story).toBeGreaterThanOrEqual(lastIndex);
      }
    });
    expect(packed).toBeGreaterThan(0);
  });
});

describe('a failure at every disk call of packing', () => {
  const CHANGES: readonly Call['kind'][] = ['open', 'write', 'flush', 'rename', 'syncDirectory'];

  test.each(['ENOSPC', 'EIO'] as const)('%s loses nothing; a full disk fails only the packing', async (code) => {
    const { disk: start, entries } = await prepare('plain');
    let failures = 0;
    for (let n = 1; ; n++) {
      let left = Number.POSITIVE_INFINITY;
      const fail = ({ kind, path }: Call): typeof code | undefined => {
        // A failed flush of the directory of a new manifest is final, whatever the error.
        const mayBeFull = CHANGES.includes(kind) && kind !== 'syncDirectory' && path.endsWith('.new');
        return (code === 'EIO' || mayBeFull) && --left === 0 ? code : undefined;
      };
      const disk = start.copy().afterKill({ onCall: fail });
      const { log, fatal } = await open(disk);
      left = n;
      const outcome = await log.pack(13, UNTHROTTLED).catch((error: unknown) => error);
      if (left > 0) break;
      failures++;
      const story = `${code} in call ${n}`;
      if (code === 'ENOSPC') {
        expect(isStorageError(outcome, 'FULL'), story).toBe(true);
        expect([log.isFull, fatal, temporaryFiles(disk)], story).toEqual([false, [], []]);
        await appendBatch(log, 100);
        expect(await log.pack(13, UNTHROTTLED), story).toBeDefined();
      }
      await expectEntries((await open(disk.afterCrash(n))).log, entries, story);
    }
    expect(failures).toBeGreaterThan(4);
  });
});
