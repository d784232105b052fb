/** The daily copy of delayed records, while their time comes. */
import { expect, test } from 'vitest';
import { BUCKET_MS } from '../../../src/features/later/machine/index.ts';
import { bucketOf, recordOf } from '../../../src/features/later/records.ts';
import { Relocator } from '../../../src/features/later/relocator.ts';
import type { StreamLog } from '../../../src/node/index.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { decodeRecords, encodeRecordBatch, patchBatch } from '../../../src/protocol/index.ts';
import { SimTime, simEnv } from '../../broker/support/sim-env.ts';

test('a batch that falls due during the copy is not copied, since the copy could replace its revision', async () => {
  const time = new SimTime();
  const options = { nowMs: 1, crc32c };
  const batch = encodeRecordBatch([{ value: Buffer.from('a') }], options);
  const stored = [500, 110, 600].map((bucket, offset) => {
    const bytes = encodeRecordBatch(
      [recordOf({ target: 1, dueMs: bucket * BUCKET_MS, batch, isCommitted: false })],
      options,
    );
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
  const copied: number[] = [];
  const relocator = new Relocator({
    env: simEnv(time, 1, [], { isOver: false, skewMs: 0 }),
    log: { reads: reads as StreamLog['reads'] },
    isUsed: () => true,
    // A revision that waits in the append queue does not show in the log yet.
    hasMoved: () => false,
    isDeleted: () => false,
    onDropped: () => undefined,
    nearBucket: () => (copied.length === 0 ? 100 : 112),
    append: async (_, copies) => void copied.push(...decodeRecords(copies).map(bucketOf)),
    isEnded: () => false,
  });
  relocator.begin(0);
  await time.advance(10);
  expect([copied, relocator.copied]).toEqual([[500, 600], { before: 3, bucket: 112 }]);
});
