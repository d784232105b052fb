/** Records are copied out of the log for the workers. */
import { expect, test } from 'vitest';
import { RangeReader } from '../../../src/features/queues/leader/range-reader.ts';
import type { TopicLog } from '../../../src/node/index.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { decodeRecords, encodeRecordBatch, patchBatch } from '../../../src/protocol/index.ts';

const RECORDS = 2_000;

test('a log of single records is read once, however few of them a worker takes at a time', async () => {
  const batches = Array.from({ length: RECORDS }, (_, baseOffset) => {
    const batch = encodeRecordBatch([{ value: Buffer.from(`v${baseOffset}`) }], { nowMs: 0, crc32c });
    patchBatch(batch, baseOffset, 1);
    return batch;
  });
  let reads = 0;
  const log = {
    earliest: 0,
    rewrites: 0,
    read: (from: number) => {
      reads += 1;
      return Promise.resolve({ kind: 'batches', batches: batches.slice(from) });
    },
  };
  const reader = new RangeReader(log as unknown as TopicLog['reads'], {
    isOpen: () => false,
    read: async () => undefined,
  });
  const values = [];
  for (let first = 0; first < RECORDS; first += 10) {
    const read = await reader.read([{ first, last: first + 9 }], 1_000_000);
    values.push(
      ...read.batches.flatMap((batch) => decodeRecords(batch).map(({ value }) => Buffer.from(value).toString())),
    );
  }
  expect(values).toEqual(batches.map((_, at) => `v${at}`));
  expect(reads).toBe(1);
});
