/** The records of one minute, as they are read from the log. */
// @module-tag slow
import { expect, test } from 'vitest';
import { Bucket, type LaterReads } from '../../../src/features/later/bucket.ts';
import { BucketRows } from '../../../src/features/later/bucket-rows.ts';
import { recordOf } from '../../../src/features/later/records.ts';
import { crc32cPortable as crc32c, encodeRecordBatch } from '../../../src/protocol/index.ts';

/** The turns that others get while 20,000 records are loaded, which the log returns at once. */
async function turnsFor(targets: number): Promise<number> {
  const batch = encodeRecordBatch([{ value: Buffer.from('x') }], { nowMs: 1, crc32c });
  const offsets = Array.from({ length: 20_000 }, (_, at) => at);
  const reads = {
    earliest: 0,
    offsetsOf: async (_: Uint8Array, behind: number, max: number) => offsets.slice(behind + 1, behind + 1 + max),
    read: async (offset: number) => {
      const records = offsets.slice(offset, offset + 1_000).map((at) => {
        return recordOf({ target: at % targets, dueMs: 30_000 - at, batch, isCommitted: false });
      });
      const stored = Buffer.from(encodeRecordBatch(records, { nowMs: 1, crc32c }));
      stored.writeBigUInt64BE(BigInt(offset));
      return { kind: 'batches', batches: [stored], nextOffset: offset + records.length };
    },
  };
  let turns = 0;
  const soon = (go: () => void): void => {
    turns += 1;
    go();
  };
  const bucket = new Bucket(0, { bytes: 0 }, { soon });
  await bucket.load(reads as unknown as LaterReads, 59_999);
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
  const common = { dueMs: 2 ** 45, offset: 2 ** 52, records: 1, bytes: batch.length };
  expect(rows.entry(299)).toEqual({ ...common, id: 299, timeline: 0, importedId: 'old-299' });
  expect(rows.entry(300)).toEqual({ ...common, id: 7 });
});
