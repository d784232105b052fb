/** What the fuzz tests share: a seeded source of bytes, and the one outcome damaged input may have. */
import { expect } from 'vitest';
import { LogError } from '../../../src/protocol/index.ts';
import { Prng } from '../../../src/tools/crash-lab/prng.ts';
import { firstSeed } from '../../support/amount.ts';

/** Printed by every failure; `TEST_SEED=n` tries another. */
export const SEED: number = firstSeed(20_251_121);

/** Uniform integers below `end`, the same for the same seed. */
export function randomBelow(seed: number): (end: number) => number {
  const random = new Prng(seed);
  return (end) => random.below(end);
}

export function randomBytes(below: (end: number) => number, length: number): Uint8Array {
  return Uint8Array.from({ length }, () => below(256));
}

/** Every buffer that differs from this one in exactly one bit. */
export function* singleBitFlips(bytes: Uint8Array): Generator<{ flipped: Uint8Array; at: number }> {
  for (let at = 0; at < bytes.length; at++) {
    for (let bit = 0; bit < 8; bit++) {
      const flipped = bytes.slice();
      flipped[at]! ^= 1 << bit;
      yield { flipped, at };
    }
  }
}

/** Runs a decoder on input of any kind: it returns, or it throws a LogError that nothing was done. */
export function decodes<T>(decode: () => T, about: string): T | LogError {
  try {
    return decode();
  } catch (error) {
    if (!LogError.is(error)) expect.fail(`${about} (seed ${SEED}) threw ${String(error)}`);
    if (error.outcome !== 'none') expect.fail(`${about} (seed ${SEED}) has outcome ${error.outcome}`);
    return error;
  }
}

/** Throws when something reached the prototype every object shares (rule S14). */
export function expectPrototypesUntouched(): void {
  expect(Reflect.ownKeys(Object.prototype)).toEqual(PROTOTYPE_KEYS);
  expect(Reflect.ownKeys(Array.prototype)).toEqual(ARRAY_KEYS);
}

const PROTOTYPE_KEYS = Reflect.ownKeys(Object.prototype);
const ARRAY_KEYS = Reflect.ownKeys(Array.prototype);
