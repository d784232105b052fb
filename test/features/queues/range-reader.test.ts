/** Records are copied out of the log for the workers. */
import { expect, test } from 'vitest';
import { RangeReader } from '../../../src/features/queues/leader/dispatch/range-reader.ts';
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

test('reads are small while they jump around, and grow while they move forward', async () => {
  const batches = Array.from({ length: RECORDS }, (_, baseOffset) => {
    const batch = encodeRecordBatch([{ value: new Uint8Array(200) }], { nowMs: 0, crc32c });
    patchBatch(batch, baseOffset, 1);
    return batch;
  });
  const costOf = async (offsetAt: (at: number) => number, jobs: number) => {
    const cost = { reads: 0, batches: 0 };
    const read = async (from: number, bytesMax: number) => {
      const found = batches.slice(from, from + Math.ceil(bytesMax / batches[0]!.length));
      cost.reads += 1;
      cost.batches += found.length;
      return { kind: 'batches', batches: found, nextOffset: from + found.length };
    };
    const log = { earliest: 0, rewrites: 0, read } as unknown as TopicLog['reads'];
    const reader = new RangeReader(log, { isOpen: () => false, read: async () => undefined });
    for (let at = 0; at < jobs; at += 1) {
      const job = [{ first: offsetAt(at), last: offsetAt(at) }];
      expect((await reader.read(job, 1_000_000)).ranges).toEqual(job);
    }
    return cost;
  };
  expect((await costOf((at) => (at * 719) % RECORDS, 100)).batches).toBeLessThan(100 * 20);
  expect((await costOf((at) => at, RECORDS)).reads).toBeLessThan(10);
  expect((await costOf((at) => 3 * at, RECORDS / 4)).reads).toBeLessThan(10);
});

test('the copy of a trimmed record exceeds the size limit only if it comes first', async () => {
  const copies = [new Uint8Array(10), new Uint8Array(1_000)];
  const log = { earliest: 2, rewrites: 0 } as TopicLog['reads'];
  const reader = new RangeReader(log, { isOpen: () => true, read: async (offset) => copies[offset] });
  expect(await reader.read([{ first: 0, last: 1 }], 100)).toMatchObject({ batches: [copies[0]], isFull: true });
  expect(await reader.read([{ first: 1, last: 1 }], 100)).toMatchObject({ batches: [copies[1]] });
});
