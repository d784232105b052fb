/** Packed segments in a log that is in use. */
// @module-tag slow
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import {
  diffLogs,
  inspectDirectory,
  inspectMarks,
  type Log,
  type LogEntry,
  type PayloadLocation,
} from '../../../storage/index.ts';
import { BlockCache } from '../../../storage/log/block-cache.ts';
import { openSegment } from '../../../storage/log/open-segment.ts';
import { type Call, ModelDisk } from '../../support/model-disk.ts';
import { asBatch, bytesOf, DATA_PATH, nextEntries, readAll } from '../../support/storage-fixture.ts';
import {
  appendBatch,
  appendSegment,
  expectEntries,
  FIRST,
  isPacked,
  isSameBytes,
  LOG_PATH,
  open,
  prepare,
  readSegment,
  temporaryFiles,
  UNTHROTTLED,
} from './fixture.ts';

const ERASE = { keep: (): Uint8Array => new Uint8Array(0), throttle: UNTHROTTLED };

async function trimFirstSegment(log: Log): Promise<void> {
  const { lastIndex: index, nextOffset, lastAppendTimeMs: appendTimeMs } = log.segments()[0]!;
  const chain = await log.chainBefore(index + 1);
  await log.saveSnapshot({ index, term: 1, nextOffset, appendTimeMs, chain, state: new Uint8Array(1) });
  expect(await log.trimPrefix(index + 1)).toBe(index + 1);
}

