import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { crc32cPortable as crc32c, encodeRecordBatch, verifyBatch } from '../../src/protocol/index.ts';
import { joinBatches } from '../../src/protocol/join-batches.ts';

const record = fc.record({
  value: fc.oneof(fc.uint8Array({ maxLength: 80, size: 'max' }), fc.constant(new Uint8Array(0))),
  isNull: fc.option(fc.boolean(), { nil: undefined }),
  key: fc.option(fc.uint8Array(), { nil: undefined }),
  headers: fc.array(fc.record({ key: fc.string(), value: fc.uint8Array() }), { maxLength: 2 }),
  timestampMs: fc.oneof(fc.nat(100), fc.maxSafeInteger()),
  // A record that was read may have a negative timestamp.
  offset: fc.constant(0),
});

test('joined batches that share slabs have the bytes of one batch of all their records', async () => {
  await fc.assert(
    fc.property(fc.array(fc.array(record, { minLength: 1 }), { minLength: 1 }), (lists) => {
      const batches = lists.map((records) => encodeRecordBatch(records, { nowMs: 0, crc32c, isTransient: true }));
      const parts = batches.map((batch) => ({ batch, header: verifyBatch(batch, crc32c) }));
      const whole = encodeRecordBatch(lists.flat(), { nowMs: 0, crc32c });
      expect(Buffer.compare(joinBatches(parts, crc32c), whole)).toBe(0);
    }),
  );
});
