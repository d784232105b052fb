import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  checkProducedBatch,
  crc32cPortable as crc32c,
  decodeRecords,
  encodeRecordBatch,
} from '../../src/protocol/index.ts';

test('stored records keep their timestamps in a merged batch, however far apart they are', async () => {
  const timestamp = fc.constantFrom(Number.MIN_SAFE_INTEGER, -1, 0, 1, Date.UTC(2026, 0), Number.MAX_SAFE_INTEGER);
  await fc.assert(
    fc.property(fc.array(timestamp, { minLength: 1, maxLength: 4 }), (timestamps) => {
      const records = timestamps.map((timestampMs) => ({ timestampMs, value: Uint8Array.of(1) }));
      const batch = encodeRecordBatch(records, { nowMs: 0, crc32c, isStored: true });
      checkProducedBatch(batch, { batchBytesMax: 1_024 }, crc32c);
      expect(decodeRecords(batch).map(({ timestampMs }) => timestampMs)).toEqual(timestamps);
    }),
  );
});