describe('a packed segment', () => {
  test('answers every kind of lookup as before, and counts with its plain size', async () => {
    const { disk, entries, plain } = await prepare('plain');
    const { log, directory } = await open(disk);
    const { bytes } = log;
    const packed = await log.pack(5, UNTHROTTLED);
    expect(packed).toEqual({ plainBytes: plain.length, diskBytes: disk.peek(FIRST).length });
    expect(packed!.diskBytes).toBeLessThan(plain.length / 20);
    const check = async (opened: Log): Promise<void> => {
      await expectEntries(opened, entries);
      expect(opened.segments()[0]).toMatchObject({ bytes: plain.length, packedBytes: packed!.diskBytes });
      expect([opened.bytes, opened.diskBytes]).toEqual([bytes, bytes - plain.length + packed!.diskBytes]);
      for (const { header, payload } of entries) {
        const locations = new Map<LogEntry, PayloadLocation>();
        const [read] = await opened.readFrom(header.baseOffset + 1, 1, locations);
        expect(read!.header).toEqual(header);
        expect(await opened.offsetOfTime(header.appendTimeMs)).toBe(header.baseOffset);
        expect(await opened.chainBefore(header.index + 1)).toEqual(header.chain);
        const part = new Uint8Array(payload.length - 10);
        await opened.readUnchecked(locations.get(read!)!, 10, part);
        expect(isSameBytes(part, payload.subarray(10))).toBe(true);
      }
      expect(await opened.scrub(UNTHROTTLED)).toBe(0);
    };
    await check(log);
    await directory.close();
    await check((await open(disk)).log);
  });

  test.each([1, 32_500, 65_344, 65_340, 65_300, 98_111, 98_112, 131_000])(
    'keeps its bytes with a first payload of %i bytes, compressible or not',
    async (size) => {
      for (const first of [size, bytesOf('noise', size)]) {
        const disk = new ModelDisk();
        const { log, directory } = await open(disk);
        await appendSegment(log, size > 90_000 ? [first] : [first, 70, 40_000]);
        const plain = disk.peek(FIRST);
        expect((await log.pack(1, UNTHROTTLED))!.diskBytes).toBeLessThan(plain.length + 700);
        expect(isSameBytes(await readSegment(disk, FIRST), plain)).toBe(true);
        await directory.close();
      }
    },
  );

  test('is not made of the active segment, or of one that may still be truncated', async () => {
    const disk = new ModelDisk();
    const { log } = await open(disk);
    for (const size of [100, 100, 100]) await appendBatch(log, size);
    log.setCommitHint(1);
    expect(await log.pack(1, UNTHROTTLED)).toBeUndefined();
    await log.roll();
    expect(await log.pack(1, UNTHROTTLED)).toBeUndefined();
    // A segment that was truncated inside has no footer.
    log.truncateSuffix(3);
    await appendBatch(log, 200);
    log.setCommitHint(3);
    const entries = await readAll(log);
    expect(await log.pack(1, UNTHROTTLED)).toBeDefined();
    await expectEntries((await open(disk.afterCrash(1))).log, entries);
  });

  test('is read while it replaces the plain one', async () => {
    const { disk, entries } = await prepare('plain');
    const { log } = await open(disk);
    let isDone = false;
    const packing = log.pack(1, UNTHROTTLED).finally(() => {
      isDone = true;
    });
    const read = async (): Promise<void> => {
      for (let at = 0; !isDone; at = (at + 5) % 12)
        expect((await log.read(at + 1, 1))[0]!.header).toEqual(entries[at]!.header);
    };
    await Promise.all([packing, read(), read(), log.scrub(UNTHROTTLED)]);
    await expectEntries(log, entries);
  });

  test.each(['trimmed', 'closed'])('leaves no file when the log is %s meanwhile', async (how) => {
    const { disk } = await prepare('plain');
    const { log } = await open(disk);
    let change: Promise<void> | undefined;
    const interfere = async (): Promise<void> => {
      if (temporaryFiles(disk).length === 0 || change !== undefined) return;
      change = how === 'closed' ? log.close() : trimFirstSegment(log);
      if (how === 'trimmed') await change;
    };
    const outcome = await log.pack(1, interfere).catch(({ code }) => code);
    await change;
    expect(outcome).toBe(how === 'closed' ? 'CLOSED' : undefined);
    expect(temporaryFiles(disk)).toEqual([]);
    expect(disk.files().includes(FIRST)).toBe(how === 'closed');
  });

  test('is packed and unpacked four blocks at a time at most', async () => {
    const reads: string[] = [];
    const disk = new ModelDisk({ onCall: ({ kind, path }) => void (kind === 'read' && reads.push(path)) });
    const { log } = await open(disk);
    await appendSegment(log, [20 * 65_536]);
    const steps: number[] = [];
    await log.pack(1, async (bytes) => void steps.push(bytes));
    // Reading back takes the one large entry at once, which the count of reads below covers.
    expect(steps.slice(0, 20).every((bytes) => bytes <= 2 * 65_536)).toBe(true);
    reads.length = 0;
    await readSegment(disk, FIRST);
    // Header, table, and 21 blocks in six reads, between which the event loop runs.
    expect(reads.length).toBe(8);
  });

  test('is inspected and compared like a plain one', async () => {
    const sides = [];
    for (const form of ['plain', 'packed'] as const) {
      const { disk } = await prepare(form);
      const [log] = (await inspectDirectory(disk, DATA_PATH)).logs;
      expect(log!.problems).toEqual([]);
      sides.push({ disk, log: log!, marks: await inspectMarks(disk, log!.segments[0]!) });
    }
    const [plain, packed] = [sides[0]!, sides[1]!];
    const packedBytes = packed.disk.peek(FIRST).length;
    expect(packed.log.segments[0]).toEqual({ ...plain.log.segments[0], packedBytes });
    expect(packed.marks).toEqual(plain.marks);
    expect(await diffLogs(plain, packed)).toMatchObject({ equal: 15, differences: [] });
  });
});

