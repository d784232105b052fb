/** A repair in place of several lost frames moves entries, including those to which the sparse index points. */
// @module-tag slow
import { expect, test } from 'vitest';
import type { Log, LogEntry } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import type { Opened } from '../support/storage-fixture.ts';
import { appendBatch, FIRST, open, UNTHROTTLED } from './packing/fixture.ts';

/** These bytes contain the entry of the second mark, and the headers of several frames. */
const LOST = { start: 68_000, end: 72_000 };

/** Looks the entries up from last to first, so that no read continues where the previous one ended. */
async function expectLookups(log: Log, entries: readonly LogEntry[]): Promise<void> {
  for (const { header } of entries.toReversed()) {
    expect((await log.read(header.index, 1))[0]!.header).toEqual(header);
    expect(await log.indexOfOffset(header.baseOffset)).toBe(header.index);
    expect(await log.offsetOfTime(header.appendTimeMs)).toBe(header.baseOffset);
  }
  expect(log.damage).toEqual([]);
}

async function repaired(form: string): Promise<Opened & { disk: ModelDisk; entries: LogEntry[] }> {
  const disk = new ModelDisk();
  const opened = await open(disk);
  const { log } = opened;
  const entries: LogEntry[] = [];
  while (entries.length < 90) entries.push(await appendBatch(log, 700));
  if (form !== 'active') await log.roll();
  log.setCommitHint(log.lastIndex);
  disk.damage(FIRST, (bytes) => bytes.fill(0, LOST.start, LOST.end));
  await expect(log.read(75, 1)).rejects.toMatchObject({ code: 'CORRUPT' });
  while (log.damage.length > 0) await log.repair(entries[log.damage[0]!.firstIndex - 1]!);
  if (form === 'packed') expect(await log.pack(1, UNTHROTTLED)).toBeDefined();
  return { ...opened, disk, entries };
}

test.each(['active', 'sealed', 'packed'])('every entry of a repaired %s segment is found', async (form) => {
  const { log, directory, disk, entries } = await repaired(form);
  await expectLookups(log, entries);
  await directory.close();
  await expectLookups((await open(disk)).log, entries);
});

test('lookups succeed while the scan of another one corrects their mark', async () => {
  const { log, entries } = await repaired('sealed');
  const { index, baseOffset } = entries[74]!.header;
  const lookups: Promise<unknown>[] = [];
  let isCorrected = false;
  const lookUp = async (): Promise<number> => {
    const found = await log.indexOfOffset(baseOffset);
    isCorrected = true;
    return found;
  };
  for (let ticks = 0; !isCorrected && ticks < 10_000; ticks++) {
    if (ticks % 50 === 0) lookups.push(lookUp().catch(String));
    await undefined;
  }
  expect(new Set(await Promise.all(lookups))).toEqual(new Set([index]));
});
