/** A gap that the replica has not made itself counts as a removed tombstone. */
import { expect, test } from 'vitest';
import { Removals } from '../../src/partition/state/removals.ts';
import { crc32cPortable, encodeRecordBatch, patchBatch } from '../../src/protocol/index.ts';
import type { LogEntry } from '../../storage/index.ts';

const clock = { nowMs: () => 1_000 };
const NONE = { before: 0, atMs: 0 };

/** Batches of one record each. */
function batchesAt(...offsets: readonly number[]): readonly Uint8Array[] {
  return offsets.map((offset) => {
    const batch = encodeRecordBatch([{ value: Uint8Array.of(1) }], { nowMs: 0, crc32c: crc32cPortable });
    patchBatch(batch, offset, 1);
    return batch;
  });
}

test.for([
  ['only below the checked offset', 3, [5, 10, 11], 0],
  ['at the checked offset', 3, [5, 11], 12],
  ['at the end', 10, [10], 12],
  ['before the start of the read', 11, [11], 0],
] as const)('a read with a gap %s', ([, from, offsets, before]) => {
  const removals = new Removals(clock, { nextOffset: 10, removal: NONE });
  removals.checkRead(from, 12, batchesAt(...offsets));
  expect(removals.latest.before).toBe(before);
});

test('a pass notes the gaps that it finds, with the time at which the last of them arrived', () => {
  let nowMs = 1_000;
  const removals = new Removals({ nowMs: () => nowMs });
  const entry = (baseOffset: number, compacted?: object) =>
    ({ header: { kind: 'batch', baseOffset, recordCount: 2, compacted }, payload: new Uint8Array(0) }) as LogEntry;
  removals.check(entry(0));
  expect(removals.report).toBeUndefined();
  nowMs = 2_000;
  removals.onReceived();
  nowMs = 5_000;
  removals.check(entry(0, {}));
  expect(removals.report).toBeUndefined();
  removals.check(entry(2, {}));
  expect(removals.report).toEqual({ removedBefore: 4, removedAgoMs: 3_000 });
});

test('all compacted offsets count after a pass of an earlier release, and after a repair', () => {
  expect(new Removals(clock, { nextOffset: 10, removal: undefined }).latest).toEqual({ before: 10, atMs: 1_000 });
  const removals = new Removals(clock, { nextOffset: 10, removal: NONE });
  removals.onReplaced();
  expect(removals.latest).toEqual({ before: 10, atMs: 1_000 });
});
