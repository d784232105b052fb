/** The stored form of failed attempts. */
import { expect, test } from 'vitest';
import { ERROR_BYTES_MAX } from '../../../src/base/error-info.ts';
import { bounded, type PackedError } from '../../../src/features/queues/attempts/packed-error.ts';
import { attemptIn, countAttempts, recordOf, recordsOf } from '../../../src/features/queues/attempts/records.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { decodeRecords, encodeRecordBatch } from '../../../src/protocol/index.ts';

const COMMON = { report: '7', worker: 'host:1', timeMs: 5, delivery: 1 };
const STACK = '\n    at sénd'.repeat(300);
const TAIL = `${JSON.stringify(STACK)}}`;
const errorOf = (offset: number) => ({ name: 'Error', message: `job ${offset}`, stack: STACK });

function sentError(offset: number): PackedError {
  const head = JSON.stringify(errorOf(offset)).slice(0, -TAIL.length);
  return { head, base: JSON.stringify(errorOf(0)), tailChars: TAIL.length };
}

function stored(offsets: readonly number[], sent = sentError) {
  const attempts = offsets.map((offset) => ({ ...COMMON, offset, error: bounded(sent(offset)) }));
  const records = [...recordsOf(attempts, (offset) => ({ stream: `${offset >> 3}`, job: `${offset}` }))];
  expect(countAttempts(records)).toBe(offsets.length);
  return decodeRecords(encodeRecordBatch(records, { nowMs: 0, crc32c }));
}

test('the jobs of a stream store their common stack once, and each reads its own error', () => {
  const offsets = [3, 4, 7, 8, 9];
  const records = stored(offsets);
  expect(records.map(({ value }) => Math.round(value.length / TAIL.length))).toEqual([1, 1]);
  for (const offset of offsets) {
    const found = records.flatMap((record) => attemptIn(record, `${offset}`) ?? []);
    expect(found).toEqual([{ ...COMMON, error: errorOf(offset) }]);
  }
  expect(attemptIn(records[0]!, '5')).toBeUndefined();
});

test('an attempt that is a JSON record of its own is read, as imports and releases before level 11 store it', () => {
  const attempts = [0, 1].map((offset) => ({ ...COMMON, error: errorOf(offset) }));
  const written = attempts.map((attempt, offset) => recordOf({ stream: '0', job: `${offset}` }, attempt));
  const records = decodeRecords(encodeRecordBatch(written, { nowMs: 0, crc32c }));
  expect(records.map(({ value }) => JSON.parse(Buffer.from(value).toString()))).toEqual(attempts);
  expect(attemptIn(records[1]!, '1')).toEqual(attempts[1]);
});

test.each([
  '{"message":"refused","password" : "hunter2"}',
  '{"message":"refused","stack":"at send","cause":{"message":"","stack":"at post","request":"hunter2"}}',
])('the secret in %s is not stored, wherever the shared end begins', (base) => {
  for (let at = 0; at < base.length; at += 1) {
    const [record] = stored([0], () => ({ head: base.slice(0, at), base, tailChars: base.length - at }));
    expect(Buffer.from(record!.value).toString()).not.toContain('hunter2');
    expect(attemptIn(record!, '0')?.error.message).toContain('refused');
  }
});

test('an error whose message quotes JSON still shares its stack', () => {
  const error = { ...sentError(0), head: `{"message":${JSON.stringify('{"status":503}')},"stack":` };
  expect(bounded(error)).toBe(error);
});

test('a repeated job, or an error with another base, begins a new record', () => {
  expect(stored([1, 1])).toHaveLength(2);
  expect(stored([1, 2], (offset) => ({ head: '', base: `${offset}`, tailChars: 1 }))).toHaveLength(2);
});

test('a malformed error becomes the message', () => {
  const [record] = stored([0], () => ({ head: '{not\n', base: 'JSON\n', tailChars: 99 }));
  expect(attemptIn(record!, '0')?.error).toEqual({ name: 'Error', message: '{not\nJSON\n' });
});

test.each([
  [50_000, 1],
  [1, 50_000],
])('an error with %i characters of its own and %i shared ones is cut before it is stored', (own, tailChars) => {
  const [record] = stored([0], () => ({ head: 'a'.repeat(own), base: 'b'.repeat(50_000), tailChars }));
  expect(record!.value.length).toBeLessThan(ERROR_BYTES_MAX + 200);
  expect(attemptIn(record!, '0')?.error.truncated).toBe(true);
});
