/** How much of the simulator a list of seeds covers: its kinds, and the pairs of a workload and another kind. */
import { FEATURE_CLIENTS, KINDS, Plan } from './plan.ts';

/** The seeds to choose from. Pairs that none of them has are taken to be impossible. */
const CANDIDATES = 5_000;

function pairsOf(kinds: readonly string[]): string[] {
  const workloads = kinds.filter((kind) => FEATURE_CLIENTS.includes(kind));
  return workloads.flatMap((workload) =>
    kinds.filter((kind) => kind !== workload).map((kind) => [workload, kind].sort().join(' + ')),
  );
}

function candidates(): number[] {
  return Array.from({ length: CANDIDATES }, (_, at) => at + 1);
}

const kindsOf = (seed: number): readonly string[] => new Plan({ seed }).kinds;

export function missingKinds(seeds: readonly number[]): string[] {
  const drawn = new Set(seeds.flatMap(kindsOf));
  return KINDS.filter((kind) => !drawn.has(kind));
}

/** The share of the possible pairs that the seeds have. */
export function pairCoverage(seeds: readonly number[]): number {
  const count = (some: readonly number[]): number => new Set(some.flatMap((seed) => pairsOf(kindsOf(seed)))).size;
  return count(seeds) / count([...seeds, ...candidates()]);
}

/** The `count` seeds that add most to `given`, best first. A missing kind outweighs any number of pairs. */
export function bestAdditions(given: readonly number[], count: number): number[] {
  const plans = candidates().map((seed) => {
    const kinds = kindsOf(seed);
    return { seed, kinds, pairs: pairsOf(kinds) };
  });
  const covered = new Set(given.map(kindsOf).flatMap((kinds) => [...kinds, ...pairsOf(kinds)]));
  const news = (items: readonly string[]): number => items.filter((item) => !covered.has(item)).length;
  return Array.from({ length: count }, () => {
    const gains = plans.map((plan) => ({ plan, kinds: news(plan.kinds), pairs: news(plan.pairs) }));
    const { plan } = gains.sort((a, b) => b.kinds - a.kinds || b.pairs - a.pairs)[0]!;
    for (const item of [...plan.kinds, ...plan.pairs]) covered.add(item);
    return plan.seed;
  });
}
