/** Random compressed data in each format, with what it decompresses to. */
import zlib from 'node:zlib';
import { compress } from 'snappyjs';
import { CODECS } from '../../../../src/protocol/decompress.ts';
import type { Prng } from '../../../raft/support/prng.ts';
import { int, sized } from './wire.ts';

export interface Sample {
  readonly codec: number;
  readonly plain: Buffer;
  readonly bytes: Buffer;
}

export function randomBytes(random: Prng, count: number): Buffer {
  return Buffer.from(Array.from({ length: count }, () => random.below(256)));
}

/** Cuts the bytes, or overwrites some of them. */
export function damaged(random: Prng, bytes: Buffer): Buffer {
  const copy = Buffer.from(random.chance(0.2) ? bytes.subarray(0, random.below(bytes.length)) : bytes);
  for (let left = random.below(4); left > 0; left--) {
    const at = random.below(Math.min(copy.length, random.pick([20, 1e9])) + 1);
    copy.fill(
      random.pick([0, 0x7f, 0x80, 0xfc, 0xff, random.below(256)]),
      at,
      Math.min(copy.length, at + random.pick([1, 4])),
    );
  }
  return copy;
}

/** Draws the sequences of the frame, and derives its content from them. */
function lz4(random: Prng): Sample {
  const [hasSize, hasChecksums] = [random.chance(0.5), random.chance(0.5)];
  const parts = [int(0x04224d18), Buffer.of(0x40 + 8 * +hasSize + 16 * +hasChecksums), Buffer.alloc(hasSize ? 10 : 2)];
  const plain: number[] = [];
  const length = () => random.pick([0, 1, 14, 15, 16, 270, random.below(700)]);
  const rest = (count: number) =>
    count < 15 ? [] : [...Array(Math.floor((count - 15) / 255)).fill(255), (count - 15) % 255];
  for (let blocks = 1 + random.below(3); blocks > 0; blocks--) {
    const isRaw = random.chance(0.2);
    const block: number[] = isRaw ? [...randomBytes(random, 2 + length())] : [];
    plain.push(...block);
    for (let left = isRaw ? 0 : 1 + random.below(5); left > 0; left--) {
      const [literal, copied] = [randomBytes(random, Math.max(length(), 2 - plain.length)), length()];
      block.push(16 * Math.min(literal.length, 15) + Math.min(copied, 15), ...rest(literal.length), ...literal);
      plain.push(...literal);
      if (left === 1) break;
      const distance = random.pick([1, plain.length, 1 + random.below(plain.length)]);
      block.push(distance % 256, distance >> 8, ...rest(copied));
      for (let at = 0; at < copied + 4; at++) plain.push(plain.at(-distance)!);
    }
    parts.push(int(block.length | (+isRaw << 31)).reverse(), Buffer.from(block), Buffer.alloc(4 * +hasChecksums));
  }
  return { codec: CODECS.lz4, plain: Buffer.from(plain), bytes: Buffer.concat([...parts, int(0)]) };
}

const by =
  (codec: number, pack: (plain: Buffer) => Buffer) =>
  (random: Prng): Sample => {
    const { plain } = lz4(random);
    return { codec, plain, bytes: pack(plain) };
  };

export const FORMATS: Readonly<Record<string, (random: Prng) => Sample>> = {
  lz4,
  gzip: by(CODECS.gzip, zlib.gzipSync),
  snappy: by(CODECS.snappy, compress),
  'snappy in blocks': by(CODECS.snappy, (plain) => {
    const blocks = [plain.subarray(0, 300), plain.subarray(300)].map((part) => sized(compress(part)));
    return Buffer.concat([Buffer.from('\x82SNAPPY\0', 'latin1'), int(1), int(1), ...blocks]);
  }),
  zstd: by(CODECS.zstd, zlib.zstdCompressSync),
};
