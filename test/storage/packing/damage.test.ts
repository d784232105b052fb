/** Damaged and hostile packed files. */
// @module-tag slow
import { brotliCompressSync, constants } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { isUnreadable } from '../../../storage/disk/errors.ts';
import {
  crc32c,
  DryRunDisk,
  type Finding,
  isBad,
  isStorageError,
  type Log,
  type LogEntry,
  type LogEvent,
  repairDirectory,
  verifyFiles,
} from '../../../storage/index.ts';
import { frameSeed } from '../../../storage/log/frame.ts';
import { withSegment } from '../../../storage/log/open-segment.ts';
import type { PackedFile } from '../../../storage/log/packed-file.ts';
import {
  decodeBlock,
  decodePackedHeader,
  decodeTable,
  encodePackedHeader,
  encodeTable,
  type PackedHeader,
} from '../../../storage/log/packed-format.ts';
import { IS_LONG, STRIDE } from '../../support/amount.ts';
import type { Call, ModelDisk } from '../../support/model-disk.ts';
import { DATA_PATH } from '../../support/storage-fixture.ts';
import {
  expectEntries,
  FIRST,
  flipBit,
  isPacked,
  isSameBytes,
  open,
  prepare,
  readSegment,
  SECOND,
  temporaryFiles,
  UNTHROTTLED,
} from './fixture.ts';

const { disk: packed, entries, plain } = await prepare('packed');
const original = packed.peek(FIRST);
const header = decodePackedHeader(original, FIRST)!;
/** Three blocks of entries, the footer's block, and the table. */
const positions = decodeTable(original.subarray(header.tablePosition), header, FIRST)!;
const seed = frameSeed(header.diskUuid, header.segmentId);

/** A copy of the packed log, on which a write into a packed file fails the test. */
function guardedCopy(): ModelDisk {
  const writes: readonly Call['kind'][] = ['write', 'writeDurable', 'setBytes'];
  const onCall = ({ kind, path }: Call): undefined => {
    if (path === FIRST && writes.includes(kind)) expect.fail(`${kind} into a packed file`);
  };
  return packed.copy().afterKill({ onCall });
}

async function findings(disk: ModelDisk): Promise<Finding[]> {
  const found: Finding[] = [];
  for await (const report of verifyFiles(disk, DATA_PATH))
    found.push(...report.findings.filter(({ state }) => isBad(state)));
  return found;
}

/** Expects that each entry is returned as it was, or refused as damaged. Returns the indexes of the refused ones. */
async function refusedIndexes(log: Log, story = ''): Promise<number[]> {
  const refused: number[] = [];
  for (const {
    header: { index },
    headerBytes,
    payload,
  } of entries) {
    const read = await log.read(index, 1).catch((error: unknown) => {
      if (!isStorageError(error, 'CORRUPT')) throw error;
      refused.push(index);
    });
    const isSame = !read || (isSameBytes(read[0]!.headerBytes, headerBytes) && isSameBytes(read[0]!.payload, payload));
    if (!isSame) expect.fail(`${story}: entry ${index} has other bytes`);
  }
  return refused;
}

/** Repairs as a node does: in place if possible, else by a rewrite. */
async function repairFromPeer(log: Log): Promise<void> {
  const supply = async (index: number): Promise<LogEntry> => entries[index - 1]!;
  for (const { firstIndex } of log.damage.slice(0, 1)) {
    await expect(log.repair(await supply(firstIndex))).rejects.toMatchObject({ code: 'IO' });
    await log.rewrite(firstIndex, firstIndex, { keep: ({ payload }) => payload, throttle: UNTHROTTLED, supply });
  }
}

