/** The same records in every codec. The frames of LZ4 and zstd come from the reference programs. */
import { gzipSync } from 'node:zlib';
import { compress } from 'snappyjs';
import { CODECS, type CodecName } from '../../src/protocol/decompress.ts';
import { BATCH_OVERHEAD_BYTES } from '../../src/protocol/index.ts';
import { type BatchOptions, batchOf } from '../server/kafka/support/requests.ts';

export const RECORDS: { key: string; value: string; timestampMs: number }[] = Array.from({ length: 12 }, (_, at) => ({
  key: `user${at % 3}`,
  value: `${at} ${'a view of the page '.repeat(10)}`,
  timestampMs: 1_000 + at,
}));
export const VALUES: readonly string[] = RECORDS.map(({ value }) => value);
export const PLAIN: Buffer = batchOf(RECORDS).subarray(BATCH_OVERHEAD_BYTES);

const base64 = (text: string) => Buffer.from(text, 'base64');

export const FRAMES: Readonly<Record<CodecName, Buffer>> = {
  gzip: gzipSync(PLAIN),
  snappy: compress(PLAIN),
  // lz4 -BX --content-size, which has all three checksums
  lz4: base64(`
    BCJNGHxAqgkAAAAAAAAczAAAAP8SmAMAAAAKdXNlcjCAAzAgYSB2aWV3IG9mIHRoZSBwYWdlEwCZYQCYAwACAs4ATzGAAzG7AJkPeQEAAM4A
    IQQEzgBPMoADMs4AsCEGBs4ATzCAAzPOALAhCAjOAE8xgAM0zgCwIQoKzgBPMoADNc4AsCEMDM4ATzCAAzbOALAhDg7OAE8xgAM3zgCwIRAQ
    zgBPMoADOM4AsCESEs4ATzCAAznOAK1RmgMAFBTOAE8xggMxDQiuUZoDABYWzwBPMoIDMQ4IqVBhZ2UgALqYQg8AAAAADZkfSA==`),
  // zstd from a pipe, which has a window and a checksum, and no size
  zstd: base64(`
    KLUv/QRYFQUA0oYYHnCLOvx3qxCJXIOVr1L/vwMkqonkH324lm03O41wGepqJel8qSuNovNV8BOCCP4+z8BXxxH42TQBfxkD+Mowk5/Lsv4q
    ivqaJGfr2oFaYEM40KDASEtAkML0k9EaD3Z3tgIXAL4IQCKg1T4IQCKg1T1ABLQYCIiAFgMBEdBiICACWgwERECLgYAIaDEQEAEtBgIioMVA
    IBI1bUnKqPkE6eMKDA==`),
};
export const CODEC_NAMES = Object.keys(FRAMES) as CodecName[];

export function compressedBatch(codec: CodecName, options: BatchOptions = {}): Buffer {
  return batchOf(RECORDS, { attributes: CODECS[codec], transform: () => FRAMES[codec], ...options });
}
