/** What a replica answers at the seams of its archive, in a gap, and when an object is damaged or missing. */
import { expect, test } from 'vitest';
import { StorageError } from '../../storage/index.ts';
import { ListedHistory, MiB } from './support/listed-history.ts';

/** Three objects of two blocks, with four entries in each block. */
const SHAPE = { objects: 3, entriesPerObject: 8, valueBytes: 32 * 1024 };
const CATCHING_UP = { kind: 'busy', archiveProblem: 'this replica is catching up' };

test('a search by append time is exact on both sides of each seam, and returns no trimmed offset', async () => {
  const history = await ListedHistory.of(SHAPE);
  const { reads, state } = history.replica();
  for (const logStart of [0, 5, 8, 23]) {
    Object.assign(state, { logStart, archive: state.archive.trimmed(logStart) });
    for (let timeMs = 0; timeMs <= 245; timeMs += 5) {
      const offset = Math.min(Math.max(logStart, Math.ceil(timeMs / 10)), history.tail);
      expect(await reads.offsetOfTime(timeMs)).toEqual({ kind: 'offset', offset });
    }
  }
});

test('the terms of archived records are exact', async () => {
  const { reads } = (await ListedHistory.of(SHAPE)).replica();
  expect([await reads.termOf(7), await reads.termOf(8)]).toMatchObject([{ term: 1 }, { term: 2 }]);
  expect([await reads.endOfTerm(1, 24), await reads.endOfTerm(2, 24)]).toMatchObject([{ offset: 8 }, { offset: 16 }]);
});

test('a cursor of the last archived term is checked without the store', async () => {
  const history = await ListedHistory.of(SHAPE);
  expect(await history.replica().reads.endOfTerm(3, 24)).toEqual({ kind: 'offset', offset: 24 });
  expect(history.gets).toBe(0);
});

test.each([0, 1])('a replica that lists only %i objects skips none of the others', async (listed) => {
  const { reads } = (await ListedHistory.of(SHAPE)).replica({ listed });
  for (const outcome of [reads.read(8, MiB), reads.offsetOfTime(100), reads.termOf(8), reads.endOfTerm(1, 24)]) {
    expect(await outcome).toMatchObject(CATCHING_UP);
  }
  expect(await reads.offsetOfTime(30)).toMatchObject(listed === 0 ? CATCHING_UP : { offset: 3 });
});

test('in a topic without an archive, the offsets that wait for their trim count as removed', async () => {
  const history = await ListedHistory.of(SHAPE);
  const { reads } = history.replica({ listed: 0, isArchived: false });
  expect([await reads.read(8, MiB), await reads.termOf(8)]).toEqual([{ kind: 'trimmed' }, { kind: 'trimmed' }]);
  expect(await reads.offsetOfTime(100)).toEqual({ kind: 'offset', offset: 24 });
  expect(history.gets).toBe(0);
});

test('a node without a store says so', async () => {
  const { reads } = (await ListedHistory.of(SHAPE)).replica({ hasStore: false });
  for (const outcome of [reads.read(8, MiB), reads.offsetOfTime(100), reads.termOf(8)]) {
    expect(await outcome).toMatchObject({ kind: 'busy', archiveProblem: 'this node has no archive.url' });
  }
});

test('an altered block is damage, a missing object is not, and the other blocks stay readable', async () => {
  const history = await ListedHistory.of(SHAPE);
  const [first, second] = [...history.store.objects.keys()] as [string, string];
  history.store.objects.get(first)![10]! ^= 1;
  history.store.objects.delete(second);
  const { reads } = history.replica();
  expect(await reads.read(0, MiB)).toMatchObject({ kind: 'damaged', file: first, position: 0 });
  expect(await reads.read(4, MiB)).toMatchObject({ nextOffset: 8 });
  expect(await reads.read(8, MiB)).toMatchObject({
    kind: 'busy',
    archiveProblem: expect.stringMatching(/^an object is missing.*trim the partition to offset \d+,/),
  });
  expect(await reads.read(16, MiB)).toMatchObject({ nextOffset: 24 });
});

test('a trim ends the wait for an object, and only then is an offset reported as trimmed', async () => {
  const history = await ListedHistory.of(SHAPE);
  const { reads, state } = history.replica();
  history.isAway = true;
  const outcomes = Promise.all([reads.read(0, MiB), reads.offsetOfTime(10)]);
  setTimeout(() => {
    Object.assign(state, { logStart: 8, archive: state.archive.trimmed(8) });
    history.isAway = false;
  }, 500);
  expect(await outcomes).toEqual([{ kind: 'trimmed' }, { kind: 'offset', offset: 8 }]);
});

test.each(['TRIMMED', 'CORRUPT'] as const)('the archive serves a read that finds its segment %s', async (code) => {
  const { reads, log } = (await ListedHistory.of(SHAPE)).replica();
  const readFrom = async (): Promise<never> => {
    if (code === 'TRIMMED') Object.assign(log, { firstOffset: 24 });
    throw new StorageError(code, 'gone', { index: 1 });
  };
  Object.assign(log, { firstOffset: 0, readFrom });
  expect(await reads.read(0, MiB)).toMatchObject({ kind: 'batches', nextOffset: 8 });
});
