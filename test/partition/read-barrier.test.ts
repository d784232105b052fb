/** A replica that is catching up shows its readers either a record or the entry that removes it. */
import { expect, test } from 'vitest';
import { KeyMap } from '../../src/partition/index.ts';
import { encodeControl } from '../../src/partition/state/control.ts';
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
  for (let offset = 0; offset < reads.tail;) {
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

test('a trim past the read barrier leaves no silent gap in a stream', async () => {
  const trim: EntryFields = { kind: 'control', payload: encodeControl({ kind: 'trim', before: 3 }) };
  const records = [put('a', 'old'), put('b', 'old'), put('a', 'new')];
  const all = entriesAfter({}, ...records.map(entryOf), trim, entryOf(put('b', 'new'), 3));
  const replica = await Replica.open({ streamsFrom: 0, streamSpan: 1_000 });
  const { reads } = replica.partition;
  const readFrom = (offset: number): Promise<unknown> =>
    replica.wait(reads.readStream(Buffer.from('a'), offset, 1_000));
  replica.feed(all.slice(0, 1), { commit: 1 });
  await replica.settle(50);

  replica.feed([compactEntry(all[1]!, new Uint8Array()), all[2]!, all[3]!], { previous: all[0]!, commit: 5 });
  await replica.settle(50);
  expect([reads.earliest, reads.tail]).toEqual([1, 1]);
  expect(await readFrom(0)).toEqual({ kind: 'trimmed' });
  expect(await readFrom(1)).toMatchObject({ batches: [], nextOffset: 1 });

  replica.feed(all.slice(4), { previous: all[3]!, commit: 5 });
  await replica.settle(50);
  expect([reads.earliest, reads.tail]).toEqual([3, 4]);
  expect(await readFrom(1)).toEqual({ kind: 'trimmed' });
});

test('a leader whose commit index lags does not let its followers expose a gap', async () => {
  const all = entriesAfter({}, ...[put('a', 'old'), put('b', 'old'), put('a', 'new')].map(entryOf));
  const leader = await Replica.open();
  // A leader that has committed and compacted all three entries sends the first two, and fails.
  leader.feed([compactEntry(all[0]!, new Uint8Array()), all[1]!], { commit: 3 });
  // Its successor sends the third one, but does not know that it is committed, and fails too.
  leader.feed([all[2]!], { from: 'n3', term: 2, previous: all[1]!, commit: 0 });
  await leader.settle(50);
  await leader.lead();
  const { term } = leader.partition;
  const refusal = { accepted: false, index: 3, hint: { term: 0, index: 0 }, lastIndex: 0 };
  leader.deliver({ kind: 'append-reply', from: 'n2', term, ...refusal });
  await leader.settle(50);
  const { message, entries } = leader.take('append').at(-1)!.message;
  expect([message.commit, entries.length]).toEqual([2, 4]);

  const follower = await Replica.open();
  follower.feed(entries, { term, commit: message.commit });
  await follower.settle(50);
  expect(follower.partition.reads.tail).toBe(0);

  follower.feed([], { term, previous: entries[3]!, commit: 4 });
  await follower.settle(50);
  expect(follower.partition.reads.tail).toBe(3);
});
