/** The requests, time and memory that cold reads take. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { Reads } from '../../src/partition/reads.ts';
import { LATENCY_MS, ListedHistory, MiB } from './support/listed-history.ts';

const KiB = 1024;
const SMALL = { objects: 2, entriesPerObject: 256, valueBytes: 16 * KiB };

/** Reads a range, and retries like a client. @returns how often it was told to retry. */
async function readRange(reads: Reads, from: number, to: number, pageBytes = MiB): Promise<number> {
  let retries = 0;
  for (let offset = from; offset < to;) {
    const page = await reads.read(offset, pageBytes);
    if (page.kind === 'busy') retries += 1;
    else if (page.kind !== 'batches' || page.appendTimes[0] !== 10 * offset) expect.fail(`${page.kind} at ${offset}`);
    else offset = page.nextOffset;
  }
  return retries;
}

test('a cold seek takes two requests by offset and three by time, and returns a full page', async () => {
  const history = await ListedHistory.of(SMALL);
  expect(await history.replica().reads.read(300, MiB)).toMatchObject({ nextOffset: 363 });
  expect(history.gets).toBe(2);
  const { reads } = history.replica();
  expect(await reads.offsetOfTime(2_995)).toEqual({ kind: 'offset', offset: 300 });
  expect(await reads.read(300, MiB)).toMatchObject({ nextOffset: 363 });
  expect(history.gets).toBe(2 + 3);
});

test('a sequential reader takes at most 70 requests for 130 MB, and is not slowed below 60 MB/s', async () => {
  const history = await ListedHistory.of({ objects: 1, entriesPerObject: 1_000, valueBytes: 65_000 });
  const startMs = Date.now();
  await readRange(history.replica().reads, 0, history.tail);
  expect(history.gets).toBeLessThanOrEqual(70 / 2);
  expect(Date.now() - startMs).toBeLessThan((65 / 60) * 1_000);
});

test('small pages and concurrent readers share the same decoded blocks', async () => {
  const history = await ListedHistory.of(SMALL);
  const { reads } = history.replica();
  await Promise.all(Array.from({ length: 5 }, () => readRange(reads, 0, history.tail, 20 * KiB)));
  expect(history.gets).toBeLessThanOrEqual(2 * (1 + 2) + 1);
  const [first, again] = [await reads.read(9, 1), await reads.read(9, 1)];
  expect('batches' in first && 'batches' in again && first.batches[0] === again.batches[0]).toBe(true);
});

test.each([
  { readers: 20, cacheBytes: 8 * MiB, entriesEach: 100, pageBytes: MiB },
  { readers: 20, cacheBytes: MiB, entriesEach: 100, pageBytes: MiB },
  { readers: 1_000, cacheBytes: MiB, entriesEach: 2, pageBytes: 64 * KiB },
])('$readers cold readers stay within $cacheBytes bytes, and all finish', async (row) => {
  const { readers, cacheBytes, entriesEach, pageBytes } = row;
  const valueBytes = readers > 100 ? 64 * KiB : 16 * KiB;
  const history = await ListedHistory.of({ objects: 20, entriesPerObject: 100, valueBytes: valueBytes / 4 });
  const { reads, downloads } = history.replica({ cacheBytes });
  let peakBytes = 0;
  history.onGet = () => {
    peakBytes = Math.max(peakBytes, downloads.bytes);
  };
  const endsMs = await Promise.all(
    Array.from({ length: readers }, async (_, at) => {
      // Neighbors in the queue read distant blocks.
      const from = ((at * 37) % readers) * entriesEach;
      const startMs = Date.now();
      await readRange(reads, from, from + entriesEach, pageBytes);
      return Date.now() - startMs;
    }),
  );
  expect(peakBytes).toBeLessThanOrEqual(cacheBytes);
  // Each download has served a page, and no reader has waited for more than all of them.
  const blocks = Math.ceil((history.tail * valueBytes) / 4 / (128 * KiB));
  expect(history.gets).toBeLessThanOrEqual(2 * blocks + 2 * 20);
  expect(Math.max(...endsMs)).toBeLessThanOrEqual(history.gets * LATENCY_MS);
});

