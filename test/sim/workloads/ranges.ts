import type { Prng } from '../../raft/support/prng.ts';

const STEPS = 1_000;

/** An integer from the whole range of a setting: often one of its ends, and otherwise of any order of magnitude. */
export function fromRange(random: Prng, min: number, max: number): number {
  const inside = min + Math.floor((max - min) ** (random.below(STEPS) / STEPS));
  return random.pick([min, max, inside, inside]);
}
