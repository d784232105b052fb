/** The fast ways to decompress change nothing but the speed: not the output, the errors, or which data is portable. */
import zlib from 'node:zlib';
import { compress } from 'snappyjs';
import { describe, expect, test, vi } from 'vitest';
import type * as Decoders from '../../src/protocol/decompress.ts';
import { CODECS, decompress } from '../../src/protocol/decompress.ts';
import { newWorkspace } from '../../src/protocol/fast-loops.ts';
import { Prng } from '../raft/support/prng.ts';
import { damaged, FORMATS, randomBytes, type Sample } from '../server/kafka/support/compressed.ts';
import { int, sized } from '../server/kafka/support/wire.ts';
import { amount, firstSeed } from '../support/amount.ts';
import { privateCopies, REFUSING_WEBASSEMBLY } from '../support/private-copies.ts';

const copyWith = privateCopies<typeof Decoders>('src/protocol/decompress.ts');
const PAGE_BYTES = 64 * 1024;

/** Its engines lack a private field, so every call gets a buffer of its own. */
const OTHER_ZLIB = {
  ...zlib,
  createGunzip: () => Object.assign(zlib.createGunzip(), { _chunkSize: undefined }),
  createZstdDecompress: () => Object.assign(zlib.createGunzip(), { _chunkSize: undefined }),
};
const checked = copyWith({ WebAssembly: undefined, modules: { 'node:zlib': OTHER_ZLIB } });

function outcomeOf({ decompress }: typeof Decoders, codec: number, bytes: Buffer, bytesMax: number): string {
  let complaints = 0;
  try {
    const plain = decompress(codec, bytes, bytesMax, () => complaints++);
    return `${Buffer.from(plain).toString('latin1')} ${complaints > 0 ? 'not portable' : 'portable'}`;
  } catch (error) {
    return String(error);
  }
}

function aligned(bytes: Buffer, alignment: number): Buffer {
  const copy = Buffer.alloc(alignment + bytes.length).subarray(alignment);
  copy.set(bytes);
  return copy;
}

/** Compares the valid sample and two damaged ones, with limits around the size of the output. */
function compare(random: Prng, fast: typeof Decoders, { codec, plain, bytes }: Sample, round: number): void {
  expect(Buffer.compare(fast.decompress(codec, bytes, plain.length), plain), `round ${round}`).toBe(0);
  for (const sent of [bytes, damaged(random, bytes), damaged(random, bytes)]) {
    const input = aligned(sent, round % 16);
    const near = Math.max(1, plain.length - 70 + random.below(140));
    const bytesMax = random.pick([1 << 20, plain.length, near, 1 + random.below(plain.length)]);
    const isSame = outcomeOf(fast, codec, input, bytesMax) === outcomeOf(checked, codec, input, bytesMax);
    expect(isSame, `round ${round}`).toBe(true);
  }
}

/** A literal and a copy, with lengths and distances around those at which the loops take another path. */
function* stepsOf(random: Prng, plain: number[], bytes: number): Generator<readonly [Buffer, number, number]> {
  const near = (...sizes: number[]): number => Math.max(1, random.pick(sizes) - 2 + random.below(5));
  while (plain.length < bytes) {
    const count = plain.length > 0 && random.chance(0.3) ? 0 : near(1, 8, 15, 32, 48, 60, 256, 270);
    const literal = randomBytes(random, count);
    plain.push(...literal);
    const distance = Math.min(near(1, 8, 16, 32, 48, 256, 2_048, plain.length), plain.length, 0xffff);
    const length = 3 + near(1, 8, 13, 16, 29, 45, 59, 271);
    for (let left = length; left > 0; left--) plain.push(plain.at(-distance)!);
    yield [literal, distance, length];
  }
}

/** One block that expands to exactly `bytes`, unless that is too few for its last literal. */
function denseLz4(random: Prng, bytes: number): Sample {
  const plain: number[] = [];
  const block: number[] = [];
  const rest = (count: number): number[] =>
    count < 15 ? [] : [...Array(Math.floor((count - 15) / 255)).fill(255), (count - 15) % 255];
  const pushLiteral = (literal: Buffer, copied: number): void =>
    void block.push(16 * Math.min(literal.length, 15) + Math.min(copied, 15), ...rest(literal.length), ...literal);
  for (const [literal, distance, length] of stepsOf(random, plain, bytes > 2_000 ? bytes - 600 : bytes)) {
    pushLiteral(literal, length - 4);
    block.push(distance % 256, distance >> 8, ...rest(length - 4));
  }
  const last = randomBytes(random, bytes > plain.length ? bytes - plain.length : random.below(16));
  pushLiteral(last, 0);
  // The descriptor has independent blocks of up to 4 MiB, and its checksum.
  const frame = [int(0x04224d18), Buffer.of(0x60, 0x70, 0x73), int(block.length).reverse(), Buffer.from(block), int(0)];
  return { codec: CODECS.lz4, plain: Buffer.concat([Buffer.from(plain), last]), bytes: Buffer.concat(frame) };
}

