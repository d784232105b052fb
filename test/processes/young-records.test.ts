/** A collection during a consumer's first batch must not make V8 allocate later records in the old generation. */
import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';

/** V8 pretenures only while the young generation has its full size, and only in optimized code. */
const FLAGS = [
  '--expose-gc',
  '--allow-natives-syntax',
  '--min-semi-space-size=16',
  '--max-semi-space-size=16',
  '--predictable',
  '--no-use-osr',
];

const PROGRAM = `
  import { bytes } from './dist/src/client/records/codec.js';
  import { decodeRecord } from './dist/src/client/records/decode.js';
  import { decodeRecords, encodeRecordBatch } from './dist/src/protocol/index.js';
  const value = new Uint8Array(1);
  const records = Array.from({ length: 300 }, () => ({ value, headers: [{ key: 'a', value }] }));
  const batch = encodeRecordBatch(records, { nowMs: 0, crc32c: () => 0 });
  function withRecord(stored) {
    const record = decodeRecord(stored, {}, 'orders', 0, bytes);
    return { stored, record, headers: record.headers, header: record.headers[0] };
  }
  const read = () => decodeRecords(batch).map(withRecord);
  gc();
  globalThis.first = read();
  gc({ type: 'minor' });
  for (let count = 0; count < 500; count++) read();
  const literal = read().at(-1);
  const old = Object.entries({ literal, ...literal }).filter(([, object]) => !%InYoungGeneration(object));
  console.log(old.map(([name]) => name).join());`;

test('records and their headers stay in the young generation, where an object literal does not', () => {
  const old = execFileSync(process.execPath, [...FLAGS, '--input-type=module', '-e', PROGRAM], { encoding: 'utf8' });
  expect(old.trim()).toBe('literal');
});
