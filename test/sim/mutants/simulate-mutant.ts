/**
 * Simulates mutants: bundles the simulator with the mistake in it and runs seeds in another process, until one fails
 * or the limits are reached. The seed that failed must pass without the mistake, or it proves nothing.
 */
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { type BuildContext, context, type Plugin } from 'esbuild';
import { type Mutant, patch } from './mutant.ts';
import { type SeedFailure, SimulatorProcess } from './simulator-process.ts';
import type { Search } from './worker.ts';

export interface Limits {
  readonly firstSeed: number;
  readonly seeds: number;
  /** CPU time after which no further seed begins. */
  readonly minutes: number;
  /** Only seeds that have these kinds of faults and clients switched on; undefined: all. */
  readonly kinds?: string | undefined;
}

export type Verdict =
  | ({ readonly kind: 'found' } & SeedFailure)
  /** That many seeds ran and passed. */
  | { readonly kind: 'survived'; readonly seeds: number };

export class MutantSimulator {
  readonly #root: string;
  readonly #folder = mkdtempSync(join(tmpdir(), 'logdrive-mutants-'));
  /** The results without a mutant, by search. One seed often finds several mutants. */
  readonly #baselines = new Map<string, SeedFailure | undefined>();
  /** The bundler parses only the files that have changed since its last bundle. */
  #bundler: BuildContext<{ write: false }> | undefined;
  /** The mutant that the bundler applies. */
  #applied: Mutant | undefined;
  /** The process without a mutant. It is kept, because a seed takes twice as long in a new process. */
  #unchanged: SimulatorProcess | undefined;

  constructor(root: string) {
    this.#root = root;
    // The bundle does not contain packages: Node.js looks for them from the folder of the bundle.
    symlinkSync(join(root, 'node_modules'), join(this.#folder, 'node_modules'));
  }

  /**
   * A seed that also fails without the mutant is a bug in the product or in the simulator: `onRealFailure` gets it.
   * @throws Error when the changed code uses a name that does not exist.
   */
  async simulate(
    mutant: Mutant,
    { minutes, ...limits }: Limits,
    onRealFailure: (seed: number, failure: string) => void,
  ): Promise<Verdict> {
    const bundle = await this.#bundle(mutant);
    const { regions, losses, alone } = mutant;
    const mode = { regions: regions !== undefined, losses: losses !== undefined, alone };
    const kinds = [...(losses ?? regions ?? []), ...(limits.kinds?.split(',') ?? [])];
    const end = limits.firstSeed + limits.seeds;
    let passed = 0;
    for (let firstSeed = limits.firstSeed; firstSeed < end;) {
      const changed = new SimulatorProcess(bundle);
      const search = { ...mode, kinds, firstSeed, seeds: end - firstSeed, minutes };
      const found = await changed.search(search, () => passed++).finally(() => changed.close());
      if (found === undefined) break;
      // The bundler does not check names, and the code around the mistake may have changed.
      if (found.failure.includes('ReferenceError')) throw new Error(`${mutant.id} does not run: ${found.failure}`);
      const without = await this.#baseline({ ...mode, kinds: [], firstSeed: found.seed, seeds: 1, minutes });
      if (without === undefined) return { kind: 'found', ...found };
      onRealFailure(found.seed, without.failure);
      firstSeed = found.seed + 1;
    }
    return { kind: 'survived', seeds: passed };
  }

  async close(): Promise<void> {
    await this.#unchanged?.close();
    await this.#bundler?.dispose();
    rmSync(this.#folder, { recursive: true });
  }

  async #baseline(search: Search): Promise<SeedFailure | undefined> {
    const key = JSON.stringify(search);
    if (!this.#baselines.has(key)) {
      if (!this.#unchanged?.isRunning) this.#unchanged = new SimulatorProcess(await this.#bundle(undefined));
      this.#baselines.set(key, await this.#unchanged.search(search));
    }
    return this.#baselines.get(key);
  }

  /** Bundles the simulator with the mutant, or with the unchanged code, and returns the path of the bundle. */
  async #bundle(mutant: Mutant | undefined): Promise<string> {
    this.#applied = mutant;
    this.#bundler ??= await context({
      absWorkingDir: this.#root,
      entryPoints: ['test/sim/mutants/worker.ts'],
      write: false,
      bundle: true,
      platform: 'node',
      format: 'esm',
      target: 'node26',
      packages: 'external',
      logLevel: 'error',
      plugins: [this.#patching()],
    });
    const { outputFiles } = await this.#bundler.rebuild();
    const path = join(this.#folder, mutant === undefined ? 'unchanged.mjs' : 'changed.mjs');
    writeFileSync(path, outputFiles[0]!.contents);
    return path;
  }

  #patching(): Plugin {
    return {
      name: 'mutant',
      setup: (build) =>
        build.onLoad({ filter: /\/(src|storage|bin)\/.*\.ts$/ }, ({ path }) => {
          const file = relative(this.#root, path);
          if (!this.#applied?.edits.some((edit) => edit.file === file)) return undefined;
          return { contents: patch(readFileSync(path, 'utf8'), file, this.#applied), loader: 'ts' };
        }),
    };
  }
}
