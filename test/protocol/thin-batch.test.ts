/** What is left of a batch without some of its records. */
import { expect, test } from 'vitest';
import {
  checkProducedBatch,
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  LogError,
  verifyBatch,
  visitKeys,
  withoutFirst,
} from '../../src/protocol/index.ts';
import { writeBatchHeader } from '../../src/protocol/record-batch.ts';
import { thinBatch } from '../../src/protocol/thin-batch.ts';

const keyed = (key: string, timestampMs: number) => ({ key: Buffer.from(key), value: Buffer.from(key), timestampMs });
const batch = encodeRecordBatch([keyed('a', 7), keyed('b', 9), keyed('c', 8)], { nowMs: 0, crc32c: crc32cPortable });

test('is a batch with the offsets and times of those that stay', () => {
  const thinned = thinBatch(batch, ({ offset }) => offset !== 1, crc32cPortable);
  const header = verifyBatch(thinned, crc32cPortable);
  expect(header).toMatchObject({ recordCount: 2, lastOffsetDelta: 2, baseTimestampMs: 7, maxTimestampMs: 8 });
  expect(decodeRecords(thinned).map(({ offset, timestampMs }) => [offset, timestampMs])).toEqual([
    [0, 7],
    [2, 8],
  ]);
  expect(thinBatch(batch, () => true, crc32cPortable)).toBe(batch);
  expect(thinBatch(batch, () => false, crc32cPortable)).toHaveLength(0);
});

test('nothing is removed from a batch whose timestamps its header could not represent', () => {
  const late = batch.slice();
  const header = { recordCount: 3, baseTimestampMs: Number.MAX_SAFE_INTEGER, maxTimestampMs: 9 };
  writeBatchHeader(late, header, crc32cPortable);
  expect(() => verifyBatch(late, crc32cPortable)).not.toThrow();
  expect(() => thinBatch(late, ({ offset }) => offset !== 0, crc32cPortable)).toThrow(LogError);
  expect(() => visitKeys(late, () => undefined)).toThrow(LogError);
});

test('without its first records is one that a producer could have sent, and the others are as they were', () => {
  const headers = [{ key: 'h', value: Buffer.from('1') }];
  // Offset deltas from 64 on take two bytes: those of the last ones get shorter.
  const records = Array.from({ length: 70 }, (_, at) => ({ ...keyed(`k${at}`, 1_000 + (at % 7)), headers }));
  const whole = encodeRecordBatch(records, { nowMs: 0, crc32c: crc32cPortable });
  for (const count of [1, 5, 69]) {
    const rest = withoutFirst(whole, count, crc32cPortable);
    expect(checkProducedBatch(rest, { batchBytesMax: whole.length }, crc32cPortable).recordCount).toBe(70 - count);
    const expected = decodeRecords(whole).slice(count);
    expect(decodeRecords(rest)).toEqual(expected.map((record) => ({ ...record, offset: record.offset - count })));
    expect(verifyBatch(rest, crc32cPortable).maxTimestampMs).toBe(
      Math.max(...expected.map(({ timestampMs }) => timestampMs)),
    );
  }
});
