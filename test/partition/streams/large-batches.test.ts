/** Parts of a large batch, for streams that have few of its records. */
import { expect, test } from 'vitest';
import { partTableOf, readParts } from '../../../src/partition/streams/large-batches.ts';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  patchBatch,
  verifyBatch,
} from '../../../src/protocol/index.ts';
import type { Log, Offset } from '../../../storage/index.ts';

const FIRST = 700;
const RECORDS = 2_000;
const LOCATION = { path: '/segment', position: 40 };

function stored() {
  const records = Array.from({ length: RECORDS }, (_, at) => ({
    key: Buffer.from(`s${at}`),
    value: Buffer.alloc(99, at),
  }));
  const batch = encodeRecordBatch(records, { nowMs: 5, crc32c: crc32cPortable });
  patchBatch(batch, FIRST, 1);
  const file = Buffer.concat([Buffer.alloc(40), batch]);
  const reads: number[] = [];
  const log: Pick<Log, 'readUnchecked'> = {
    readUnchecked: async ({ position }, start, into) => {
      reads.push(into.length);
      into.set(file.subarray(position + start, position + start + into.length));
    },
  };
  const whole = { batch, baseOffset: FIRST, nextOffset: FIRST + RECORDS, appendTimeMs: 9 };
  const table = partTableOf(whole, LOCATION)!;
  return { whole, file, table, reads, read: (offsets: readonly Offset[]) => readParts(log, table, offsets) };
}

const keysIn = (batch: Uint8Array): string[] => decodeRecords(batch).map(({ key }) => Buffer.from(key!).toString());

test('only the parts with the wanted records are read', async () => {
  const { read, reads } = stored();
  const found = await read([FIRST + 3, FIRST + 4, FIRST + 1_999, FIRST + 5_000]);
  expect(found).toMatchObject({ appendTimeMs: 9, nextOffset: FIRST + RECORDS });
  expect(() => verifyBatch(found!.batch, crc32cPortable)).not.toThrow();
  expect(keysIn(found!.batch)).toEqual(expect.arrayContaining(['s3', 's4', 's1999']));
  expect(reads).toHaveLength(2);
  expect(Math.max(...reads)).toBeLessThan(2_300);
});

test('adjacent parts take one read', async () => {
  const { whole, read, reads } = stored();
  const found = await read(Array.from({ length: RECORDS }, (_, at) => FIRST + at));
  expect(Buffer.compare(found!.batch, whole.batch)).toBe(0);
  expect(reads).toHaveLength(1);
});

test('bytes that have changed are not used', async () => {
  const { file, read } = stored();
  file[40 + 300]! ^= 1;
  expect(await read([FIRST])).toBeUndefined();
  expect(keysIn((await read([FIRST + 1_000]))!.batch)).toContain('s1000');
});

test('a table takes less than 1 % of its batch, and a malformed batch has none', () => {
  const { whole, table } = stored();
  expect(table.parts.byteLength).toBeLessThan(whole.batch.length / 100);
  expect(partTableOf({ ...whole, batch: whole.batch.slice().fill(0xff, 100) }, LOCATION)).toBeUndefined();
});
