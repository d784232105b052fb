/** The JSON that is written straight from batches equals that of decoded records and JSON.stringify(). */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { ReadResult } from '../../src/api/index.ts';
import {
  BATCH_OVERHEAD_BYTES,
  crc32cPortable,
  encodeRecordBatch,
  formatReadToken,
  LogError,
  type NewRecord,
  patchBatch,
  readBatchHeader,
} from '../../src/protocol/index.ts';
import { thinBatch } from '../../src/protocol/thin-batch.ts';
import { cursorAfter } from '../../src/server/http/cursors.ts';
import { answerOf, recordsOrFault, shownRecord } from '../../src/server/http/read.ts';

const PARTITION = 2;

/** The body as it was built from objects and strings, and the fields that NDJSON has in its headers. */
function expected(result: ReadResult, limit: number, isNdjson: boolean) {
  const records: string[] = [];
  let { nextOffset } = result;
  let token: string | undefined;
  for (const [at, batch] of result.batches.entries()) {
    const { baseOffset, leaderEpoch: term } = readBatchHeader(batch);
    const found = recordsOrFault(batch, result.fromOffset, limit - records.length + 1);
    if (LogError.is(found)) {
      if (records.length === 0) throw found;
      nextOffset = baseOffset;
      break;
    }
    const [beyond] = found.splice(limit - records.length);
    for (const record of found) {
      const isNull = isNdjson ? undefined : record.isNull;
      records.push(JSON.stringify(shownRecord(record, result.appendTimes?.[at], false, isNull)));
      token = formatReadToken({ topicId: result.topicId, partition: PARTITION, offset: record.offset, term });
    }
    if (beyond === undefined) continue;
    nextOffset = beyond.offset;
    break;
  }
  const { compacted, earliest, tail, level, node, appliedOffset, term } = result;
  const cursor = cursorAfter(undefined, [{ partition: PARTITION, offset: nextOffset, stamp: result }]);
  const stamp = { level, node, appliedOffset, term };
  const facts = JSON.stringify({ nextOffset, compacted, earliest, tail, ...stamp, token, cursor });
  const body = isNdjson ? records.map((text) => `${text}\n`).join('') : `{"records":[${records}],${facts.slice(1)}`;
  return { body: Buffer.from(body).toString('latin1'), ...(isNdjson && { nextOffset: String(nextOffset), token }) };
}

function written(result: ReadResult, limit: number, isNdjson: boolean) {
  const { body, headers } = answerOf(result, PARTITION, limit, isNdjson);
  const { 'logdrive-next-offset': nextOffset, 'logdrive-token': token } = headers;
  return { body: Buffer.from(body).toString('latin1'), nextOffset, token };
}

function outcomeOf(build: () => unknown): unknown {
  try {
    return build();
  } catch (error) {
    if (!LogError.is(error)) throw error;
    return [error.code, error.message, error.details];
  }
}

function resultOf(batches: readonly Uint8Array[], fromOffset: number, appendTimes?: readonly number[]): ReadResult {
  const stamp = { level: 'any', node: 'nö', appliedOffset: 9, term: 3 } as const;
  return {
    topicId: 1,
    batches,
    appendTimes,
    fromOffset,
    nextOffset: 8,
    compacted: false,
    earliest: 0,
    tail: 9,
    ...stamp,
  };
}

const encode = (records: readonly NewRecord[]): Uint8Array =>
  encodeRecordBatch(records, { nowMs: 1_700_000_000_000, crc32c: crc32cPortable, isStored: true });

