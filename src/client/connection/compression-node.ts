/** Compressed batches with the codecs of node:zlib. */
import type * as Zlib from 'node:zlib';
import { codecIn, withRecords } from '../../protocol/batch-codec.ts';
import { BATCH_BYTES_MAX, BATCH_OVERHEAD_BYTES, type Crc32c, LogError } from '../../protocol/index.ts';
import type { Compress, Compression } from './platform.ts';

const GZIP = 1;
const ZSTD = 4;
/** The fastest level, because compression blocks the application's event loop. */
const LEVEL = 1;
/** The window covers the largest batch, because a node decodes a batch twice if it exceeds its window. */
const ZSTD_WINDOW_LOG = 22;
/** A node would rarely store a smaller batch compressed. */
const BATCH_BYTES_MIN = 1024;

const DECODERS: Readonly<Record<number, 'gunzipSync' | 'zstdDecompressSync'>> = {
  [GZIP]: 'gunzipSync',
  [ZSTD]: 'zstdDecompressSync',
};

/** Loading the module takes milliseconds, and many processes never see a compressed batch. */
function zlib(): typeof Zlib {
  return process.getBuiltinModule('node:zlib');
}

function encodeZstd(plain: Uint8Array): Uint8Array {
  const { constants, zstdCompressSync } = zlib();
  const params = { [constants.ZSTD_c_compressionLevel]: LEVEL, [constants.ZSTD_c_windowLog]: ZSTD_WINDOW_LOG };
  return zstdCompressSync(plain, { params });
}

export function nodeCompression(crc32c: Crc32c): Compression {
  const compressor = (codec: number, encode: (plain: Uint8Array) => Uint8Array): Compress => {
    return (batch) => {
      if (batch.length < BATCH_BYTES_MIN) return undefined;
      const plain = batch.subarray(BATCH_OVERHEAD_BYTES);
      const records = encode(plain);
      return records.length < plain.length ? withRecords(batch, codec, records, crc32c) : undefined;
    };
  };
  return {
    gzip: compressor(GZIP, (plain) => zlib().gzipSync(plain, { level: LEVEL })),
    zstd: compressor(ZSTD, encodeZstd),
    codecs: (1 << GZIP) | (1 << ZSTD),
    expand(batch) {
      const decoder = DECODERS[codecIn(batch)];
      if (decoder === undefined) return batch;
      try {
        const records = zlib()[decoder](batch.subarray(BATCH_OVERHEAD_BYTES), { maxOutputLength: BATCH_BYTES_MAX });
        return withRecords(batch, 0, records, crc32c);
      } catch (cause) {
        throw new LogError('INVALID', 'The node sent a batch that cannot be expanded.', { cause });
      }
    },
  };
}
