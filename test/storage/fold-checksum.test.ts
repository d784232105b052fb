/** Folding changes no checksum. The expected values come from the loop in JavaScript. */
import { expect, test } from 'vitest';
import { crc32cPortable } from '../../src/protocol/index.ts';
import type * as Checksum from '../../storage/disk/checksum.ts';
import { crc32c } from '../../storage/disk/checksum.ts';
import { FOLDED_BYTES_MIN, foldingCrc } from '../../storage/disk/fold-checksum.ts';
import { Prng } from '../raft/support/prng.ts';
import { amount, firstSeed } from '../support/amount.ts';
import { privateCopies, REFUSING_WEBASSEMBLY } from '../support/private-copies.ts';

const copyWith = privateCopies<typeof Checksum>('storage/disk/checksum.ts');
const folding = foldingCrc(crc32cPortable);
/** Folding begins at the first size. At the others, folding needs a further chunk. */
const THRESHOLDS = [FOLDED_BYTES_MIN, 54_464, 54_528, 103_616, 103_680];

test('the checksum is the same with and without WebAssembly, at every alignment and around each threshold', () => {
  const random = new Prng(firstSeed());
  const all = Uint8Array.from({ length: 300_000 }, () => random.below(256));
  const ways = [
    crc32c,
    copyWith({ WebAssembly: undefined }).crc32c,
    copyWith({ WebAssembly: REFUSING_WEBASSEMBLY }).crc32c,
  ];
  const compare = (start: number, length: number): void => {
    const seed = random.pick([0, 0xffff_ffff, random.below(2 ** 31) * 2 + 1]);
    const bytes = all.subarray(start, start + length);
    bytes[random.below(length)]! ^= 1 << random.below(8);
    const expected = crc32cPortable(bytes, seed);
    for (const way of length < FOLDED_BYTES_MIN ? ways : [...ways, folding]) {
      expect(way(bytes, seed), `${length} bytes at ${start}`).toBe(expected);
    }
  };
  for (let round = 0; round < amount(1, 500); round++) {
    for (const threshold of THRESHOLDS) {
      for (let at = 0; at <= 128; at++) compare((at + round) % 64, threshold - 64 + at);
    }
    for (let start = 0; start < 64; start++) compare(start, 1 + random.below(all.length - 64));
  }
});

test.each([
  ['x64', 1],
  ['arm64', 0],
])('on %s, a large input is folded by %i modules', (arch, expected) => {
  const real = Reflect.get(globalThis, 'WebAssembly');
  let calls = 0;
  class Instance {
    readonly exports: object;
    constructor(module: object) {
      const { memory, fold } = new real.Instance(module).exports;
      const counted = (...ends: number[]): void => {
        calls += 1;
        (fold as typeof counted)(...ends);
      };
      this.exports = { memory, fold: counted };
    }
  }
  const copy = copyWith({ WebAssembly: { Module: real.Module, Instance }, arch });
  // The first call also runs the self-test, after whose failure the module would be unused.
  copy.crc32c(new Uint8Array(FOLDED_BYTES_MIN));
  calls = 0;
  copy.crc32c(new Uint8Array(FOLDED_BYTES_MIN));
  expect(Math.sign(calls)).toBe(expected);
});
