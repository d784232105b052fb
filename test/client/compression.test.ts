/** The option `compression` is honored or refused. */
import { gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { nodeCompression } from '../../src/client/connection/compression-node.ts';
import { producerSettings } from '../../src/client/producer/producer-options.ts';
import { withRecords } from '../../src/protocol/batch-codec.ts';
import { BATCH_BYTES_MAX, crc32cPortable as crc32c, encodeRecordBatch } from '../../src/protocol/index.ts';
import { bytesOf } from '../support/storage-fixture.ts';

const CODECS = nodeCompression(crc32c);
const batchOf = (value: Uint8Array): Uint8Array => encodeRecordBatch([{ value }], { nowMs: 1, crc32c });

test('a codec that the runtime lacks is refused by name', () => {
  expect(() => producerSettings({ compression: 'gzip' })).toThrow("lacks the compression 'gzip'. Use 'none'");
  expect(() => producerSettings({ compression: 'lz4' as never }, CODECS)).toThrow("'none', 'gzip' or 'zstd'");
});

test('small batches, and batches that do not shrink, stay plain', () => {
  expect(CODECS.gzip(batchOf(new Uint8Array(900)))).toBeUndefined();
  expect(CODECS.gzip(batchOf(bytesOf('noise', 5_000)))).toBeUndefined();
});

test('a received batch expands only up to the largest size of a batch', () => {
  const batch = withRecords(batchOf(new Uint8Array(1)), 1, gzipSync(Buffer.alloc(BATCH_BYTES_MAX + 1)), crc32c);
  expect(() => CODECS.expand(batch)).toThrow('cannot be expanded');
});
