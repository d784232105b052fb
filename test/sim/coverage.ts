/** How much of the simulator a list of seeds covers: its kinds, and the pairs of a workload and another kind. */
import { FAULTS } from './faults/all.ts';
import { LASTING_FAULTS } from './faults/lasting-faults.ts';
import { FEATURE_CLIENTS, KINDS, Plan } from './plan.ts';

/** The share of the possible pairs that the gate requires. */
export const PAIR_SHARE = 0.75;

/** A seed can draw a fault that then finds no target, so the gate also requires these as effects. */
export const STRIKING_FAULTS: readonly string[] = [...FAULTS, ...LASTING_FAULTS].map(({ name }) => name);

/** Pairs that none of this many seeds has are taken to be impossible. */
const SAMPLE = 5_000;

/** Each pair has a number below the square of the number of kinds. */
export function pairsOf(kinds: readonly string[]): number[] {
  const all = [...new Set(kinds)].map((kind) => KINDS.indexOf(kind));
  const workloads = all.filter((at) => FEATURE_CLIENTS.includes(KINDS[at]!));
  return workloads.flatMap((one) =>
    all.filter((other) => other < one || !workloads.includes(other)).map((other) => one * KINDS.length + other),
  );
}

function sample(): number[] {
  return Array.from({ length: SAMPLE }, (_, at) => at + 1);
}

const kindsOf = (seed: number): readonly string[] => new Plan({ seed }).kinds;

export function missingKinds(seeds: readonly number[]): string[] {
  const drawn = new Set(seeds.flatMap(kindsOf));
  return KINDS.filter((kind) => !drawn.has(kind));
}

/** The share of the possible pairs that the seeds have. */
export function pairCoverage(seeds: readonly number[]): number {
  const count = (some: readonly number[]): number => new Set(some.flatMap((seed) => pairsOf(kindsOf(seed)))).size;
  return count(seeds) / count([...seeds, ...sample()]);
}

export interface Candidate {
  readonly seed: number;
  readonly seconds: number;
  /** Its kinds and effects. */
  readonly items: readonly string[];
  readonly pairs: readonly number[];
}

/** All of these items, and at least this many pairs. */
interface Goal {
  readonly items: readonly string[];
  readonly pairs: number;
}

/** A missing item is worth this many pairs. */
const ITEM_WORTH = 10;

/** Adds the candidate that gains most per second until the goal is met, and then drops those that became redundant. */
export function cheapCover(candidates: readonly Candidate[], goal: Goal, kept: readonly number[]): Candidate[] {
  let chosen = candidates.filter(({ seed }) => kept.includes(seed));
  // Gains only shrink, so an earlier rate is an upper bound.
  const rates = candidates.map(() => Number.POSITIVE_INFINITY);
  for (let lack = lackOf(chosen, goal); !lack.isNone; lack = lackOf(chosen, goal)) {
    let best = 0;
    for (const [at, candidate] of candidates.entries()) {
      if (rates[at]! < rates[best]!) continue;
      rates[at] = lack.gainOf(candidate) / candidate.seconds;
      if (rates[at] > rates[best]!) best = at;
    }
    if (rates[best] === 0) throw new Error(`No seed adds ${[...lack.items].join(', ') || 'a pair'}.`);
    chosen.push(candidates[best]!);
  }
  for (const one of chosen.toSorted((a, b) => b.seconds - a.seconds)) {
    const others = chosen.filter((other) => other !== one);
    if (!kept.includes(one.seed) && lackOf(others, goal).isNone) chosen = others;
  }
  return chosen;
}

function lackOf(chosen: readonly Candidate[], goal: Goal) {
  const items = new Set(goal.items);
  for (const item of chosen.flatMap((one) => one.items)) items.delete(item);
  const covered = new Set(chosen.flatMap((one) => one.pairs));
  const pairs = Math.max(0, goal.pairs - covered.size);
  const gainOf = (one: Candidate): number =>
    ITEM_WORTH * one.items.filter((item) => items.has(item)).length +
    Math.min(pairs, one.pairs.filter((pair) => !covered.has(pair)).length);
  return { items, gainOf, isNone: items.size === 0 && pairs === 0 };
}
