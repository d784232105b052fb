/** A bundle leaves the entries of separate appends, wherever an earlier attempt has ended. */
import { expect, onTestFinished, test } from 'vitest';
import { BUNDLE_BYTES_MAX, checkCopiedBatch, GAP_OFFSETS_MAX, gapBatch } from '../../src/protocol/copied-batch.ts';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  MARKER_HEADER,
  patchBatch,
} from '../../src/protocol/index.ts';
import { thinBatch } from '../../src/protocol/thin-batch.ts';
import { batchOf } from './support/entries.ts';
import { Replica, type ReplicaOptions } from './support/replica.ts';

const LIMITS = { batchBytesMax: 4_096 };

/** A batch with one record for each letter. A dot is a removed record. */
function stored(baseOffset: number, letters: string): Uint8Array {
  const batch = batchOf([...letters]);
  patchBatch(batch, baseOffset, 1);
  return thinBatch(batch, ({ offset }) => letters[offset - baseOffset] !== '.', crc32cPortable);
}

const BATCHES = [stored(0, 'a'), stored(1, 'bc'), gapBatch(3, 7, crc32cPortable), stored(10, '.d.'), stored(13, 'e')];
const CONTENTS = ['0a', '1b 2c', '11d', '13e'];

async function leader(options: ReplicaOptions = { voters: ['n1'] }): Promise<Replica> {
  const replica = await Replica.open(options);
  onTestFinished(() => replica.close());
  await replica.lead();
  return replica;
}

function send({ partition }: Replica, batches: readonly Uint8Array[], sequence = 0, id = 'aa') {
  const bytes = Buffer.concat(batches);
  const header = checkCopiedBatch(bytes, LIMITS, crc32cPortable);
  return partition.append(bytes, header, { id: id.repeat(16), epoch: 0, sequence }, { isCopy: true });
}

async function contents(replica: Replica): Promise<readonly string[]> {
  const read = await replica.wait(replica.partition.reads.read(0, 4_096));
  return (read.kind === 'batches' ? read.batches : []).map((batch) =>
    decodeRecords(batch)
      .map(({ offset, value }) => `${offset}${Buffer.from(value)}`)
      .join(' '),
  );
}

test.each([0, 1, 2, 3, 4, 5])('a resent bundle continues after the %i batches that the log has', async (kept) => {
  const replica = await leader();
  if (kept > 0) await replica.wait(send(replica, BATCHES.slice(0, kept)));
  const outcomes = await replica.wait(Promise.all([send(replica, BATCHES), send(replica, [stored(14, 'f')], 14)]));
  expect(outcomes).toMatchObject([{ kind: 'appended', baseOffset: 0, isDuplicate: kept === 5 }, { baseOffset: 14 }]);
  expect(await contents(replica)).toEqual([...CONTENTS, '14f']);
});

test('a bundle and its duplicate are answered only when the last batch is committed', async () => {
  const replica = await leader({});
  const kinds: string[] = [];
  for (const _ of [1, 2]) void send(replica, BATCHES).then(({ kind }) => kinds.push(kind));
  await replica.settle(5);
  replica.ack('n2', replica.partition.status.lastIndex - 1);
  await replica.settle(5);
  expect([replica.partition.reads.tail, kinds]).toEqual([13, []]);
  replica.ack('n2');
  await replica.settle(5);
  expect(kinds).toEqual(['appended', 'appended']);
});

test('a bundle that does not continue at the tail appends nothing', async () => {
  const replica = await leader();
  await replica.wait(send(replica, BATCHES.slice(0, 2)));
  expect(await replica.wait(send(replica, BATCHES, 0, 'bb'))).toEqual({ kind: 'not-next', tail: 3 });
  expect(await replica.wait(send(replica, [stored(0, 'ab'), stored(2, 'cx')]))).toEqual({ kind: 'not-next', tail: 3 });
  await replica.wait(send(replica, BATCHES.slice(2, 3), 0, 'bb'));
  expect(await replica.wait(send(replica, BATCHES))).toEqual({ kind: 'not-next', tail: 10 });
  expect(replica.partition.reads.tail).toBe(10);
});

test('a leader with room for only some batches refuses them all', async () => {
  const replica = await leader({ uncommittedBytesMax: 600 });
  const { lastIndex } = replica.partition.status;
  expect(await replica.wait(send(replica, BATCHES))).toEqual({ kind: 'overloaded' });
  expect(replica.partition.status.lastIndex).toBe(lastIndex);
});

test('a full disk accepts a bundle that only deletes streams', async () => {
  const replica = await leader({
    voters: ['n1'],
    streamsFrom: 0,
    streamPlacement: () => ({ partition: 0, partitions: 1 }),
  });
  const headers = [{ key: MARKER_HEADER, value: Buffer.from('delete') }];
  const deletions = [0, 1].map((offset) => {
    const record = { key: Buffer.from(`s${offset}`), value: new Uint8Array(0), headers };
    const batch = encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable });
    patchBatch(batch, offset, 1);
    return batch;
  });
  replica.setFull(true);
  expect(await replica.wait(send(replica, [...deletions, stored(2, 'a')]))).toEqual({ kind: 'full' });
  expect(await replica.wait(send(replica, deletions))).toMatchObject({ kind: 'appended' });
});

test.each([
  ['a hole', [stored(2, 'b')], 'INVALID'],
  ['an overlap', [stored(0, 'b')], 'INVALID'],
  ['a truncated batch', [stored(1, 'b').subarray(0, -1)], 'INVALID'],
  ['a damaged batch', [stored(1, 'b').with(-2, 0)], 'CRC'],
  ['a batch above the limit', [stored(1, 'b'.repeat(1_000))], 'TOO_LARGE'],
  ['too many offsets', [gapBatch(1, GAP_OFFSETS_MAX, crc32cPortable)], 'INVALID'],
  ['too many bytes', Array.from({ length: BUNDLE_BYTES_MAX / 64 }, (_, at) => stored(at + 1, 'b')), 'TOO_LARGE'],
])('a bundle with %s is refused', (_, rest, code) => {
  const bytes = Buffer.concat([stored(0, 'a'), ...rest]);
  expect(() => checkCopiedBatch(bytes, LIMITS, crc32cPortable)).toThrow(expect.objectContaining({ code }));
});
