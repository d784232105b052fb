/** A replica that is catching up must not remove a record because of an entry that its readers cannot see yet. */
import { expect, test } from 'vitest';
import { KeyMap } from '../../src/partition/index.ts';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  MARKER_HEADER,
  patchBatch,
} from '../../src/protocol/index.ts';
import { compactEntry } from '../../storage/index.ts';
import { type EntryFields, entriesAfter } from './support/entries.ts';
import { Replica } from './support/replica.ts';

type NewRecord = Parameters<typeof encodeRecordBatch>[0][number];

function put(key: string, value: string): NewRecord {
  return { key: Buffer.from(key), value: Buffer.from(value) };
}

function entryOf(record: NewRecord, offset: number): EntryFields {
  const payload = encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable });
  patchBatch(payload, offset, 1);
  return { payload, values: [''] };
}

/** Runs a pass over all applied entries, and returns the offsets that a reader gets afterward. */
async function offsetsAfterPass(replica: Replica): Promise<number[]> {
  const { snapshots, cleaner, reads } = replica.partition;
  await replica.settle(50);
  await replica.wait(snapshots.seal());
  const policy = { eraseMs: 0, tombstoneRetentionMs: 0 };
  await replica.wait(cleaner.run({ policy, map: new KeyMap(24 * 1024), nowMs: 1, pace: async () => undefined }));
  const offsets: number[] = [];
  for (let offset = 0; offset < reads.tail; ) {
    const outcome = await replica.wait(reads.read(offset, 100_000));
    if (outcome.kind !== 'batches') throw new Error(outcome.kind);
    offsets.push(...outcome.batches.flatMap((batch) => decodeRecords(batch).map((record) => record.offset)));
    offset = outcome.nextOffset;
  }
  return offsets;
}

const DELETION: NewRecord = { ...put('a', ''), headers: [{ key: MARKER_HEADER, value: Buffer.from('delete') }] };

test.each([
  ['compaction', {}, put('a', 'new')],
  ['erasing', { streamsFrom: 0, streamSpan: 1_000 }, DELETION],
])('%s keeps a record until readers see the entry that removes it', async (_, options, remover) => {
  const records = [put('a', 'old'), put('b', 'old'), remover, put('c', 'new')];
  const all = entriesAfter({}, ...records.map(entryOf));
  const replica = await Replica.open(options);
  replica.feed(all.slice(0, 1), { commit: 1 });
  await replica.settle(50);

  // The compacted entry raises the read barrier until entry 4 is applied.
  replica.feed([compactEntry(all[1]!, new Uint8Array()), all[2]!], { previous: all[0]!, commit: 4 });
  expect(await offsetsAfterPass(replica)).toEqual([0]);

  replica.feed(all.slice(3), { previous: all[2]!, commit: 4 });
  expect(await offsetsAfterPass(replica)).toEqual([2, 3]);
});
