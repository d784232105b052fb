/**
 * Reads of files that are truncated or removed meanwhile see the old content, a part of it, or nothing. That is neither
 * damage of the remaining log nor a failure of the disk.
 */
import { expect, test } from 'vitest';
import { ModelDisk } from '../support/model-disk.ts';
import { nextEntries, type Opened, openLog, readAll } from '../support/storage-fixture.ts';
import { holdCalls } from './support/hold-calls.ts';

/** Thirty entries, one per millisecond, from 101 on. */
async function thirty(disk: ModelDisk): Promise<Opened> {
  const opened = await openLog(disk);
  const specs = Array.from({ length: 30 }, (_, i) => ({ payloadBytes: 500, appendTimeMs: 101 + i }));
  opened.log.append(nextEntries(opened.log, specs));
  await opened.log.flush();
  return opened;
}

test('a lookup by time during a truncation succeeds, and does not report shortened files as damage', {
  tags: 'slow',
}, async () => {
  for (let delay = 0; delay < 80; delay++) {
    const { log } = await thirty(new ModelDisk());
    log.truncateSuffix(12);
    log.append(nextEntries(log, [{ term: 2, records: 1, appendTimeMs: 300 }, {}]));
    for (let i = 0; i < delay; i++) await Promise.resolve();
    const offsets = await Promise.all([113, 120, 301].map((time) => log.offsetOfTime(time)));
    await log.flush();
    expect([offsets, log.damage], `after ${delay} turns`).toEqual([[0, 0, 1], []]);
    expect((await readAll(log)).length).toBe(13);
  }
});

test('a truncation that waits for disk space clears damage found in the removed suffix', async () => {
  let isFull = false;
  const disk: ModelDisk = new ModelDisk({ onCall: ({ kind }) => (isFull && kind === 'write' ? 'ENOSPC' : undefined) });
  const { log, timers } = await thirty(disk);
  const [segment] = disk.files().filter((path) => path.endsWith('.segment'));
  disk.damage(segment!, (bytes) => {
    const changed = bytes.slice();
    changed[4096 + 96 + 15 * (96 + 500) + 20]! ^= 1;
    return changed;
  });
  isFull = true;
  log.truncateSuffix(12);
  log.append(nextEntries(log, Array(7).fill({ term: 2 })));
  const flushing = log.flush();
  await disk.until(() => timers.pending > 0);
  await expect(log.offsetOfTime(116)).rejects.toMatchObject({ code: 'CORRUPT', index: 16 });
  expect(log.damage.length).toBe(1);
  isFull = false;
  timers.fire();
  await flushing;
  expect(log.damage).toEqual([]);
  expect((await readAll(log)).length).toBe(18);
});

test('a truncation clears damage that is found in its segment meanwhile', { tags: 'slow' }, async () => {
  for (let delay = 0; delay < 60; delay++) {
    const disk = new ModelDisk();
    const { log } = await thirty(disk);
    await log.roll();
    const [segment] = disk.files().filter((path) => path.endsWith('.segment'));
    disk.damage(segment!, (bytes) => bytes.map((byte, at) => (at === 4096 + 96 + 150 ? byte ^ 1 : byte)));
    const scrubbing = log.scrub(async () => undefined);
    for (let i = 0; i < delay; i++) await Promise.resolve();
    log.truncateSuffix(1);
    await scrubbing;
    await log.flush();
    expect(log.damage, `after ${delay} turns`).toEqual([]);
  }
});

test('a snapshot that is requested while a trim removes it is undefined', async () => {
  const disk = new ModelDisk();
  const { log } = await openLog(disk);
  for (let n = 0; n < 2; n++) {
    log.append(nextEntries(log, [{}]));
    const last = await log.roll();
    const point = { ...last, nextOffset: 0, appendTimeMs: log.lastAppendTimeMs, chain: log.lastChain };
    await log.saveSnapshot({ ...point, state: new Uint8Array(10) });
  }
  const opening = holdCalls(disk, 'open', `/snapshot-${'1'.padStart(16, '0')}`);
  const asked = log.snapshotUpTo(1);
  await disk.until(() => opening.waiting > 0);
  expect(await log.trimPrefix(3)).toBe(3);
  await log.deleteUnlistedFiles();
  opening.release();
  expect(await asked).toBeUndefined();
});