/** Has every form of element, also those that no encoder would choose. */
function denseSnappy(random: Prng, bytes: number): Sample {
  const plain: number[] = [];
  const block: number[] = [];
  for (const [literal, distance, length] of stepsOf(random, plain, bytes)) {
    const size = literal.length - 1;
    if (size > 255 || (size >= 0 && random.chance(0.1))) block.push(61 << 2, size % 256, size >> 8, ...literal);
    else if (size >= 0) block.push(...(size < 60 ? [size << 2] : [60 << 2, size]), ...literal);
    for (let left = length; left > 0; left -= 64) {
      const part = Math.min(left, 64);
      const isShort = part >= 4 && part < 12 && distance < 2_048;
      if (isShort) block.push(((distance >> 8) << 5) | ((part - 4) << 2) | 1, distance % 256);
      else if (random.chance(0.9)) block.push(((part - 1) << 2) | 2, distance % 256, distance >> 8);
      else block.push(((part - 1) << 2) | 3, distance % 256, distance >> 8, 0, 0);
    }
  }
  const size = [(plain.length % 128) + 128, ((plain.length >> 7) % 128) + 128, plain.length >> 14];
  return { codec: CODECS.snappy, plain: Buffer.from(plain), bytes: Buffer.from([...size, ...block]) };
}

const DENSE = { lz4: denseLz4, snappy: denseSnappy };

test('this runtime runs the loops', () => {
  expect(newWorkspace(1).loops).toBeDefined();
});

describe('the outcome is that of the checked steps alone', () => {
  test.each(Object.keys(FORMATS))('for frames of %s', (format) => {
    const random = new Prng(firstSeed());
    const fast = copyWith({});
    for (let round = 0; round < amount(100, 20_000); round++) compare(random, fast, FORMATS[format]!(random), round);
  });

  test.each(['lz4', 'snappy'] as const)('for elements of %s around each threshold of size', (format) => {
    const random = new Prng(firstSeed());
    const fast = copyWith({});
    for (let round = 0; round < amount(400, 100_000); round++) {
      compare(random, fast, DENSE[format](random, 1 + random.below(random.pick([40, 2_000]))), round);
    }
  });

  test.each(['lz4', 'snappy'] as const)('for %s that ends near the end of a new memory', (format) => {
    const random = new Prng(firstSeed());
    for (let round = 0; round < amount(6, 1_000); round++) {
      const sample = DENSE[format](random, 20_000 + random.below(15_000));
      // Trailing input moves the output, so that it ends up to 200 bytes before or after the first page.
      const spareBytes = PAGE_BYTES - sample.bytes.length - sample.plain.length - 200 + random.below(400);
      const bytes = Buffer.concat([sample.bytes, Buffer.alloc(Math.max(0, spareBytes))]);
      const fast = copyWith({});
      fast.decompress(CODECS.snappy, compress(Buffer.of(1)), 1);
      const isSame = outcomeOf(fast, sample.codec, bytes, 1 << 20) === outcomeOf(checked, sample.codec, bytes, 1 << 20);
      expect(isSame, `round ${round}`).toBe(true);
      compare(random, fast, DENSE[format](random, random.pick([1, 2, 3]) * PAGE_BYTES), round);
    }
  });

  test('for gzip that fills its first chunk, or needs more', () => {
    const random = new Prng(firstSeed());
    const fast = copyWith({});
    for (let round = 0; round < amount(20, 5_000); round++) {
      const size = random.pick([1, 2, 5]) * zlib.constants.Z_DEFAULT_CHUNK - 2 + (round % 5);
      const plain = Buffer.alloc(size, randomBytes(random, 1 + random.below(300)));
      compare(random, fast, { codec: CODECS.gzip, plain, bytes: zlib.gzipSync(plain) }, round);
    }
  });
});

test('a runtime that refuses to compile WebAssembly decodes with the checked steps', () => {
  const refused = copyWith({ WebAssembly: REFUSING_WEBASSEMBLY });
  for (const { codec, plain, bytes } of [denseLz4(new Prng(1), 5_000), denseSnappy(new Prng(1), 5_000)]) {
    expect(Buffer.from(refused.decompress(codec, bytes, plain.length))).toEqual(plain);
  }
});

const TAIL = Array(14).fill(7);
/** Each block has four literals, a copy of eight bytes, and fourteen literals, so the fast loops meet the copy. */
const BLOCKS = {
  lz4: (distances: number[]) => {
    const blocks = distances.map((distance) => Buffer.of(0x44, 1, 2, 3, 4, distance, 0, 0xe0, ...TAIL));
    const parts = blocks.flatMap((block) => [int(block.length).reverse(), block]);
    return Buffer.concat([int(0x04224d18), Buffer.of(0x60, 0x70, 0x73), ...parts, int(0)]);
  },
  snappy: (distances: number[]) => {
    const blocks = distances.map((distance) =>
      Buffer.of(26, 3 << 2, 1, 2, 3, 4, (7 << 2) | 2, distance, 0, 13 << 2, ...TAIL),
    );
    return Buffer.concat([Buffer.from('\x82SNAPPY\0', 'latin1'), int(1), int(1), ...blocks.map(sized)]);
  },
};

test.each(['lz4', 'snappy'] as const)('a copy of %s must not begin before its block', (codec) => {
  const isPortable = (...distances: number[]): boolean => {
    const onNonPortable = vi.fn();
    decompress(CODECS[codec], BLOCKS[codec](distances), 1_000, onNonPortable);
    return onNonPortable.mock.calls.length === 0;
  };
  expect([isPortable(4, 4), isPortable(4, 5)]).toEqual([true, false]);
  expect(() => isPortable(5)).toThrow('cannot be decompressed');
});
