/** Which compressed data may be passed on to the decoders of consumers. */

import zlib, { gzipSync } from 'node:zlib';
import { buildSync } from 'esbuild';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { CodecName } from '../../src/protocol/decompress.ts';
import * as native from '../../src/protocol/decompress.ts';
import { xxhash32 } from '../../src/protocol/xxhash32.ts';
import { int, sized } from '../server/kafka/support/wire.ts';
import { CODEC_NAMES, FRAMES, PLAIN } from '../support/compressed-batches.ts';

const { CODECS, decompress, hasZstd, loadZstd } = withoutNativeZstd();

/** A private copy of the decoders, as on Node.js 20. Mocking a module would affect the worker's other test files. */
function withoutNativeZstd(): typeof native & { loadZstd(): Promise<void> } {
  const contents = "export * from './src/protocol/decompress.ts'; export * from './src/server/zstd-decoder.ts';";
  const stdin = { contents, resolveDir: process.cwd() };
  const { outputFiles } = buildSync({ stdin, bundle: true, platform: 'node', write: false });
  const module = { exports: undefined as never };
  new Function('module', 'require', outputFiles[0]!.text)(module, () => ({ ...zlib, zstdDecompressSync: undefined }));
  return module.exports;
}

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

async function isPortable(codec: CodecName, bytes: Buffer): Promise<boolean> {
  await loadZstd();
  const onNonPortable = vi.fn();
  decompress(CODECS[codec], bytes, 1 << 20, onNonPortable);
  return onNonPortable.mock.calls.length === 0;
}

describe('the bundled decoder of zstd', () => {
  test("loads without the application's fetch()", async () => {
    const mock = vi.spyOn(globalThis, 'fetch').mockRejectedValue(new Error('mocked'));
    onTestFinished(() => mock.mockRestore());
    expect(hasZstd()).toBe(false);
    await loadZstd();
    expect([hasZstd(), fetch, mock.mock.calls]).toEqual([true, mock, []]);
  });

  test('refuses a frame of 16 GiB and a cut frame, and works afterward', async () => {
    await loadZstd();
    const bomb = Buffer.from(`28b52ffd0058${'02001007'.repeat(2 ** 17)}03001007`, 'hex');
    expect(() => decompress(CODECS.zstd, bomb, 1 << 22)).toThrow('decompresses to more than');
    expect(() => decompress(CODECS.zstd, FRAMES.zstd.subarray(0, -2), 1 << 22)).toThrow('cannot be decompressed');
    expect(PLAIN.equals(decompress(CODECS.zstd, FRAMES.zstd, 1 << 22))).toBe(true);
  });
});

// The slow tests run on a version of Node.js that has this decoder.
describe.runIf('zstdDecompressSync' in zlib)('the zstd decoder of Node.js', { tags: 'slow' }, () => {
  /** Four blocks that each repeat another byte 1,000 times. */
  const RUNS = '421f0001421f0002421f0003421f0004';

  test.each([
    ['its size in two bytes', `4058a00e${RUNS}010000`, true],
    ['its size in eight bytes', `c058a00f000000000000${RUNS}010000`, true],
    ['more output than its window', `0000${RUNS}010000`, true],
    ['a wrong size before an empty last block', `805800000100${RUNS}010000`, false],
    ['an empty compressed block', `0058${RUNS}050000`, false],
    ['a copy from beyond its window', `0000${RUNS}450000000154000b00af0d`, false],
  ])('finds a frame with %s usual only if the bundled decoder agrees', async (_, hex, expected) => {
    const [frame, onNonPortable] = [Buffer.from(`28b52ffd${hex}`, 'hex'), vi.fn()];
    const plain = native.decompress(CODECS.zstd, frame, 1 << 20, onNonPortable);
    const agrees = await loadZstd()
      .then(() => Buffer.compare(plain, decompress(CODECS.zstd, frame, 1 << 20)) === 0)
      .catch(() => false);
    expect({ agrees, isPortable: onNonPortable.mock.calls.length === 0 }).toEqual({
      agrees: expected,
      isPortable: expected,
    });
  });
});

test.each(CODEC_NAMES)('a frame of %s is usual, and needs room for its whole output', async (codec) => {
  expect(await isPortable(codec, FRAMES[codec])).toBe(true);
  expect(PLAIN.equals(decompress(CODECS[codec], FRAMES[codec], PLAIN.length))).toBe(true);
  expect(() => decompress(CODECS[codec], FRAMES[codec], PLAIN.length - 1)).toThrow('decompresses to more than');
});

test.each<[CodecName, string, Buffer]>([
  ['snappy', 'blocks', snappyBlocks(1, FRAMES.snappy, FRAMES.snappy)],
  ['lz4', "Java's header", lz4(JAVA, LITERALS, [0x13, 7, 1, 0, ...LITERALS])],
  ['lz4', 'large blocks', lz4([0x60, 0x70], LONG_RUN)],
  ['zstd', 'repeated bytes', zstdRuns('08')],
])('%s with %s is usual', async (codec, _, bytes) => {
  expect(await isPortable(codec, bytes)).toBe(true);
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
  ['zstd', 'a window of 256 MiB', withByte(FRAMES.zstd, 5, 0x90)],
  ['zstd', 'a window that this decoder does not check', zstdRuns('00')],
  ['zstd', 'a block that expands beyond 128 KiB', Buffer.from('28b52ffd0058421f00074d0000000154000234ffff04', 'hex')],
])('%s with %s is expanded, and unusual', async (codec, _, bytes) => {
  expect(await isPortable(codec, bytes)).toBe(false);
});

test('every decoder of zstd reads all frames, skips skippable ones, and limits their output together', async () => {
  await loadZstd();
  const skippable = Buffer.from('5a2a4d1802000000ffff', 'hex');
  const frames = joined(skippable, FRAMES.zstd, EMPTY_ZSTD, skippable, FRAMES.zstd);
  for (const read of [decompress, ...(native.hasZstd() ? [native.decompress] : [])]) {
    expect(joined(PLAIN, PLAIN).equals(read(CODECS.zstd, frames, 2 * PLAIN.length))).toBe(true);
    expect(() => read(CODECS.zstd, frames, 2 * PLAIN.length - 1)).toThrow(/decompress/);
  }
});
