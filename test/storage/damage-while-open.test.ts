/**
 * Bytes of an open log are damaged, which it does not know when it is truncated. A truncation that failed to find its
 * position would end the process, and with it all other logs.
 */
// @module-tag slow
import { expect, test } from 'vitest';
import type { Log, LogEntry } from '../../storage/index.ts';
import { isStorageError } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { describeEntries, nextEntries, type Opened, openLog, readAll } from '../support/storage-fixture.ts';
import { shareScanBuffers } from './support/shared-scan-buffers.ts';

shareScanBuffers();

const SEGMENT_BYTES = 16 * 1024;
const FRAMES = [2, 4, 2];

/** Eight entries in three frames. One is known to be committed. */
async function eight(disk: ModelDisk): Promise<Opened> {
  const opened = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
  for (const count of FRAMES) {
    opened.log.append(nextEntries(opened.log, Array(count).fill({ payloadBytes: 60 })));
    await opened.log.flush();
  }
  opened.log.setCommitHint(1);
  return opened;
}

/** Reads everything, and repairs damaged entries from a peer: in place, or by rewriting the segment. */
async function healed(log: Log, peer: readonly LogEntry[]): Promise<string[]> {
  for (;;) {
    try {
      return describeEntries(await readAll(log, 1));
    } catch (error) {
      if (!isStorageError(error, 'CORRUPT')) throw error;
      const index = error.index!;
      const inPlace = await log.repair(peer[index - 1]!).catch((refusal: unknown) => refusal);
      if (inPlace === undefined) continue;
      expect(isStorageError(inPlace, 'OUT_OF_RANGE'), String(inPlace)).toBe(true);
      const plan = { keep: ({ payload }: LogEntry) => payload, throttle: async () => undefined };
      expect(await log.rewrite(index, index, { ...plan, supply: async (at) => peer[at - 1] })).toBeDefined();
    }
  }
}

test('a damaged segment that waits for a repair still accepts many entries per flush', async () => {
  const disk = new ModelDisk();
  const { log } = await eight(disk);
  const [segment] = disk.files().filter((path) => path.endsWith('.segment'));
  disk.damage(segment!, (bytes) => bytes.map((byte, at) => (at === 4096 + 96 + 120 ? byte ^ 4 : byte)));
  await expect(log.read(1, 1)).rejects.toMatchObject({ code: 'CORRUPT' });
  log.append(nextEntries(log, [{ payloadBytes: SEGMENT_BYTES }]));
  await log.flush();
  const flushes = disk.count('writeDurable');
  log.append(nextEntries(log, Array(50).fill({ payloadBytes: 60 })));
  await log.flush();
  expect([disk.count('writeDurable') - flushes, log.segments().length]).toEqual([1, 1]);
});

test.each([4, 5, 8])(
  'wherever a byte is damaged, the log can be truncated at %i, and the rest is repaired',
  async (from) => {
    const written = new ModelDisk();
    const whole = await readAll((await eight(written)).log);
    const [segment] = written.files().filter((path) => path.endsWith('.segment'));
    const dataEnd = written.peek(segment!).findLastIndex((byte) => byte !== 0);
    for (let at = 4096 + (from % 5); at < dataEnd; at += 37) {
      const story = `byte ${at}, cut from ${from}`;
      const disk = new ModelDisk();
      const { log, fatal } = await eight(disk);
      disk.damage(segment!, (bytes) => bytes.map((byte, i) => (i === at ? byte ^ 4 : byte)));
      // In half of the cases the damage was noticed before the truncation.
      if (at % 2 === 0) for (const { header } of whole) await log.read(header.index, 1).catch(() => undefined);
      log.truncateSuffix(from);
      const added = nextEntries(log, [{ term: 2, payloadBytes: 300 }, {}]);
      log.append(added);
      await log.flush();
      expect(fatal, story).toEqual([]);
      const now = [...whole.slice(0, from - 1), ...added];
      expect(describeEntries(await log.read(from, 1000)), story).toEqual(describeEntries(added));
      const next = await openLog(disk.afterCrash(at), { segmentBytes: SEGMENT_BYTES });
      for (const opened of [log, next.log]) {
        expect(await healed(opened, now), story).toEqual(describeEntries(now));
        expect(opened.damage, story).toEqual([]);
      }
    }
  },
);