describe('a damaged packed file', () => {
  test('every changed byte is noticed, never returned, and repaired', async () => {
    for (let position = 0; position < original.length; position += STRIDE) {
      // The short suite skips most of the padding of the first page, which is all alike.
      if (!IS_LONG && position > 256 && position < 4096 && position % 64 !== 0) continue;
      const story = `byte ${position}`;
      const disk = guardedCopy();
      flipBit(disk, FIRST, position);
      const isInEntries = position >= positions[0]! && position < positions[3]!;
      const states = new Set((await findings(disk)).map(({ state }) => state));
      expect([...states], story).toEqual([isInEntries ? 'damaged' : 'mendable']);
      if (position > 256 && position < 4096 && position % 64 !== 0) continue;
      const { log, fatal } = await open(disk);
      expect((await refusedIndexes(log, story)).length > 0, story).toBe(isInEntries);
      await log.scrub(UNTHROTTLED);
      await repairFromPeer(log);
      await expectEntries(log, entries, story);
      expect([...(await findings(disk)), ...fatal], story).toEqual([]);
    }
  });

  test('every byte of a small one is covered by a check', async () => {
    const disk = packed.copy();
    const small = packed.peek(SECOND);
    const intact = await readSegment(disk, SECOND);
    const { tablePosition } = decodePackedHeader(small, SECOND)!;
    for (let position = 0; position < small.length; position++) {
      flipBit(disk, SECOND, position);
      if (position >= 4096 && position < tablePosition) {
        const error = await readSegment(disk, SECOND).catch((thrown: unknown) => thrown);
        if (!isUnreadable(error)) expect.fail(`byte ${position} of a block is not noticed`);
      } else {
        const found = await withSegment(disk, SECOND, (file) => (file as PackedFile).findDerivedDamage());
        if (found === undefined) expect.fail(`byte ${position} is not noticed`);
        if (!isSameBytes(await readSegment(disk, SECOND), intact)) expect.fail(`byte ${position} changes the content`);
      }
      flipBit(disk, SECOND, position);
    }
  });

  test('is found by the scrub although readers have its blocks in the cache', async () => {
    const disk = guardedCopy();
    const { log } = await open(disk);
    await expectEntries(log, entries);
    flipBit(disk, FIRST, positions[1]! + 30);
    expect(await log.scrub(UNTHROTTLED)).toBe(2);
    expect(log.damage).toMatchObject([{ firstIndex: 4 }, { lastIndex: 9 }]);
    await repairFromPeer(log);
    await expectEntries(log, entries);
    expect(await findings(disk)).toEqual([]);
  });

  test('is repaired without waiting until another segment is packed', async () => {
    const { disk } = await prepare('plain');
    const { log } = await open(disk);
    await log.pack(13, UNTHROTTLED);
    flipBit(disk, SECOND, 4096 + 30);
    expect(await refusedIndexes(log)).toEqual([13, 14]);
    let reads = 0;
    let repairing: Promise<unknown> | undefined;
    const supply = async (index: number): Promise<LogEntry> => entries[index - 1]!;
    const outcome = await log.pack(1, async () => {
      if (++reads === 3)
        repairing = log.rewrite(13, 13, { keep: ({ payload }) => payload, throttle: UNTHROTTLED, supply });
    });
    await repairing;
    expect([outcome, reads, temporaryFiles(disk)]).toEqual([undefined, 3, []]);
    await expectEntries(log, entries);
    expect(await log.pack(1, UNTHROTTLED)).toBeDefined();
  });

  test('one bad bit costs the entries of one block', async () => {
    const disk = guardedCopy();
    flipBit(disk, FIRST, positions[1]! + 30);
    expect(await refusedIndexes((await open(disk)).log)).toEqual([4, 5, 6, 7, 8, 9]);
  });

  const MISHAPS: Readonly<Record<string, (bytes: Uint8Array) => Uint8Array>> = {
    'a first page of zeros': (bytes) => bytes.fill(0, 0, 4096),
    'the first page of another packed segment': (bytes) =>
      Buffer.concat([packed.peek(SECOND).subarray(0, 4096), bytes.subarray(4096)]),
    'the first page of a plain segment': (bytes) =>
      Buffer.concat([packed.peek(FIRST.replace('1.segment', '3.segment')).subarray(0, 4096), bytes.subarray(4096)]),
    'no table and no trailer': (bytes) => bytes.slice(0, header.tablePosition),
    'bytes after the trailer': (bytes) => Buffer.concat([bytes, Buffer.alloc(100)]),
  };

  test.each(Object.keys(MISHAPS))('with %s loses no entry, and is packed again', async (mishap) => {
    const disk = guardedCopy();
    disk.damage(FIRST, MISHAPS[mishap]!);
    const offline = disk.copy();
    const events: LogEvent[] = [];
    const { log } = await open(disk, { observe: (event) => events.push(event) });
    await expectEntries(log, entries);
    await log.scrub(UNTHROTTLED);
    expect(events).toEqual([{ kind: 'repaired', file: FIRST }]);
    expect(isSameBytes(disk.peek(FIRST), original)).toBe(true);

    const dryRun = new DryRunDisk(offline);
    expect(await repairDirectory(dryRun, DATA_PATH)).toEqual([]);
    expect(dryRun.steps).toEqual([{ kind: 'replace', file: FIRST, bytes: original.length }]);
    await repairDirectory(offline, DATA_PATH);
    expect(isSameBytes(offline.peek(FIRST), original)).toBe(true);
  });

  test('is repaired by a dry run although an earlier repair left its copy', async () => {
    const disk = guardedCopy();
    flipBit(disk, FIRST, 40);
    await (await disk.open(`${FIRST}.new`, 'create')).close();
    const dryRun = new DryRunDisk(disk);
    expect(await repairDirectory(dryRun, DATA_PATH)).toEqual([]);
    expect(dryRun.steps).toEqual([{ kind: 'replace', file: FIRST, bytes: original.length }]);
  });

  const LOSSES: Readonly<Record<string, (bytes: Uint8Array) => Uint8Array>> = {
    'cut inside a block': (bytes) => bytes.slice(0, positions[2]! + 20),
    'cut after its header': (bytes) => bytes.slice(0, 300),
  };

  test.each(Object.keys(LOSSES))(
    '%s is reported at the start, left as it is by the tools, and repaired',
    async (loss) => {
      const disk = guardedCopy();
      disk.damage(FIRST, LOSSES[loss]!);
      const damaged = disk.peek(FIRST);
      expect((await repairDirectory(disk, DATA_PATH)).at(-1)).toMatchObject({ file: FIRST, needs: 'peer' });
      expect([isSameBytes(disk.peek(FIRST), damaged), temporaryFiles(disk)]).toEqual([true, []]);
      const { log } = await open(disk);
      expect(log.damage.at(-1)).toMatchObject({ file: FIRST, lastIndex: 12, where: 'sealed' });
      await repairFromPeer(log);
      await expectEntries(log, entries);
    },
  );
});

