/** The records of one minute, as they are read from the log. */
// @module-tag slow
import { expect, test, vi } from 'vitest';
import { Bucket, type LaterReads } from '../../../src/features/later/bucket.ts';
import { BucketRows } from '../../../src/features/later/bucket-rows.ts';
import type { DeliveryState, Due } from '../../../src/features/later/machine/index.ts';
import { cancellationOf, copyOf, recordOf } from '../../../src/features/later/records.ts';
import { crc32cPortable as crc32c, encodeRecordBatch, type NewRecord } from '../../../src/protocol/index.ts';

const BATCH = encodeRecordBatch([{ value: Buffer.from('x') }], { nowMs: 1, crc32c });

function due(target: number, dueMs: number): NewRecord {
  return recordOf({ target, dueMs, batch: BATCH, isCommitted: false });
}

/** @param onScan Called whenever the bucket is read from its start. */
function readsOf(log: readonly NewRecord[], onScan?: () => void): LaterReads {
  return {
    earliest: 0,
    offsetsOf: async (_: Uint8Array, behind: number, max: number) => {
      if (behind < 0) onScan?.();
      return [...log.keys()].slice(behind + 1, behind + 1 + max);
    },
    read: async (offset: number) => {
      const records = log.slice(offset, offset + 1_000);
      const stored = Buffer.from(encodeRecordBatch(records, { nowMs: 1, crc32c }));
      stored.writeBigUInt64BE(BigInt(offset));
      return { kind: 'batches', batches: [stored], nextOffset: offset + records.length };
    },
  } as unknown as LaterReads;
}

async function loaded(reads: LaterReads, indexedMax: number): Promise<Bucket> {
  const bucket = new Bucket(0, { reads, usage: { bytes: 0 }, timers: { soon: (go) => go() }, indexedMax });
  await bucket.load(Infinity);
  return bucket;
}

function deliveredTo(last?: Due): DeliveryState {
  return { watermarks: last === undefined ? [] : [{ before: Infinity, last }] } as unknown as DeliveryState;
}

const ALL_DUE = { after: undefined, untilMs: 59_999, bytesMax: Infinity };

test.each([
  [1, 101],
  [60, 11],
  [1_000, 1],
])('an index of %i batches delivers each once and in order, past a stalled target', async (indexedMax, scansMax) => {
  const batches = Array.from({ length: 300 }, (_, id) => ({ id, target: id % 3, dueMs: (id * 37) % 50 }));
  const log = batches.map(({ target, dueMs }) => due(target, dueMs));
  for (const one of batches) {
    if (one.id % 7 === 0) log.push(cancellationOf(one));
    if (one.id % 5 === 0) log.push(copyOf({ ...log[one.id]!, offset: one.id }));
  }
  const onScan = vi.fn();
  const bucket = await loaded(readsOf(log, onScan), indexedMax);
  const expected = batches.filter(({ id }) => id % 7 !== 0).sort((a, b) => a.dueMs - b.dueMs);
  const idsOf = (target: number): number[] => expected.filter((one) => one.target === target).map(({ id }) => id);
  const sent: Due[] = [];
  for (let round = 0; round < 100; round += 1) {
    const chosen = await bucket.choose(1, deliveredTo(sent.at(-1)), ALL_DUE);
    expect(chosen.length).toBeLessThanOrEqual(indexedMax);
    for (const { id, offset } of chosen) expect(offset > id).toBe(id % 5 === 0);
    sent.push(...chosen);
    expect((await bucket.choose(2, deliveredTo(), ALL_DUE))[0]?.id).toBe(idsOf(2)[0]);
  }
  expect(sent.map(({ id }) => id)).toEqual(idsOf(1));
  expect(onScan.mock.calls.length).toBeLessThanOrEqual(scansMax);
  expect((await bucket.firstPending(0, deliveredTo(), 300)).map(({ id }) => id)).toEqual(idsOf(0));
  const visit = vi.fn();
  await bucket.forEach(1, visit);
  expect(visit).toHaveBeenCalledTimes(100);
});

test('a batch that arrives before the current window is delivered first, even after a failed read', async () => {
  const log = [due(1, 500), due(1, 600), due(1, 700), cancellationOf({ dueMs: 500, id: 0 })];
  const onScan = vi.fn();
  const bucket = await loaded(readsOf(log, onScan), 2);
  expect(await bucket.choose(1, deliveredTo(), { ...ALL_DUE, untilMs: 0 })).toEqual([]);
  log.push(due(1, 100));
  await bucket.load(Infinity);
  expect(bucket.nextDueAfter(0)).toBeLessThanOrEqual(100);
  onScan.mockImplementationOnce(() => {
    throw new Error('unreadable');
  });
  await expect(bucket.choose(1, deliveredTo(), ALL_DUE)).rejects.toThrow('unreadable');
  expect((await bucket.firstPending(1, deliveredTo(), 9)).map(({ dueMs }) => dueMs)).toEqual([100, 600, 700]);
});

/** The turns that others get while 20,000 records are loaded, which the log returns at once. */
async function turnsFor(targets: number): Promise<number> {
  const reads = readsOf(Array.from({ length: 20_000 }, (_, at) => due(at % targets, 30_000 - at)));
  let turns = 0;
  const soon = (go: () => void): void => {
    turns += 1;
    go();
  };
  const bucket = new Bucket(0, { reads, usage: { bytes: 0 }, timers: { soon } });
  await bucket.load(59_999);
  expect([...bucket.targets]).toHaveLength(targets);
  return turns;
}

test('sorting records for many partitions yields to the event loop as often as for one', async () => {
  expect(await turnsFor(100)).toBeGreaterThanOrEqual(await turnsFor(1));
});

test('rows keep their fields across pages, and those of a failed load leave nothing behind', () => {
  const batch = encodeRecordBatch([{ value: Buffer.from('x') }], { nowMs: 1, crc32c });
  const delayed = { target: 1, dueMs: 2 ** 45, offset: 2 ** 52, batch, isCommitted: false };
  const usage = { bytes: 0 };
  const rows = new BucketRows(usage);
  for (let id = 0; id < 600; id += 1) rows.add({ ...delayed, id, timeline: 0, importedId: `old-${id}` });
  rows.truncate(300);
  expect(usage.bytes).toBe(300 * batch.length);
  rows.releaseAll();
  expect([rows.add({ ...delayed, id: 7 }), usage.bytes]).toEqual([300, 0]);
  const common = { dueMs: 2 ** 45, offset: 2 ** 52, records: 1, bytes: batch.length, isCommitted: false };
  expect(rows.entry(299)).toEqual({ ...common, id: 299, timeline: 0, importedId: 'old-299' });
  expect(rows.entry(300)).toEqual({ ...common, id: 7 });
});
