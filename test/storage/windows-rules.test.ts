/**
 * Each place that replaces or moves a file that was open, on a model disk with the rules of Windows.
 * test/platforms/model-disk.long.test.ts repeats all other tests of storage with those rules.
 */
import { describe, expect, test } from 'vitest';
import { InUseError, repairDirectory } from '../../storage/index.ts';
import type { ModelDisk } from '../support/model-disk.ts';
import { DATA_PATH } from '../support/storage-fixture.ts';
import {
  appendBatch,
  expectEntries,
  FIRST,
  flipBit,
  isPacked,
  isSameBytes,
  open,
  prepare,
  temporaryFiles,
  UNTHROTTLED,
} from './packing/fixture.ts';

const plain = await prepare('plain');
const packed = await prepare('packed');
const onWindows = ({ disk }: { disk: ModelDisk }): ModelDisk => disk.copy().afterKill({ isWindows: true });

describe('with the rules of Windows', () => {
  test('a segment is packed while readers keep opening it', async () => {
    const disk = onWindows(plain);
    const { log } = await open(disk);
    let isPacking = true;
    const reading = (async () => {
      // The reads use no timer, so without a limit they would keep the clock from ending a refused rename.
      for (let count = 0; isPacking && count < 2_000; count++) await log.readFrom(0, 1);
    })();
    await log.pack(1, UNTHROTTLED).finally(() => {
      isPacking = false;
    });
    await reading;
    expect(isPacked(disk, FIRST)).toBe(true);
    await expectEntries(log, plain.entries);
  });

  test('a segment that another program keeps open is skipped, and the log continues', async () => {
    const disk = onWindows(plain);
    const { log } = await open(disk);
    const scanned = await disk.open(FIRST, 'read');
    await expect(log.pack(1, UNTHROTTLED)).rejects.toBeInstanceOf(InUseError);
    expect([isPacked(disk, FIRST), temporaryFiles(disk)]).toEqual([false, []]);
    await appendBatch(log, 100);
    await scanned.close();
    expect(await log.pack(1, UNTHROTTLED)).toBeDefined();
    await expectEntries(log, plain.entries);
  });

  test.each<[string, (disk: ModelDisk) => Promise<unknown>]>([
    ['a scrub', async (disk) => (await open(disk)).log.scrub(UNTHROTTLED)],
    ['wal repair', (disk) => repairDirectory(disk, DATA_PATH)],
  ])('%s replaces a packed segment whose trailer is damaged', async (_, repair) => {
    const disk = onWindows(packed);
    flipBit(disk, FIRST, -10);
    await repair(disk);
    expect(isSameBytes(disk.peek(FIRST), packed.disk.peek(FIRST))).toBe(true);
  });
});
