/** Parts of a large batch, for streams that have few of its records. */
import { expect, test } from 'vitest';
import { LargeBatches } from '../../../src/partition/streams/large-batches.ts';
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

function stored() {
  const records = Array.from({ length: RECORDS }, (_, at) => ({
    key: Buffer.from(`s${at}`),
    value: Buffer.alloc(99, at),
  }));
  const batch = encodeRecordBatch(records, { nowMs: 5, crc32c: crc32cPortable });
  patchBatch(batch, FIRST, 1);
  const file = Buffer.concat([Buffer.alloc(40), batch]);
  let bytesRead = 0;
  const log: Pick<Log, 'locatePayload' | 'readUnchecked'> = {
    locatePayload: async () => ({ path: '/segment', position: 40 }),
    readUnchecked: async ({ position }, start, into) => {
      bytesRead += into.length;
      into.set(file.subarray(position + start, position + start + into.length));
    },
  };
  return { batch, file, batches: new LargeBatches(log), bytesRead: () => bytesRead };
}

const keysIn = (batch: Uint8Array): string[] => decodeRecords(batch).map(({ key }) => Buffer.from(key!).toString());

test('only the parts with the wanted records are read, once the batch was', async () => {
  const { batch, batches, bytesRead } = stored();
  const wanted: Offset[] = [FIRST + 3, FIRST + 4, FIRST + 1_999, FIRST + 5_000];
  expect(await batches.read(wanted)).toBeUndefined();
  await batches.learn(batch, 9);
  const found = await batches.read(wanted);
  expect(found).toMatchObject({ appendTimeMs: 9, nextOffset: FIRST + RECORDS });
  expect(() => verifyBatch(found!.batch, crc32cPortable)).not.toThrow();
  expect(keysIn(found!.batch)).toEqual(expect.arrayContaining(['s3', 's4', 's1999']));
  expect(bytesRead()).toBeLessThan(batch.length / 4);
  expect(await batches.read([FIRST + RECORDS])).toBeUndefined();
});

test('bytes that are not as they were are not used', async () => {
  const { batch, file, batches } = stored();
  await batches.learn(batch, 9);
  file[40 + 300]! ^= 1;
  expect(await batches.read([FIRST])).toBeUndefined();
  expect(await batches.read([FIRST + 1_000])).toBeUndefined();
  await batches.learn(batch, 9);
  expect(keysIn((await batches.read([FIRST + 1_000]))!.batch)).toContain('s1000');
});
