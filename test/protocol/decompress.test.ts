/** Which compressed data may be passed on to the decoders of consumers. */

import { gzipSync } from 'node:zlib';
import { describe, expect, test, vi } from 'vitest';
import { CODECS, type CodecName, decompress } from '../../src/protocol/decompress.ts';
import { xxhash32 } from '../../src/protocol/xxhash32.ts';
import { int, sized } from '../server/kafka/support/wire.ts';
import { CODEC_NAMES, FRAMES, PLAIN } from '../support/compressed-batches.ts';

const joined = (...parts: Uint8Array[]) => Buffer.concat(parts);
const littleEndian = (value: number) => int(value | 0).reverse();
const snappyBlocks = (version: number, ...blocks: Buffer[]) =>
  joined(Buffer.from('\x82SNAPPY\0', 'latin1'), int(version), int(1), ...blocks.map(sized));

function withByte(bytes: Buffer, at: number, value = bytes.at(at)! ^ 1): Buffer {
  const copy = Buffer.from(bytes);
  copy[at < 0 ? copy.length + at : at] = value;
  return copy;
}

function lz4(descriptor: readonly number[], ...blocks: (readonly number[])[]): Buffer {
  const header = Buffer.from([...descriptor, xxhash32(Buffer.from(descriptor)) >> 8]);
  const parts = blocks.flatMap((block) => [littleEndian(block.length), Buffer.from(block)]);
  return joined(int(0x04224d18), header, ...parts, int(0));
}

const JAVA = [0x60, 0x40];
const LITERALS = [0x50, 1, 2, 3, 4, 5];
const LONG_RUN = [0x1f, 7, 1, 0, ...Array(300).fill(255), 0, ...LITERALS];
const EMPTY_ZSTD = Buffer.from('28b52ffd2000010000', 'hex');
/** Two blocks that each repeat a byte 1,000 times. */
const zstdRuns = (window: string) => Buffer.from(`28b52ffd00${window}421f0007431f0007`, 'hex');

function isPortable(codec: CodecName, bytes: Buffer): boolean {
  const onNonPortable = vi.fn();
  decompress(CODECS[codec], bytes, 1 << 20, onNonPortable);
  return onNonPortable.mock.calls.length === 0;
}

describe('zstd', () => {
  test('refuses a frame of 16 GiB and a cut frame, and works afterward', () => {
    const bomb = Buffer.from(`28b52ffd0058${'02001007'.repeat(2 ** 17)}03001007`, 'hex');
    expect(() => decompress(CODECS.zstd, bomb, 1 << 22)).toThrow('decompresses to more than');
    expect(() => decompress(CODECS.zstd, FRAMES.zstd.subarray(0, -2), 1 << 22)).toThrow('cannot be decompressed');
    expect(PLAIN.equals(decompress(CODECS.zstd, FRAMES.zstd, 1 << 22))).toBe(true);
  });

  /** Four blocks that each repeat another byte 1,000 times. */
  const RUNS = '421f0001421f0002421f0003421f0004';

  test.each([
    ['its size in two bytes', `4058a00e${RUNS}010000`],
    ['its size in eight bytes', `c058a00f000000000000${RUNS}010000`],
    ['more output than its window', `0000${RUNS}010000`],
  ])('finds a frame with %s usual', (_, hex) => {
    expect(isPortable('zstd', Buffer.from(`28b52ffd${hex}`, 'hex'))).toBe(true);
  });

  test.each([
    ['a wrong size before an empty last block', `805800000100${RUNS}010000`],
    ['an empty compressed block', `0058${RUNS}050000`],
    ['a copy from beyond its window', `0000${RUNS}450000000154000b00af0d`],
    ['a window of 256 MiB', `0090${RUNS}010000`],
  ])('refuses a frame with %s', (_, hex) => {
    expect(() => isPortable('zstd', Buffer.from(`28b52ffd${hex}`, 'hex'))).toThrow('cannot be decompressed');
  });
});

