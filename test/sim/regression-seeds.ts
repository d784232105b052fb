/** seeds.txt: the seeds that once found a fault of the product, as options of a run. */
import { readFileSync } from 'node:fs';
import type { SimulationOptions } from './simulation.ts';

export interface RegressionSeed {
  readonly options: SimulationOptions;
  readonly reason: string;
  /** The test that shows the same fault without the simulator. `title` is the beginning of its title. */
  readonly directedTest: { readonly file: string; readonly title: string };
}

export const SEEDS = 'test/sim/seeds.txt';

/** Every tenth seed runs in the gate, and the others in the long suite. */
export function regressionSeeds(tier: 'gate' | 'long'): RegressionSeed[] {
  return readSeeds(SEEDS).filter((_, at) => (at % 10 === 0) === (tier === 'gate'));
}

/** @throws Error that names the line that cannot be read, or lacks its reason or its directed test. */
export function readSeeds(path: string): RegressionSeed[] {
  const lines = readFileSync(path, 'utf8').split('\n');
  return lines.flatMap((line, at) => (line === '' || line.startsWith('#') ? [] : [parse(line, at + 1)]));
}

function parse(line: string, number: number): RegressionSeed {
  const match = /^(\d+)((?: +--regions| +--losses| +--[a-z-]+ \S+)*) +# (\S.*) # (\S+): (\S.*)$/.exec(line);
  if (match === null) throw new Error(`${SEEDS}, line ${number}: not "seed [options] # fault # file: title": ${line}`);
  const [, seed, flags = '', reason, file, title] = match;
  const flag = (name: string): string | undefined => new RegExp(`--${name} (\\S+)`).exec(flags)?.[1];
  const [without, chaosMs, nodes] = [flag('without'), flag('chaos-ms'), flag('nodes')];
  return {
    options: {
      seed: Number(seed),
      ...(flags.includes('--regions') && { regions: true }),
      ...(flags.includes('--losses') && { losses: true }),
      ...(without === undefined ? {} : { without: without.split(',') }),
      ...(chaosMs === undefined ? {} : { chaosMs: Number(chaosMs) }),
      ...(nodes === undefined ? {} : { nodes: Number(nodes) }),
    },
    reason: reason!,
    directedTest: { file: file!, title: title! },
  };
}
