/** Compressed batches with the codecs of node:zlib. */
import zlib from 'node:zlib';
import { codecIn, withRecords } from '../../protocol/batch-codec.ts';
import { BATCH_BYTES_MAX, BATCH_OVERHEAD_BYTES, type Crc32c, LogError } from '../../protocol/index.ts';
import type { Compress, Compression } from './platform.ts';

type Coder = (bytes: Uint8Array, options: object) => Uint8Array;

const GZIP = 1;
const ZSTD = 4;
/** The fastest level, because compression blocks the application's event loop. */
const LEVEL = 1;
/** The window covers the largest batch, because a node decodes a batch twice if it exceeds its window. */
const ZSTD_PARAMETERS = { [zlib.constants.ZSTD_c_compressionLevel]: LEVEL, [zlib.constants.ZSTD_c_windowLog]: 22 };
/** A node would rarely store a smaller batch compressed. */
const BATCH_BYTES_MIN = 1024;

export function nodeCompression(crc32c: Crc32c): Compression {
  const { gzipSync, gunzipSync, zstdCompressSync, zstdDecompressSync } = zlib;
  const decoders: Record<number, Coder | undefined> = { [GZIP]: gunzipSync, [ZSTD]: zstdDecompressSync };
  const compressor = (codec: number, encode: Coder, options: object): Compress => {
    return (batch) => {
      if (batch.length < BATCH_BYTES_MIN) return undefined;
      const plain = batch.subarray(BATCH_OVERHEAD_BYTES);
      const records = encode(plain, options);
      return records.length < plain.length ? withRecords(batch, codec, records, crc32c) : undefined;
    };
  };
  return {
    gzip: compressor(GZIP, gzipSync, { level: LEVEL }),
    zstd: compressor(ZSTD, zstdCompressSync, { params: ZSTD_PARAMETERS }),
    codecs: (1 << GZIP) | (1 << ZSTD),
    expand(batch) {
      const decode = decoders[codecIn(batch)];
      if (decode === undefined) return batch;
      try {
        const records = decode(batch.subarray(BATCH_OVERHEAD_BYTES), { maxOutputLength: BATCH_BYTES_MAX });
        return withRecords(batch, 0, records, crc32c);
      } catch (cause) {
        throw new LogError('INVALID', 'The node sent a batch that cannot be expanded.', { cause });
      }
    },
  };
}