describe('the header of another packed segment', () => {
  test('on a plain one is damage of its first page only', async () => {
    const { disk } = await prepare('plain');
    disk.damage(FIRST, (bytes) => Buffer.concat([packed.peek(SECOND).subarray(0, 4096), bytes.subarray(4096)]));
    await expectEntries((await open(disk)).log, entries);
    expect(isSameBytes(disk.peek(FIRST), plain)).toBe(true);
  });

  test('with all of that file is damage of all entries', async () => {
    const disk = packed.copy();
    disk.damage(FIRST, () => packed.peek(SECOND));
    expect((await open(disk)).log.damage).toMatchObject([{ file: FIRST, firstIndex: 1, lastIndex: 12 }]);
  });
});

describe('packing', () => {
  test('finds damage in the plain segment, reports it, and does not replace it', async () => {
    const { disk } = await prepare('plain');
    flipBit(disk, FIRST, 20_000);
    const { log } = await open(disk);
    await expect(log.pack(1, UNTHROTTLED)).rejects.toMatchObject({ code: 'CORRUPT', file: FIRST });
    expect(log.damage).toMatchObject([{ firstIndex: 2, lastIndex: 2 }]);
    expect(await log.pack(1, UNTHROTTLED)).toBeUndefined();
    expect([isPacked(disk, FIRST), temporaryFiles(disk)]).toEqual([false, []]);
  });

  test.each([10, 4_200, -600, -10])('does not use a copy whose byte %i was written wrongly', async (position) => {
    const { disk: start } = await prepare('plain');
    let opens = 0;
    const onCall = ({ kind, path }: Call): undefined => {
      if (kind === 'open' && path === `${FIRST}.new` && ++opens === 2) flipBit(disk, path, position);
    };
    const disk = start.afterKill({ onCall });
    const { log } = await open(disk);
    await expect(log.pack(1, UNTHROTTLED)).rejects.toMatchObject({ code: 'CORRUPT' });
    expect([isPacked(disk, FIRST), temporaryFiles(disk)]).toEqual([false, []]);
    await expectEntries(log, entries);
  });
});

