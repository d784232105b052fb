/** Packed files whose form or block positions cannot be read, and damage that covers no entry. */
import { describe, expect, test } from 'vitest';
import { isStorageError, type LogEvent } from '../../../storage/index.ts';
import { decodePackedHeader, decodeTable } from '../../../storage/log/packed-format.ts';
import { ModelDisk } from '../../support/model-disk.ts';
import { readAll } from '../../support/storage-fixture.ts';
import { appendSegment, expectEntries, FIRST, flipBit, isSameBytes, open, prepare, UNTHROTTLED } from './fixture.ts';

const { disk: packed, entries } = await prepare('packed');

/** A copy of the packed log. `fail(skip, count)` lets `count` reads of its first segment fail, after `skip` others. */
function flakyCopy(): { disk: ModelDisk; fail(skip: number, count: number): void } {
  let [skipped, failing] = [0, 0];
  const disk = packed.copy().afterKill({
    onCall: ({ kind, path }) =>
      kind === 'read' && path === FIRST && skipped-- <= 0 && failing-- > 0 ? 'EIO' : undefined,
  });
  const fail = (skip: number, count: number): void => {
    [skipped, failing] = [skip, count];
  };
  return { disk, fail };
}

describe('transient read errors', () => {
  test.each([
    { what: 'header and trailer', skip: 0 },
    { what: 'block table and first block', skip: 1 },
  ])('of $what do not make later reads fail', async ({ skip }) => {
    const { disk, fail } = flakyCopy();
    const { log } = await open(disk);
    fail(skip, 2);
    await log.read(1, 1).catch((error: unknown) => {
      if (!isStorageError(error, 'CORRUPT')) throw error;
    });
    await expectEntries(log, entries);
  });

  test('during a start do not make it write into the packed file', async () => {
    const { disk, fail } = flakyCopy();
    fail(0, Number.POSITIVE_INFINITY);
    const { log, directory } = await open(disk);
    expect(log.damage).toMatchObject([{ firstIndex: 1, lastIndex: 12 }]);
    fail(0, 0);
    expect(isSameBytes(disk.peek(FIRST), packed.peek(FIRST))).toBe(true);
    await expect(log.repair(entries[0]!)).rejects.toMatchObject({ code: 'IO' });
    await directory.close();
    await expectEntries((await open(disk)).log, entries);
  });
});

test.each(['last', 'inner'])(
  'the scrub repairs a damaged %s block of empty frames',
  { tags: 'slow' },
  async (place) => {
    const disk = new ModelDisk();
    const events: LogEvent[] = [];
    const { log } = await open(disk, { observe: (event) => events.push(event) });
    await appendSegment(log, [...new Array<number>(1_100).fill(70), ...(place === 'inner' ? [100_000] : [])]);
    const all = await readAll(log);
    // A repair in place puts all entries of the region into one frame, and leaves the other frames empty.
    disk.damage(FIRST, (bytes) => bytes.fill(0, 4096, place === 'inner' ? 292_000 : undefined));
    await log.scrub(UNTHROTTLED);
    while (log.damage.length > 0) await log.repair(all[log.damage[0]!.firstIndex - 1]!);
    await log.pack(1, UNTHROTTLED);
    const header = decodePackedHeader(disk.peek(FIRST), FIRST)!;
    const positions = decodeTable(disk.peek(FIRST).subarray(header.tablePosition), header, FIRST)!;
    flipBit(disk, FIRST, positions[3]! + 20);
    expect(await log.scrub(UNTHROTTLED)).toBe(1);
    await expectEntries(log, all);
    expect(events.at(-1)).toEqual({ kind: 'repaired', file: FIRST });
    expect(await log.scrub(UNTHROTTLED)).toBe(0);
  },
);
