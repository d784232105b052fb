/**
 * `npm run sim -- --suggest FILE` chooses the gate's seeds by coverage per CPU second. It alternates between choosing
 * seeds and running them, until every chosen seed has passed on the current code. FILE keeps the measurements, which
 * a later call takes as estimates. The result has every effect that any measured seed has, because cheap seeds could
 * otherwise draw a kind without doing its work.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { type Candidate, cheapCover, PAIR_SHARE, pairsOf, STRIKING_FAULTS } from './coverage.ts';
import { GATE_SEEDS, MUTANT_SEEDS } from './gate-seeds.ts';
import { KINDS, Plan } from './plan.ts';
import { replayCommand, runSeed } from './run-seed.ts';

const CANDIDATES = 50_000;
/** Factors on the estimate of a seed that has never run: while there is time to try it, and afterward. */
const BIAS = { exploring: 0.8, settling: 20 } as const;

type Measurements = Record<number, { readonly seconds: number; readonly effects: readonly string[] }>;

export async function chooseSeeds(
  file: string,
  minutes: number,
  print: (line: string) => void,
  isInterrupted: () => boolean,
): Promise<number[]> {
  let endMs = Date.now() + minutes * 60_000;
  const measured: Measurements = existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {};
  const plans = Array.from({ length: CANDIDATES }, (_, at) => describe(at + 1));
  const possible = new Set<number>();
  for (const { pairs } of plans) for (const pair of pairs) possible.add(pair);
  const passed = new Set<number>();
  const run = async (seed: number): Promise<void> => {
    if (isInterrupted()) throw new Error(`Interrupted. ${file} has the measurements so far.`);
    measured[seed] = await measure(seed);
    passed.add(seed);
    writeFileSync(file, JSON.stringify(measured));
  };
  for (const seed of GATE_SEEDS) if (measured[seed] === undefined) await run(seed);
  for (;;) {
    const isExploring = Date.now() < endMs;
    const estimate = fitCosts(measured);
    const candidates = plans.map(({ seed, kinds, traits, pairs }): Candidate => {
      const seconds = measured[seed]?.seconds ?? estimate(traits) * (isExploring ? BIAS.exploring : BIAS.settling);
      const effects = measured[seed]?.effects ?? kinds.filter((kind) => STRIKING_FAULTS.includes(kind));
      return { seed, seconds, pairs, items: [...kinds, ...effects.map(effectItem)] };
    });
    const effects = [...STRIKING_FAULTS, ...new Set(Object.values(measured).flatMap((one) => one.effects))];
    const goal = { items: [...KINDS, ...effects.map(effectItem)], pairs: PAIR_SHARE * possible.size };
    const chosen = cheapCover(candidates, goal, MUTANT_SEEDS);
    const seeds = chosen.map(({ seed }) => seed);
    const untried = seeds.filter((seed) => measured[seed] === undefined);
    const due = untried.length > 0 ? untried : seeds.filter((seed) => !passed.has(seed));
    const total = chosen.reduce((sum, { seconds }) => sum + seconds, 0);
    print(`${seeds.length} seeds, about ${Math.round(total)} s of CPU; ${due.length} to run`);
    if (due.length === 0 && !isExploring) return seeds;
    if (due.length === 0) endMs = 0;
    for (const seed of due) await run(seed);
  }
}

const effectItem = (effect: string): string => `effect ${effect}`;

function describe(seed: number) {
  const { kinds, chaosMs, paceMs, cluster } = new Plan({ seed });
  const sizes = Object.entries({ chaosMs, paceMs, nodes: cluster.nodeIds.length, flushMs: cluster.flushMs });
  return { seed, kinds, pairs: pairsOf(kinds), traits: ['', ...sizes.map(String), ...kinds] };
}

async function measure(seed: number): Promise<Measurements[number]> {
  const before = process.cpuUsage();
  const outcome = await runSeed({ seed });
  if (outcome.kind !== 'ok') throw new Error(`A seed fails: ${replayCommand({ seed })}`, { cause: outcome.error });
  const { user, system } = process.cpuUsage(before);
  const { effects } = outcome.report;
  return { seconds: (user + system) / 1e6, effects: Object.keys(effects).filter((name) => effects[name]! > 0) };
}

/** Models the CPU time as a product of one factor per trait, by gradient descent on the logarithms. */
function fitCosts(measured: Measurements): (traits: readonly string[]) => number {
  const weights = new Map<string, number>();
  const logOf = (traits: readonly string[]): number => traits.reduce((sum, one) => sum + (weights.get(one) ?? 0), 0);
  const samples = Object.entries(measured).map(([seed, { seconds }]) => ({ ...describe(Number(seed)), seconds }));
  for (let pass = 0; pass < 50; pass += 1) {
    for (const { traits, seconds } of samples) {
      const step = (Math.log(seconds) - logOf(traits)) / 500;
      // Sizes explain more than any one kind.
      for (const one of traits) weights.set(one, (weights.get(one) ?? 0) + step * (KINDS.includes(one) ? 1 : 10));
    }
  }
  return (traits) => Math.exp(logOf(traits));
}