describe('a hostile packed file, with correct checksums', () => {
  /** The first block with another body and other fields. */
  function forgeBlock(body: Uint8Array, change: (view: DataView) => void = () => undefined): Uint8Array {
    const block = Buffer.concat([original.subarray(positions[0], positions[0]! + 17), body]);
    const view = new DataView(block.buffer, block.byteOffset, block.length);
    view.setUint32(4, block.length, true);
    change(view);
    view.setUint32(0, crc32c(block.subarray(4), seed), true);
    return block;
  }

  function forgeFile(first: Uint8Array, fields: Partial<PackedHeader> = {}): Uint8Array {
    const blocks = [first, ...[1, 2, 3].map((block) => original.subarray(positions[block], positions[block + 1]))];
    const sizes = blocks.map(({ length }) => length);
    const page = encodePackedHeader({ ...header, tablePosition: sizes.reduce((a, b) => a + b, 4096), ...fields });
    return Buffer.concat([page, ...blocks, encodeTable(sizes), page.subarray(0, 512)]);
  }

  const body = original.subarray(positions[0]! + 17, positions[1]);
  const zeros = (bytes: number): Uint8Array =>
    brotliCompressSync(Buffer.alloc(bytes), { params: { [constants.BROTLI_PARAM_QUALITY]: 2 } });

  test('is built correctly by this test', () => {
    expect(isSameBytes(forgeFile(forgeBlock(body)), original)).toBe(true);
  });

  test('does not expand a block beyond its size', () => {
    const bomb = forgeBlock(zeros(64 * 1024 * 1024));
    const before = process.memoryUsage().arrayBuffers;
    expect(decodeBlock(bomb, 0, header, seed)).toBeUndefined();
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(1024 * 1024);
  });

  const BLOCKS: Readonly<Record<string, () => Uint8Array>> = {
    'too many bytes': () => forgeBlock(zeros(1_000_000)),
    'too few bytes': () => forgeBlock(zeros(100)),
    'other bytes': () => forgeBlock(zeros(65_536)),
    'input that is not Brotli': () => forgeBlock(Buffer.alloc(200, 0xff)),
    'input that ends early': () => forgeBlock(body.subarray(0, 50)),
    'an unknown codec': () => forgeBlock(body, (view) => view.setUint8(16, 9)),
    'a wrong first header': () => forgeBlock(body, (view) => view.setUint32(12, 2 ** 32 - 1, true)),
  };

  test.each(Object.keys(BLOCKS))('a block with %s is damage', async (name) => {
    const disk = guardedCopy();
    disk.damage(FIRST, () => forgeFile(BLOCKS[name]!()));
    expect(await findings(disk)).toMatchObject([{ state: 'damaged', firstIndex: 1, lastIndex: 4 }]);
    expect(await refusedIndexes((await open(disk)).log)).toEqual([1, 2, 3, 4]);
  });

  test.each([
    { plainBytes: 2 ** 50 },
    { dataEnd: 2 ** 50, plainBytes: 2 ** 50 },
    { dataEnd: 0 },
    { plainBytes: 5_000 },
    { tablePosition: 2 ** 50 },
  ])('a header with %o is refused, and nothing changes', async (fields) => {
    const disk = guardedCopy();
    disk.damage(FIRST, () => forgeFile(forgeBlock(body), fields));
    const message = expect.stringContaining('unknown codec or layout');
    await expect(open(disk.copy())).rejects.toMatchObject({ code: 'UNSUPPORTED', file: FIRST, message });
    expect(await findings(disk)).toMatchObject([{ state: 'unsupported' }]);
  });

  test('a header that claims the largest segment is read only as far as the manifest says', async () => {
    const disk = guardedCopy();
    disk.damage(FIRST, () => forgeFile(forgeBlock(body), { dataEnd: 2 ** 34, plainBytes: 2 ** 34 + 2 ** 25 }));
    expect(await refusedIndexes((await open(disk.copy())).log)).toEqual([9, 10, 11, 12]);
  });
});