/** A byte-order mark, line separators, a surrogate, an overlong form, a cut sequence, and one beyond U+10FFFF. */
const ODD = ['efbbbf', 'e280a8', 'e280a9', 'efbfbd', 'eda080', 'c080', 'e282', 'f4908080', '7f', '00', '22', '5c'];
const chunk = fc.oneof(
  fc.string({ unit: 'binary-ascii' }).map((text) => Buffer.from(text)),
  fc.string({ unit: 'binary', maxLength: 4 }).map((text) => Buffer.from(text)),
  fc.constantFrom(...ODD).map((hex) => Buffer.from(hex, 'hex')),
);
const bytes = fc.oneof(
  { weight: 4, arbitrary: fc.array(chunk, { maxLength: 3 }).map((chunks) => Buffer.concat(chunks)) },
  fc.uint8Array(),
);
const headerKey = fc.oneof(
  fc.constantFrom('a', 'b', '7', '__proto__', ''),
  fc.string({ unit: 'binary', maxLength: 3 }),
);
const record = fc.record(
  {
    value: bytes,
    key: bytes,
    headers: fc.array(fc.record({ key: headerKey, value: bytes }), { maxLength: 3 }),
    timestampMs: fc.maxSafeNat(),
  },
  { requiredKeys: ['value'] },
);
const batch = fc.record({
  records: fc.array(record, { minLength: 1, maxLength: 4 }),
  /** The offset delta of a record that compaction removed. */
  removed: fc.nat(8),
  /** A byte that is overwritten, as a faulty producer might do it. */
  spoiled: fc.oneof({ weight: 3, arbitrary: fc.constant(undefined) }, fc.tuple(fc.nat(), fc.nat(255))),
});

test('any page has the same bytes, or the same error', { tags: 'slow' }, async () => {
  const page = fc.record({
    batches: fc.array(batch, { maxLength: 3 }),
    first: fc.constantFrom(0, 98, 2 ** 40),
    skipped: fc.nat(3),
    limit: fc.integer({ min: 1, max: 10 }),
    isNdjson: fc.boolean(),
    hasTimes: fc.boolean(),
  });
  const property = fc.property(page, ({ batches, first, skipped, limit, isNdjson, hasTimes }) => {
    const stored = batches.map(({ records, removed, spoiled }, at) => {
      const whole = encode(records);
      const baseOffset = first + at * 4;
      patchBatch(whole, baseOffset, at + 1);
      const isKept = ({ offset }: { offset: number }): boolean =>
        records.length === 1 || offset !== baseOffset + removed;
      const thinned = thinBatch(whole, isKept, crc32cPortable);
      if (spoiled) thinned[BATCH_OVERHEAD_BYTES + (spoiled[0] % (thinned.length - BATCH_OVERHEAD_BYTES))] = spoiled[1];
      return thinned;
    });
    const result = resultOf(
      stored,
      first + skipped,
      hasTimes ? stored.map((_, at) => 1_700_000_000_000 + at) : undefined,
    );
    expect(outcomeOf(() => written(result, limit, isNdjson))).toEqual(
      outcomeOf(() => expected(result, limit, isNdjson)),
    );
  });
  await fc.assert(property, { numRuns: 2_000 });
});

test.each([0x00, 0x22, 0x61, 0xff])('a page that outgrows its buffer with the byte %i is whole', (byte) => {
  const result = resultOf(
    [encode([{ value: Buffer.alloc(100_000, byte) }, { value: Buffer.alloc(200_000, byte) }])],
    0,
  );
  expect(written(result, 2, false).body === expected(result, 2, false).body).toBe(true);
});

test('a compressed batch is refused, and a page is not changed by the next one', () => {
  const [plain, compressed] = [encode([{ value: Buffer.from('one') }]), encode([{ value: Buffer.from('two') }])];
  const { body } = answerOf(resultOf([plain], 0), PARTITION, 1, true);
  answerOf(resultOf([compressed], 0), PARTITION, 1, true);
  expect(Buffer.from(body).toString()).toContain('"value":"one"');
  const ATTRIBUTES_LOW_BYTE = 22;
  compressed[ATTRIBUTES_LOW_BYTE] = 1;
  expect(() => written(resultOf([compressed], 0), 1, false)).toThrow('cannot be read as records');
});