describe('erasing records of a packed segment', () => {
  const secret = bytesOf('secret', 3_000);
  /** Whether a file has a part of the secret, which no codec can compress. */
  const isOnDisk = (disk: ModelDisk): boolean =>
    disk.files().some((path) => Buffer.from(disk.peek(path)).includes(Buffer.from(secret.subarray(1_000, 1_032))));

  test('cancels a packing, leaves no copy, and the result is packed again', async () => {
    const disk = new ModelDisk();
    const { log } = await open(disk);
    await appendSegment(log, [secret]);
    const packing = log.pack(1, UNTHROTTLED);
    const erasing = log.rewrite(1, 1, ERASE);
    expect([await packing, await erasing]).toEqual([undefined, expect.anything()]);
    await log.deleteUnlistedFiles();
    for (const { disk: survivor } of disk.crashStates(20, 1)) expect(isOnDisk(survivor)).toBe(false);
    expect(log.segments()[0]!.packedBytes).toBeUndefined();
    expect(await log.pack(1, UNTHROTTLED)).toBeDefined();
    expect((await log.read(1, 1))[0]!.payload.length).toBe(0);
  });

  test('removes the packed file', async () => {
    const disk = new ModelDisk();
    const { log } = await open(disk);
    await appendSegment(log, [secret]);
    expect(await log.pack(1, UNTHROTTLED)).toBeDefined();
    expect(await log.rewrite(1, 1, ERASE)).toBeDefined();
    for (const { disk: survivor } of disk.crashStates(20, 1)) expect(isOnDisk(survivor)).toBe(false);
    expect(log.segments()[0]!.packedBytes).toBeUndefined();
  });

  test('removes a copy that an earlier attempt could not remove', async () => {
    let isFailing = true;
    const onCall = ({ kind, path }: Call): 'ENOSPC' | undefined =>
      isFailing && path.endsWith('.segment.new') && (kind === 'rename' || kind === 'remove') ? 'ENOSPC' : undefined;
    const disk = new ModelDisk({ onCall });
    const { log } = await open(disk);
    await appendSegment(log, [secret]);
    await expect(log.pack(1, UNTHROTTLED)).rejects.toMatchObject({ code: 'FULL' });
    expect(temporaryFiles(disk).length).toBe(1);
    isFailing = false;
    await log.rewrite(1, 1, ERASE);
    expect(isOnDisk(disk)).toBe(false);
  });

  test('drops its blocks from the cache, which never exceeds its size', async () => {
    const { disk, plain } = await prepare('packed');
    const cache = new BlockCache(140_000);
    const file = await openSegment(disk, FIRST, cache);
    await file.read(0, new Uint8Array(plain.length));
    expect(cache.bytes).toBeGreaterThan(65_536);
    expect(cache.bytes).toBeLessThanOrEqual(140_000);
    const reads = disk.count('read');
    await file.read(plain.length - 5_000, new Uint8Array(5_000));
    expect(disk.count('read')).toBe(reads);
    await file.close();
    expect(cache.bytes).toBe(0);
  });
});

describe('the golden file', () => {
  /** Batches with and without a producer, a control entry, compacted entries, and a payload across two blocks. */
  async function write(disk: ModelDisk): Promise<{ path: string; entries: LogEntry[] }> {
    const { log, directory } = await open(disk);
    log.append(nextEntries(log, [{ payloadBytes: 20 }, { payloadBytes: 70, records: 1 }]));
    await appendSegment(log, [100, 120, 100, 70_000, 100, 40_000, 90]);
    const kept = asBatch(Buffer.alloc(70, 'kept'));
    const keep = ({ header, payload }: LogEntry): Uint8Array => [kept, new Uint8Array(0)][header.index - 3] ?? payload;
    await log.rewrite(1, 1, { keep, throttle: UNTHROTTLED });
    const entries = await readAll(log);
    await log.pack(1, UNTHROTTLED);
    await directory.close();
    return { path: `${LOG_PATH}/0000000000000003.segment`, entries };
  }

  // Brotli's output may differ between versions of Node.js, so the file is only read.
  test('packed-segment.v2.hex is read as the segment that it was made of', async () => {
    const disk = new ModelDisk();
    const { path, entries } = await write(disk);
    const golden = new URL('../../golden/storage/packed-segment.v2.hex', import.meta.url);
    if (!existsSync(golden) && process.env.LOGDRIVE_UPDATE_GOLDEN !== undefined) {
      // Without the zeros between the header and the first block.
      const bytes = Buffer.concat([disk.peek(path).subarray(0, 256), disk.peek(path).subarray(4096)]);
      writeFileSync(golden, bytes.toString('hex').replace(/.{1,64}/g, '$&\n'));
    }
    const plain = await readSegment(disk, path);
    const stored = Buffer.from(readFileSync(golden, 'utf8').replaceAll('\n', ''), 'hex');
    disk.damage(path, () => Buffer.concat([stored.subarray(0, 256), Buffer.alloc(3_840), stored.subarray(256)]));
    expect(isPacked(disk, path)).toBe(true);
    expect(isSameBytes(await readSegment(disk, path), plain)).toBe(true);
    expect((await inspectDirectory(disk, DATA_PATH)).logs[0]!.problems).toEqual([]);
    await expectEntries((await open(disk)).log, entries);
  });
});
