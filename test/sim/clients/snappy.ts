import { compress } from 'snappyjs';
import type { Compression } from '../../../src/client/connection/platform.ts';
import { codecIn, withRecords } from '../../../src/protocol/batch-codec.ts';
import { expanded } from '../../../src/protocol/compressed-batch.ts';
import { CODECS } from '../../../src/protocol/decompress.ts';
import { BATCH_BYTES_MAX, BATCH_OVERHEAD_BYTES, crc32cPortable as crc32c } from '../../../src/protocol/index.ts';

/** Snappy stands in for gzip, whose bytes differ between versions of Node.js. */
export const SNAPPY: Compression = {
  gzip: (batch) => withRecords(batch, CODECS.snappy, compress(batch.subarray(BATCH_OVERHEAD_BYTES)), crc32c),
  zstd: () => undefined,
  codecs: 1 << CODECS.snappy,
  expand: (batch) => (codecIn(batch) === 0 ? batch : expanded(batch, BATCH_BYTES_MAX, crc32c)),
};