test.each([
  { large: 'blocks', cacheBytes: 64 * KiB },
  { large: 'blocks and indexes', cacheBytes: 256 },
])('readers of the same $large that exceed the cache wait only for the store', async ({ cacheBytes }) => {
  const history = await ListedHistory.of({ objects: 2, entriesPerObject: 4, valueBytes: 128 * KiB });
  const { reads } = history.replica({ cacheBytes });
  const startMs = Date.now();
  await Promise.all([0, 1, 2].map(() => readRange(reads, 0, history.tail)));
  expect(Date.now() - startMs).toBeLessThanOrEqual(history.gets * LATENCY_MS);
  expect(history.gets).toBeLessThanOrEqual(2 * history.tail);
});

test('a block that exceeds the cache neither waits for small parts nor displaces them', async () => {
  const history = await ListedHistory.of({ objects: 2, entriesPerObject: 4, valueBytes: 128 * KiB });
  const { reads } = history.replica({ cacheBytes: 64 * KiB });
  // This reader leaves, so its index stays held.
  reads.load(4, 1);
  const startMs = Date.now();
  await readRange(reads, 0, 4, 1);
  expect(Date.now() - startMs).toBe((1 + 4) * LATENCY_MS);
});

test.each([
  { partitions: 12, valueBytes: 600 * KiB },
  { partitions: 1_000, valueBytes: 4 * KiB },
])('a reader that polls $partitions positions with a small cache gets each block once', async (row) => {
  const { partitions, valueBytes } = row;
  const history = await ListedHistory.of({ objects: partitions, entriesPerObject: 2, valueBytes });
  const { reads } = history.replica({ cacheBytes: MiB });
  const offsets = new Map(Array.from({ length: partitions }, (_, at) => [at, 2 * at]));
  const startMs = Date.now();
  for (; offsets.size > 0 && Date.now() - startMs < 10_000; await sleep(100)) {
    for (const [at, offset] of offsets) {
      if (reads.load(offset, MiB) !== undefined) continue;
      const page = await reads.read(offset, MiB);
      if (page.kind !== 'batches' || page.appendTimes[0] !== 10 * offset) expect.fail(`${page.kind} at ${offset}`);
      if (page.nextOffset === 2 * at + 2) offsets.delete(at);
      else offsets.set(at, page.nextOffset);
    }
  }
  expect(offsets.size).toBe(0);
  expect(history.gets).toBeLessThanOrEqual(3 * partitions);
});

test('a seek is served within two rounds of requests beside sequential readers', async () => {
  const history = await ListedHistory.of({ objects: 5, entriesPerObject: 100, valueBytes: 64 * KiB });
  const { reads } = history.replica({ cacheBytes: 16 * MiB, requestsMax: 2 });
  const others = [0, 100, 200, 300].map((from) => readRange(reads, from, from + 100));
  await sleep(4 * LATENCY_MS);
  const startMs = Date.now();
  await readRange(reads, 450, 451, 1);
  expect(Date.now() - startMs).toBeLessThanOrEqual(6 * LATENCY_MS);
  await Promise.all(others);
});

test('the downloads of readers that have left do not hold up a later reader', async () => {
  const history = await ListedHistory.of({ objects: 1, entriesPerObject: 200, valueBytes: 128 * KiB });
  const { reads } = history.replica({ cacheBytes: MiB });
  await reads.read(0, 1);
  for (let offset = 1; offset < 199; offset++) reads.load(offset, 1);
  const startMs = Date.now();
  await readRange(reads, 199, 200, 1);
  expect(Date.now() - startMs).toBeLessThan(7_000);
  expect(history.gets).toBeLessThan(60);
});

test('a store that is away gets one request a second for a block, and the log one line a minute', async () => {
  const history = await ListedHistory.of(SMALL);
  const { reads } = history.replica();
  history.isAway = true;
  const startMs = Date.now();
  const outcomes = await Promise.all(Array.from({ length: 100 }, () => reads.read(0, MiB)));
  expect(Date.now() - startMs).toBe(4_000);
  for (const outcome of outcomes)
    expect(outcome).toMatchObject({ kind: 'busy', archiveProblem: 'the store is unavailable' });
  expect(history.gets).toBeLessThanOrEqual(5);
  expect(history.warnings).toEqual([expect.stringContaining('reading the archive failed')]);
  history.isAway = false;
  expect(await readRange(reads, 0, history.tail)).toBe(0);
});
