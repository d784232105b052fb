/** The daily copy of delayed records, while their time comes. */
import { expect, test } from 'vitest';
import { BUCKET_MS } from '../../../src/features/later/machine/index.ts';
import { bucketOf, canceledBy, cancellationOf, copyOf, recordOf } from '../../../src/features/later/records.ts';
import { Relocator, type RelocatorParts } from '../../../src/features/later/relocator.ts';
import type { StreamLog } from '../../../src/node/index.ts';
import { crc32c } from '../../../src/partition/index.ts';
import {
  type DecodedRecord,
  decodeRecords,
  encodeRecordBatch,
  type NewRecord,
  patchBatch,
} from '../../../src/protocol/index.ts';
import { SimTime, simEnv } from '../../broker/support/sim-env.ts';

const OPTIONS = { nowMs: 1, crc32c };

function dueIn(bucket: number): NewRecord {
  const batch = encodeRecordBatch([{ value: Buffer.from('a') }], OPTIONS);
  return recordOf({ target: 1, dueMs: bucket * BUCKET_MS, batch, isCommitted: false });
}

/** Relocates a log that is older than a day. The copies are added to `copies`. */
async function relocate(
  records: readonly NewRecord[],
  copies: DecodedRecord[],
  nearBucket: RelocatorParts['nearBucket'],
): Promise<Relocator> {
  const time = new SimTime();
  const stored = records.map((record, offset) => {
    const bytes = encodeRecordBatch([record], OPTIONS);
    patchBatch(bytes, offset, 1);
    return bytes;
  });
  const reads: Pick<StreamLog['reads'], 'earliest' | 'tail' | 'offsetOfTime' | 'read'> = {
    earliest: 0,
    tail: stored.length,
    offsetOfTime: async () => ({ kind: 'offset', offset: stored.length }),
    read: async (offset) => {
      const batches = [stored[offset]!];
      return { kind: 'batches', batches, appendTimes: [1], nextOffset: offset + 1, isCompacted: false };
    },
  };
  const relocator = new Relocator({
    env: simEnv(time, 1, [], { isOver: false, skewMs: 0 }),
    log: { reads: reads as StreamLog['reads'] },
    isUsed: () => true,
    // A revision that waits in the append queue does not show in the log yet.
    hasMoved: () => false,
    isDeleted: () => false,
    onDropped: () => undefined,
    nearBucket,
    append: async (_, batch) => void copies.push(...decodeRecords(batch)),
    isEnded: () => false,
  });
  relocator.begin(0);
  await time.advance(10);
  return relocator;
}

test('a batch that falls due during the copy is not copied, since the copy could replace its revision', async () => {
  const copies: DecodedRecord[] = [];
  const { copied } = await relocate([500, 110, 600].map(dueIn), copies, () => (copies.length === 0 ? 100 : 112));
  expect([copies.map(bucketOf), copied]).toEqual([[500, 600], { before: 3, bucket: 112 }]);
});

test('a batch that was canceled during its last relocation is not copied again', async () => {
  const copies: DecodedRecord[] = [];
  const cancellation = cancellationOf({ dueMs: 500 * BUCKET_MS, id: 77 });
  await relocate([cancellation, copyOf({ ...dueIn(500), offset: 77 })], copies, () => 100);
  expect(copies.map(canceledBy)).toEqual([77]);
});
