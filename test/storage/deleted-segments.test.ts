/** A write that opens a segment by its path survives the deletion of that file. Its entries then count as damage. */
import { expect, test } from 'vitest';
import type { LogEntry, LogEvent } from '../../storage/index.ts';
import { LOCAL_REPAIR } from '../../storage/log/rewrite.ts';
import { SEGMENT_HEADER_BYTES } from '../../storage/log/segment-header.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { type Opened, readAll } from '../support/storage-fixture.ts';
import { appendBatch, expectEntries, FIRST, flipBit, open, prepare, UNTHROTTLED } from './packing/fixture.ts';

/** Expects that the log takes appends, that the scrub finds the loss, and that a peer's entries repair it. */
async function expectRecovery({ log, fatal }: Opened, entries: readonly LogEntry[]): Promise<void> {
  expect(fatal).toEqual([]);
  await appendBatch(log, 100);
  await log.scrub(UNTHROTTLED);
  expect(log.damage).toMatchObject([{ file: FIRST, firstIndex: 1 }]);
  await log.rewrite(1, 1, { ...LOCAL_REPAIR, supply: async (index) => entries[index - 1] });
  await expectEntries(log, entries);
}

test.each([
  ['header', 20],
  ['footer', -10],
] as const)('the scrub finds a damaged %s in a segment that is deleted meanwhile', async (_part, position) => {
  const { disk, entries } = await prepare('plain');
  const events: LogEvent[] = [];
  const opened = await open(disk, { observe: (event) => events.push(event) });
  flipBit(disk, FIRST, position);
  await opened.log.scrub(async () => disk.lose(FIRST));
  expect(events.filter(({ kind }) => kind === 'repaired')).toEqual([]);
  await expectRecovery(opened, entries);
});

test('a read rebuilds the index of a segment that is deleted meanwhile', async () => {
  const { disk, entries } = await prepare('plain');
  const opened = await open(disk);
  flipBit(disk, FIRST, -10);
  await opened.log.readUnchecked({ path: FIRST, position: 0 }, 0, new Uint8Array(1));
  disk.lose(FIRST);
  await opened.log.read(1, 1);
  await opened.log.flush();
  await expectRecovery(opened, entries);
});

test('the repair of an entry in a deleted segment is refused, so that a rewrite stores it', async () => {
  const { disk, entries } = await prepare('plain');
  const { log, fatal } = await open(disk);
  flipBit(disk, FIRST, SEGMENT_HEADER_BYTES + 10_000);
  await expect(readAll(log)).rejects.toMatchObject({ code: 'CORRUPT' });
  disk.lose(FIRST);
  await expect(log.repair(entries[1]!)).rejects.toMatchObject({ code: 'IO' });
  await log.rewrite(2, 2, { ...LOCAL_REPAIR, supply: async (index) => entries[index - 1] });
  await expectEntries(log, entries);
  expect(fatal).toEqual([]);
});

test.each(['open', 'closed'] as const)('a cut reaches into a segment that was deleted while %s', async (handle) => {
  const disk = new ModelDisk();
  const opened = await open(disk);
  const { log } = opened;
  await log.saveHardState({ term: 1, votedFor: undefined });
  const kept = [await appendBatch(log, 100), await appendBatch(log, 200)];
  await appendBatch(log, 300);
  await log.roll();
  if (handle === 'open') await readAll(log);
  disk.lose(FIRST);
  log.truncateSuffix(3);
  await log.flush();
  const restarted = await open(disk.flushedCopy());
  for (const each of [opened, restarted]) {
    expect(each.log.lastIndex).toBe(2);
    await expectRecovery(each, kept);
  }
});
