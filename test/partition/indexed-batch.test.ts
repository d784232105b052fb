/** Copying single records out of a batch, of which some may have been removed. */
import { expect, test } from 'vitest';
import { IndexedBatch } from '../../src/partition/index.ts';
import { crc32cPortable, decodeRecords, encodeRecordBatch, verifyBatch } from '../../src/protocol/index.ts';
import { thinBatch } from '../../src/protocol/thin-batch.ts';

test('arbitrary ranges of records are copied, even from a compacted batch', () => {
  const records = Array.from({ length: 8 }, (_, at) => ({ value: Buffer.from(`v${at}`) }));
  const whole = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
  const removed = [0, 3, 4, 7];
  const thin = thinBatch(whole, ({ offset }) => !removed.includes(offset), crc32cPortable);
  for (const [bytes, gone] of [[whole, []] as const, [thin, removed] as const]) {
    const batch = new IndexedBatch(bytes);
    expect([batch.first, batch.last, batch.isWhole]).toEqual([0, 7, gone.length === 0]);
    expect(records.flatMap((_, at) => (batch.has(at) ? [] : [at]))).toEqual(gone);
    const ranges = [
      { first: 1, last: 2 },
      { first: 5, last: 5 },
    ];
    const copy = batch.records(ranges, crc32cPortable);
    verifyBatch(copy, crc32cPortable);
    expect(decodeRecords(copy).map(({ offset }) => offset)).toEqual([1, 2, 5]);
  }
});

test('the index of a batch is as small as its records, however many offsets it spans', () => {
  const sparse = encodeRecordBatch([{ value: Buffer.from('v') }], { nowMs: 1, crc32c: crc32cPortable });
  const LAST_OFFSET_DELTA_AT = 23;
  Buffer.from(sparse.buffer, sparse.byteOffset).writeInt32BE(99_999, LAST_OFFSET_DELTA_AT);
  const before = process.memoryUsage().arrayBuffers;
  const batches = Array.from({ length: 1_000 }, () => new IndexedBatch(sparse));
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(1_000_000);
  const [batch] = batches;
  expect([batch!.last, batch!.has(0), batch!.has(1), batch!.has(99_999)]).toEqual([99_999, true, false, false]);
  expect(decodeRecords(batch!.records([{ first: 0, last: 0 }], crc32cPortable))).toHaveLength(1);
});