test.each(CODEC_NAMES)('a frame of %s is usual, and needs room for its whole output', (codec) => {
  expect(isPortable(codec, FRAMES[codec])).toBe(true);
  expect(PLAIN.equals(decompress(CODECS[codec], FRAMES[codec], PLAIN.length))).toBe(true);
  expect(() => decompress(CODECS[codec], FRAMES[codec], PLAIN.length - 1)).toThrow('decompresses to more than');
});

test.each<[CodecName, string, Buffer]>([
  ['snappy', 'blocks', snappyBlocks(1, FRAMES.snappy, FRAMES.snappy)],
  ['lz4', "Java's header", lz4(JAVA, LITERALS, [0x13, 7, 1, 0, ...LITERALS])],
  ['lz4', 'large blocks', lz4([0x60, 0x70], LONG_RUN)],
  ['zstd', 'repeated bytes', zstdRuns('08')],
])('%s with %s is usual', (codec, _, bytes) => {
  expect(isPortable(codec, bytes)).toBe(true);
});

test.each<[CodecName, string, Buffer]>([
  ['gzip', 'two members', joined(FRAMES.gzip, FRAMES.gzip)],
  ['gzip', 'an empty first member', joined(gzipSync(''), FRAMES.gzip)],
  ['gzip', 'trailing bytes', joined(FRAMES.gzip, int(0), littleEndian(PLAIN.length))],
  ['snappy', 'another version', snappyBlocks(0, FRAMES.snappy)],
  ['snappy', 'an empty block', snappyBlocks(1, Buffer.of(0), FRAMES.snappy)],
  ['snappy', 'a copy from an earlier block', snappyBlocks(1, FRAMES.snappy, Buffer.of(4, 1, 9))],
  ['snappy', 'an overlong size', Buffer.of(0x81, 0x80, 0x80, 0x80, 0x80, 0, 0, 7)],
  ['lz4', 'trailing bytes', joined(FRAMES.lz4, int(0))],
  ['lz4', 'a cut checksum', FRAMES.lz4.subarray(0, -1)],
  ['lz4', 'a wrong checksum of its header', withByte(FRAMES.lz4, 14)],
  ['lz4', 'a wrong checksum of a block', withByte(FRAMES.lz4, -9)],
  ['lz4', 'a wrong checksum of its content', withByte(FRAMES.lz4, -1)],
  ['lz4', 'a wrong size', lz4([0x68, 0x40, 6, 0, 0, 0, 0, 0, 0, 0], LITERALS)],
  ['lz4', 'linked blocks', lz4([0x40, 0x40], LITERALS)],
  ['lz4', 'an invalid block size', lz4([0x60, 0x30], LITERALS)],
  ['lz4', 'a block above that size', lz4(JAVA, LONG_RUN)],
  ['lz4', 'a copy from an earlier block', lz4(JAVA, LITERALS, [0x13, 7, 3, 0, 0xe0, ...Array(14).fill(1)])],
  ['lz4', 'a copy at its end', lz4(JAVA, [0x1e, 7, 1, 0])],
  ['lz4', 'a copy in its last twelve bytes', lz4(JAVA, [0x12, 7, 1, 0, ...LITERALS])],
  ['lz4', 'a last token that announces a copy', lz4(JAVA, [0x51, 1, 2, 3, 4, 5])],
  ['zstd', 'a second frame', joined(FRAMES.zstd, EMPTY_ZSTD)],
])('%s with %s is expanded, and unusual', (codec, _, bytes) => {
  expect(isPortable(codec, bytes)).toBe(false);
});

test('zstd reads all frames, skips skippable ones, and limits their output together', () => {
  const skippable = Buffer.from('5a2a4d1802000000ffff', 'hex');
  const frames = joined(skippable, FRAMES.zstd, EMPTY_ZSTD, skippable, FRAMES.zstd);
  expect(joined(PLAIN, PLAIN).equals(decompress(CODECS.zstd, frames, 2 * PLAIN.length))).toBe(true);
  expect(() => decompress(CODECS.zstd, frames, 2 * PLAIN.length - 1)).toThrow(/decompress/);
});
