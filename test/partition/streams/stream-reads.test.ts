/** Which reads of a stream need the disk: an overloaded node refuses these first. */
import { expect, test } from 'vitest';
import { crc32cPortable, encodeRecordBatch, patchBatch } from '../../../src/protocol/index.ts';
import type { LogEntry } from '../../../storage/index.ts';
import { entriesAfter, follow } from '../support/entries.ts';
import { Replica } from '../support/replica.ts';

function entryOf(last: LogEntry | undefined, key: string): LogEntry {
  const after = follow(last);
  const payload = encodeRecordBatch([{ key: Buffer.from(key), value: Buffer.from('value') }], {
    nowMs: 1,
    crc32c: crc32cPortable,
  });
  patchBatch(payload, after.nextOffset ?? 0, 1);
  return entriesAfter(after, { payload, values: ['value'] })[0]!;
}

test('reading recently read records of a stream, or past its end, does not touch the disk', async () => {
  const replica = await Replica.open({ streamsFrom: 0, cacheBytesMax: 2_000 });
  const entries: LogEntry[] = [];
  for (const key of ['a', 'b', 'a', 'c', 'd', 'e', 'f', 'g']) entries.push(entryOf(entries.at(-1), key));
  replica.feed(entries, { commit: entries.length });
  await replica.settle(10);
  const { reads } = replica.partition;
  const isInMemory = (stream: string, offset: number): boolean => reads.isStreamInMemory(Buffer.from(stream), offset);
  expect([isInMemory('a', 0), isInMemory('b', 0), isInMemory('g', 0)]).toEqual([false, false, true]);
  expect([isInMemory('a', 3), isInMemory('b', 2), isInMemory('none', 0)]).toEqual([true, true, true]);
  await replica.wait(reads.readStream(Buffer.from('b'), 0, 1_000));
  expect([isInMemory('a', 0), isInMemory('b', 0)]).toEqual([false, true]);
  await replica.close();
});
