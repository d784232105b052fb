/** Replaces the random numbers of the process with a seeded sequence. */
import crypto from 'node:crypto';
import { Prng } from '../../../src/tools/crash-lab/prng.ts';

export function prngOf(seed: string): Prng {
  return new Prng(crypto.createHash('sha256').update(seed).digest().readUInt32BE());
}

/** @returns a function that restarts the sequence from a seed. */
export function replaceRandomness(): (seed: string) => void {
  let prng = prngOf('');
  const randomBytes = (count: number): Buffer => {
    const bytes = Buffer.alloc(count);
    for (let at = 0; at < count; at++) bytes[at] = prng.below(256);
    return bytes;
  };
  const randomUUID = (): string =>
    randomBytes(15)
      .toString('hex')
      .replace(/(.{8})(.{4})(.{3})(.{3})/, '$1-$2-4$3-8$4-');
  Math.random = () => prng.next();
  Object.assign(crypto, { randomBytes, randomUUID });
  Object.assign(globalThis.crypto, { randomUUID });
  return (seed) => {
    prng = prngOf(seed);
  };
}
