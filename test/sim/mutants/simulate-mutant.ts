/**
 * Simulates one mutant: bundles the simulator with the mistake in it and runs seeds in another process, until one fails
 * or the limits are reached. The seed that failed must pass without the mistake, or it proves nothing.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { createInterface } from 'node:readline';
import { build, type Plugin } from 'esbuild';
import { type Mutant, patch } from './mutant.ts';
import { HANG_SIGNAL } from './watchdog.ts';
import type { Mode, SeedReport } from './worker.ts';

export interface Limits {
  readonly firstSeed: number;
  readonly seeds: number;
  /** CPU time after which no further seed begins. */
  readonly minutes: number;
  /** Only seeds that have these kinds of faults and clients switched on; undefined: all. */
  readonly kinds?: string | undefined;
}

export type Verdict =
  | { readonly kind: 'found'; readonly seed: number; readonly failure: string }
  /** That many seeds ran and passed. */
  | { readonly kind: 'survived'; readonly seeds: number };

/** How one process of the simulator ended. */
type Ending = Extract<Verdict, { kind: 'found' }> | { readonly kind: 'survived' };

/** The endings without a mutant, by bundle, kind of run and seed. One seed often finds several mutants. */
const baselines = new Map<string, Ending>();

/** Creates the folder for simulateMutant(). The caller removes it. */
export async function createFolder(root: string): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'logdrive-mutants-'));
  // The bundle does not contain packages: Node.js looks for them from the folder of the bundle.
  await symlink(join(root, 'node_modules'), join(folder, 'node_modules'));
  return folder;
}

/** Bundles the simulator with the mutant, or with the unchanged code, into `outfile`. */
async function bundle(root: string, outfile: string, mutant: Mutant | undefined): Promise<void> {
  await build({
    absWorkingDir: root,
    entryPoints: ['test/sim/mutants/worker.ts'],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    target: 'node20',
    packages: 'external',
    logLevel: 'error',
    plugins: [patching(root, mutant)],
  });
}

function patching(root: string, mutant: Mutant | undefined): Plugin {
  const files = new Set(mutant?.edits.map(({ file }) => file));
  return {
    name: 'mutant',
    setup(build) {
      build.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
        const file = relative(root, path);
        if (!files.has(file)) return undefined;
        return { contents: patch(await readFile(path, 'utf8'), file, mutant), loader: 'ts' };
      });
    },
  };
}

/**
 * A seed that also fails without the mutant is a bug in the product or in the simulator: `onRealFailure` gets it.
 * @throws Error when the changed code uses a name that does not exist.
 */
export async function simulateMutant(
  root: string,
  folder: string,
  mutant: Mutant,
  limits: Limits,
  onRealFailure: (seed: number, failure: string) => void,
): Promise<Verdict> {
  const outfile = join(folder, `${mutant.id}.mjs`);
  await bundle(root, outfile, mutant);
  const end = limits.firstSeed + limits.seeds;
  let passed = 0;
  for (let firstSeed = limits.firstSeed; firstSeed < end; ) {
    const verdict = await run(outfile, mutant, { ...limits, firstSeed, seeds: end - firstSeed }, () => passed++);
    if (verdict.kind === 'survived') break;
    // The bundler does not check names, and the code around the mistake may have changed.
    if (verdict.failure.includes('ReferenceError')) throw new Error(`${mutant.id} does not run: ${verdict.failure}`);
    const unchanged = join(folder, 'unchanged.mjs');
    if (!existsSync(unchanged)) await bundle(root, unchanged, undefined);
    const key = `${unchanged} ${modeOf(mutant)} ${verdict.seed}`;
    const without =
      baselines.get(key) ?? (await run(unchanged, mutant, { ...limits, firstSeed: verdict.seed, seeds: 1 }));
    baselines.set(key, without);
    if (without.kind === 'survived') return verdict;
    onRealFailure(verdict.seed, without.failure);
    firstSeed = verdict.seed + 1;
  }
  return { kind: 'survived', seeds: passed };
}

function modeOf({ regions, losses, alone }: Mutant): string {
  return JSON.stringify({ regions: regions !== undefined, losses: losses !== undefined, alone } satisfies Mode);
}

/** Runs a bundle over seeds, at low priority. */
function run(
  bundleFile: string,
  mutant: Mutant,
  { firstSeed, seeds, minutes, kinds }: Limits,
  onPassed?: () => void,
): Promise<Ending> {
  return new Promise((resolve, reject) => {
    const args = [
      '-n',
      '10',
      'sh',
      'test/sim/node.sh',
      bundleFile,
      String(firstSeed),
      String(seeds),
      modeOf(mutant),
      ...(mutant.losses ?? mutant.regions ?? []),
      ...(kinds?.split(',') ?? []),
    ];
    const child = spawn('nice', args, { stdio: ['ignore', 'pipe', 'pipe'] });
    let last: SeedReport | undefined;
    let errorOutput = '';
    let isOutOfTime = false;
    const nextSeed = (): number => (last === undefined ? firstSeed : last.seed + 1);
    createInterface({ input: child.stdout }).on('line', (line) => {
      last = JSON.parse(line) as SeedReport;
      if (last.isSkipped === false) onPassed?.();
      if (last.failure !== undefined || last.cpuMs < minutes * 60_000) return;
      isOutOfTime = true;
      child.kill('SIGKILL');
    });
    child.stderr.on('data', (bytes: Buffer) => {
      errorOutput = `${errorOutput}${bytes}`.slice(-8_000);
    });
    child.on('error', reject);
    child.on('close', (code, signal) => {
      if (last?.failure !== undefined) resolve({ kind: 'found', seed: last.seed, failure: last.failure });
      else if (code === 0 || isOutOfTime) resolve({ kind: 'survived' });
      else if (signal === HANG_SIGNAL)
        resolve({ kind: 'found', seed: nextSeed(), failure: 'liveness: the run does not end' });
      // Node.js aborts when its heap is full. Other signals come from outside, and say nothing about the mutant.
      else if (signal !== null && signal !== 'SIGABRT') reject(new Error(`${signal} ended the run of ${mutant.id}`));
      else resolve({ kind: 'found', seed: nextSeed(), failure: `crash: ${errorLineIn(errorOutput)}` });
    });
  });
}

/** The line of the error output that names the error. */
function errorLineIn(errorOutput: string): string {
  const lines = errorOutput.split('\n').map((line) => line.trim());
  return lines.find((line) => /^\w*(Error|Violation)\b/.test(line)) ?? `the process ended: ${lines.join(' ').trim()}`;
}
