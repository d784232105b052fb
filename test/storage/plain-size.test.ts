/** Each segment knows its plain size, whatever happens to a log with compressed batches. */
import { expect, test } from 'vitest';
import { COMPACTED_PREFIX_BYTES, compactEntry, type Log, type LogEntry } from '../../storage/index.ts';
import { decodeManifest, storeManifest } from '../../storage/log/manifest.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { bytesOf, nextEntries, type Opened } from '../support/storage-fixture.ts';
import { FIRST, flipBit, LOG_PATH, open, UNTHROTTLED } from './packing/fixture.ts';

const PLAIN_BYTES = 10_000;
const SAVED_BYTES = 9_000;

function smallBatch(seed: number, codec: number): Uint8Array {
  const batch = bytesOf(seed, PLAIN_BYTES - SAVED_BYTES - COMPACTED_PREFIX_BYTES);
  [batch[16], batch[22]] = [2, codec];
  return batch;
}

async function append(log: Log, count: number, form: 'compressed' | 'plain' = 'compressed'): Promise<LogEntry[]> {
  const plain = nextEntries(log, new Array(count).fill({ payloadBytes: PLAIN_BYTES, records: 1 }));
  const entries = form === 'plain' ? plain : plain.map((one) => compactEntry(one, smallBatch(one.header.index, 1)));
  log.append(entries);
  await log.flush();
  return entries;
}

/** The number of compressed batches that the size of the log accounts for. */
function counted(log: Log): number {
  expect(log.segments().reduce((sum, { bytes }) => sum + bytes, 0)).toBe(log.bytes);
  return (log.bytes - log.unpackedBytes) / SAVED_BYTES;
}

/** Expects a count before and after a restart. */
async function expectLasting(disk: ModelDisk, { log, directory }: Opened, count: number): Promise<Opened> {
  expect(counted(log)).toBe(count);
  await directory.close();
  const again = await open(disk);
  expect(counted(again.log)).toBe(count);
  return again;
}

function damage(disk: ModelDisk, { payload }: LogEntry): void {
  flipBit(disk, FIRST, Buffer.from(disk.peek(FIRST)).indexOf(payload) + 100);
}

test('segments end at the same entries, and have the same sizes, as without compression', async () => {
  const segmentsOf = async (form: 'compressed' | 'plain'): Promise<ReturnType<Log['segments']>> => {
    const { log } = await open(new ModelDisk(), { segmentBytes: 50_000 });
    for (const count of [1, 2, 9, 1]) await append(log, count, form);
    return log.segments();
  };
  const segments = await segmentsOf('compressed');
  expect(segments).toHaveLength(4);
  expect(segments.map(({ savedBytes }) => savedBytes)).toEqual([36_000, 36_000, 36_000, 9_000]);
  expect(segments.map((segment) => ({ ...segment, savedBytes: 0 }))).toEqual(await segmentsOf('plain'));
});

test('the size survives sealing, cuts, packing, rewriting and restarts', async () => {
  const disk = new ModelDisk();
  let opened = await open(disk);
  await append(opened.log, 6);
  await opened.log.roll();
  await append(opened.log, 3);
  opened = await expectLasting(disk, opened, 9);
  for (const kept of [7, 4]) {
    opened.log.truncateSuffix(kept + 1);
    await opened.log.flush();
    opened = await expectLasting(disk, opened, kept);
  }
  opened.log.setCommitHint(4);
  expect(await opened.log.pack(1, UNTHROTTLED)).toBeDefined();
  opened = await expectLasting(disk, opened, 4);
  // One batch loses all of its records, and one loses some. Both count with what is left.
  const left = [new Uint8Array(0), smallBatch(0, 0)];
  await opened.log.rewrite(1, 4, { keep: (one) => left[one.header.index - 1] ?? one.payload, throttle: UNTHROTTLED });
  await expectLasting(disk, opened, 2);
});

test.each([
  ['is repaired', undefined, 5],
  ['is cut away', 2, 2],
  ['is sealed by a cut, and repaired', 4, 4],
])('a batch that was damaged at the start %s', async (_what, kept, count) => {
  const disk = new ModelDisk();
  const first = await open(disk);
  const entries = await append(first.log, 5);
  await first.directory.close();
  damage(disk, entries[2]!);
  const opened = await open(disk);
  expect(counted(opened.log)).toBe(4);
  if (kept !== undefined) opened.log.truncateSuffix(kept + 1);
  await opened.log.flush();
  if (count > 2) await opened.log.repair(entries[2]!);
  await expectLasting(disk, opened, count);
});

test.each(['active', 'sealed'])('a batch that is repaired in the %s segment counts once', async (where) => {
  const disk = new ModelDisk();
  const opened = await open(disk);
  const entries = await append(opened.log, 3);
  if (where === 'sealed') await opened.log.roll();
  damage(disk, entries[1]!);
  await expect(opened.log.read(2, 1)).rejects.toMatchObject({ code: 'CORRUPT' });
  await opened.log.repair(entries[1]!);
  await expectLasting(disk, opened, 3);
});

test('the scrub, and not the start, rebuilds the sizes after an older release has written the manifest', async () => {
  const disk = new ModelDisk();
  const first = await open(disk);
  await append(first.log, 3);
  first.log.setCommitHint(3);
  await first.log.roll();
  await first.directory.close();
  const { manifest } = decodeManifest(disk.peek(`${LOG_PATH}/manifest`), 'manifest')!;
  await storeManifest(disk, LOG_PATH, { ...manifest, sealed: manifest.sealed.map(({ savedBytes, ...rest }) => rest) });
  const opened = await open(disk);
  expect(counted(opened.log)).toBe(0);
  await opened.log.scrub(UNTHROTTLED);
  await expectLasting(disk, opened, 3);
});
