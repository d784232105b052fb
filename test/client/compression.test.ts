/** The option `compression` is honored or refused. */
import { gunzipSync, gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { nodeCompression } from '../../src/client/connection/compression-node.ts';
import { producerSettings } from '../../src/client/producer/producer-options.ts';
import { withRecords } from '../../src/protocol/batch-codec.ts';
import { BATCH_BYTES_MAX, crc32cPortable as crc32c, encodeRecordBatch } from '../../src/protocol/index.ts';
import { bytesOf } from '../support/storage-fixture.ts';

const WITHOUT_ZSTD = nodeCompression(crc32c, { gzipSync, gunzipSync });
const batchOf = (value: Uint8Array): Uint8Array => encodeRecordBatch([{ value }], { nowMs: 1, crc32c });

test('a codec that the runtime lacks is refused by name, and is not offered to nodes', () => {
  expect(() => producerSettings({ compression: 'gzip' })).toThrow("lacks the compression 'gzip'. Use 'none'");
  expect(() => producerSettings({ compression: 'zstd' }, WITHOUT_ZSTD)).toThrow("compression 'zstd'. Use 'gzip'");
  expect(() => producerSettings({ compression: 'lz4' as never }, WITHOUT_ZSTD)).toThrow("'none', 'gzip' or 'zstd'");
  expect(WITHOUT_ZSTD.codecs).toBe(0b10);
});

test('small batches, and batches that do not shrink, stay plain', () => {
  expect(WITHOUT_ZSTD.gzip(batchOf(new Uint8Array(900)))).toBeUndefined();
  expect(WITHOUT_ZSTD.gzip(batchOf(bytesOf('noise', 5_000)))).toBeUndefined();
});

test('a received batch expands only up to the largest size of a batch', () => {
  const batch = withRecords(batchOf(new Uint8Array(1)), 1, gzipSync(Buffer.alloc(BATCH_BYTES_MAX + 1)), crc32c);
  expect(() => WITHOUT_ZSTD.expand(batch)).toThrow('cannot be expanded');
});
