// @module-tag slow
import fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  checkProducedBatch,
  type DecodedRecord,
  decodeRecords,
  encodeRecordBatch,
  patchBatch,
  readBatchHeader,
} from '../../../src/protocol/index.ts';
import { thinBatch } from '../../../src/protocol/thin-batch.ts';
import { fillGaps, tombstones } from '../../../src/tools/copy/fill-gaps.ts';
import { crc32c } from '../../../storage/index.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const text = (value: Uint8Array | undefined): string => new TextDecoder().decode(value);

interface Made {
  readonly key: number;
  readonly isTombstone: boolean;
}

/** Builds a log and compacts it up to offset `clean`. */
function compacted(log: readonly (readonly Made[])[], clean: number): { stored: Uint8Array[]; all: DecodedRecord[] } {
  const latest = new Map<string, number>();
  const all: DecodedRecord[] = [];
  const whole = log.map((records) => {
    const made = records.map(({ key, isTombstone }, at) => ({
      key: bytes(`k${key}`),
      timestampMs: 1_000 + all.length + at,
      headers: [{ key: 'h', value: bytes('1') }],
      value: bytes(isTombstone ? '' : `v${all.length + at}`),
    }));
    const batch = encodeRecordBatch(made, { nowMs: 0, crc32c });
    patchBatch(batch, all.length, 1);
    all.push(...decodeRecords(batch));
    return batch;
  });
  for (const { key, offset } of all) if (offset < clean) latest.set(text(key), offset);
  const isKept = ({ key, offset }: { key: Uint8Array | undefined; offset: number }): boolean =>
    offset >= clean || latest.get(text(key)) === offset;
  return { stored: whole.map((batch) => thinBatch(batch, isKept, crc32c)).filter(({ length }) => length > 0), all };
}

async function* each(batches: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* batches;
}

test('adds a record at every missing offset, without changing the latest value of any key', async () => {
  const record = fc.record({ key: fc.nat(5), isTombstone: fc.boolean() });
  const log = fc.array(fc.array(record, { minLength: 1, maxLength: 6 }), { minLength: 1, maxLength: 12 });
  await fc.assert(
    fc.asyncProperty(log, fc.nat(72), fc.nat(72), async (batches, clean, start) => {
      const { stored, all } = compacted(batches, clean);
      const from = Math.min(start, all.length - 1);
      const left = stored.flatMap((batch) => decodeRecords(batch, from));
      const found: DecodedRecord[] = [];
      for await (const batch of fillGaps(each(stored), from, tombstones)) {
        checkProducedBatch(batch, { batchBytesMax: 1_000_000 }, crc32c);
        expect(readBatchHeader(batch).baseOffset).toBe(found.at(-1) === undefined ? from : found.at(-1)!.offset + 1);
        found.push(...decodeRecords(batch));
      }
      expect(found.map(({ offset }) => offset)).toEqual(
        Array.from({ length: all.length - from }, (_, at) => from + at),
      );
      const kept = new Set(left.map(({ offset }) => offset));
      expect(found.filter(({ offset }) => kept.has(offset))).toEqual(left);
      const table = new Map<string, string>();
      for (const { key, value, offset } of found) {
        if (!kept.has(offset)) expect([value.length, table.has(text(key))]).toEqual([0, false]);
        if (value.length === 0) table.delete(text(key));
        else table.set(text(key), text(value));
      }
    }),
    { numRuns: 300, seed: 5 },
  );
});

test('does not change batches without gaps', async () => {
  const { stored } = compacted([[{ key: 1, isTombstone: false }], [{ key: 1, isTombstone: false }]], 0);
  const found: Uint8Array[] = [];
  for await (const batch of fillGaps(each(stored), 0, tombstones)) found.push(batch);
  expect(found).toEqual(stored);
  expect(found[0]).toBe(stored[0]);
});

test('needs few bytes per offset for a gap of a million offsets', async () => {
  const batch = encodeRecordBatch([{ key: bytes('k'), value: bytes('v') }], { nowMs: 1, crc32c });
  patchBatch(batch, 1_000_000, 1);
  let [count, size] = [0, 0];
  for await (const made of fillGaps(each([batch]), 0, tombstones)) {
    count += readBatchHeader(made).recordCount;
    size += made.length;
  }
  expect(count).toBe(1_000_001);
  expect(size).toBeLessThan(13 * count);
});
