/**
 * The released versions, built from the history of this repository with the dependencies that are installed here. Tests
 * use them for what has to keep working: their data, nodes, clients and commands.
 *
 * A build takes about a second and is cached in node_modules/.cache.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { copyFile, mkdir, mkdtemp, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { type BuildOptions, buildSync } from 'esbuild';
import { PREVIOUS_RELEASE } from '../../src/protocol/feature-level.ts';

/** The entry points of the package, with today's types: programs written against a release compile with these too. */
interface Modules {
  logdrive: typeof import('../../src/index.ts');
  'logdrive/client': typeof import('../../src/client/index.ts');
  'logdrive/tokens': typeof import('../../src/client/tokens/index.ts');
  'logdrive/webhook': typeof import('../../src/client/webhook/index.ts');
  'logdrive/testing': typeof import('../../src/testing/index.ts');
  'logdrive/bullmq': typeof import('../../src/bullmq/index.ts');
}

export type ModuleName = keyof Modules;

/** The source file of each entry point, without its extension. */
export const MODULE_PATHS: Readonly<Record<ModuleName, string>> = {
  logdrive: 'src/index',
  'logdrive/client': 'src/client/index',
  'logdrive/tokens': 'src/client/tokens/index',
  'logdrive/webhook': 'src/client/webhook/index',
  'logdrive/testing': 'src/testing/index',
  'logdrive/bullmq': 'src/bullmq/index',
};
const ALL_MODULES = Object.keys(MODULE_PATHS) as ModuleName[];
const MODULES_BEFORE_0_7 = ALL_MODULES.filter((name) => name !== 'logdrive/bullmq');

/** The tables that declare the commands, configuration keys, metrics, errors and operations of a version. */
export type Tables = Pick<typeof import('../../bin/command-list.ts'), 'COMMANDS'> &
  Pick<typeof import('../../bin/cli/command.ts'), 'GLOBAL_FLAGS'> &
  Pick<typeof import('../../src/config/keys.ts'), 'CONFIG_KEYS'> &
  Pick<typeof import('../../src/base/metrics.ts'), 'METRICS'> &
  Pick<typeof import('../../src/protocol/index.ts'), 'ERROR_TABLE'> &
  Partial<Pick<typeof import('../../src/protocol/index.ts'), 'OPERATIONS'>>;

const COMMON_TABLE_FILES = ['./bin/command-list.ts', './src/protocol/index.ts'];
const TABLE_FILES = [...COMMON_TABLE_FILES, './src/config/keys.ts', './src/base/metrics.ts'];
const EARLY_TABLE_FILES = [...COMMON_TABLE_FILES, './src/config-keys.ts', './src/metrics.ts'];

interface Release {
  readonly commit: string;
  /** The file that replaces the package string-width in the bundle. */
  readonly textWidth: string;
  /** The file with the flags that all commands have. */
  readonly globalFlags: string;
  /** The files with the other tables. */
  readonly tables: readonly string[];
  readonly modules: readonly ModuleName[];
}

/** The layout of a release's source since 0.7.0. */
const LAYOUT = {
  textWidth: './bin/build/text-width.ts',
  globalFlags: './bin/cli/command.ts',
  tables: TABLE_FILES,
  modules: ALL_MODULES,
};
const LAYOUT_0_4 = { ...LAYOUT, modules: MODULES_BEFORE_0_7 };
const LAYOUT_0_2 = { ...LAYOUT_0_4, tables: EARLY_TABLE_FILES };
const LAYOUT_0_1 = {
  textWidth: './bin/text-width.ts',
  globalFlags: './bin/command.ts',
  tables: EARLY_TABLE_FILES,
  modules: ['logdrive', 'logdrive/client'],
} as const;

export type Version = `0.${1 | 2 | 3 | 4 | 5 | 6 | 7 | 8 | 9 | 10 | 11 | 12}.0`;

const RELEASES: Readonly<Record<Version, Release>> = {
  '0.1.0': { commit: '1eaa5c1d4163751bc2d9f9c8eaa404059ede02f4', ...LAYOUT_0_1 },
  '0.2.0': { commit: 'dd9967bfa4384f1787e1ef2691650a63a8ad6bdc', ...LAYOUT_0_2 },
  '0.3.0': { commit: 'b13f5f27f1490f9baf29b1d81a5ae7c502f3386d', ...LAYOUT_0_2 },
  '0.4.0': { commit: '6db9cbe5bd2f980e79c86f0b81eeac7a110b5749', ...LAYOUT_0_4 },
  '0.5.0': { commit: 'f2d455de441e7444d862cd05b70ea27ec4457bbc', ...LAYOUT_0_4 },
  '0.6.0': { commit: '99585b749b14470ee3c402dd62e49d7c9e881005', ...LAYOUT_0_4 },
  '0.7.0': { commit: '2ce1a4f88a30748b756b9c65c8c582029c6d12bc', ...LAYOUT },
  '0.8.0': { commit: '013c8c3ae785812b67d0380885da3119f2f6217b', ...LAYOUT },
  '0.9.0': { commit: '57717f81d54960bf398ea196dd1421e42fe7e411', ...LAYOUT },
  '0.10.0': { commit: '0c875a3e7cad17b9d74eac9733d11ef68ac49893', ...LAYOUT },
  '0.11.0': { commit: '557c54635ce7230217b9983525512f0ea01a5636', ...LAYOUT },
  '0.12.0': { commit: 'e857234d6336e26035fcd6cfbfe664bb80014ab9', ...LAYOUT },
};

/** Oldest first. */
export const VERSIONS = Object.keys(RELEASES) as readonly Version[];

/** The only release whose programs, clients and nodes work with today's. Of the others, only the data must open. */
export const PREVIOUS: Version = PREVIOUS_RELEASE;

/** The latest release whose nodes are refused. */
export const BEFORE_PREVIOUS: Version = VERSIONS[VERSIONS.indexOf(PREVIOUS) - 1]!;

export function commitOf(version: Version): string {
  return RELEASES[version].commit;
}

/** For test.runIf(). False in a clone without history (`git clone --depth 1`), and where git is not installed. */
export const hasReleased: boolean = ((): boolean => {
  try {
    execFileSync('git', ['cat-file', '-e', `${RELEASES['0.1.0'].commit}^{commit}`], { stdio: 'ignore' });
    return true;
  } catch {
    return false;
  }
})();

export class Released {
  readonly version: Version;
  /** The entry points that this version has. */
  readonly modules: readonly ModuleName[];
  /** The command line of this version, in place of dist/bin/logdrive.cjs. */
  readonly executable: string;
  readonly #dir: string;

  private constructor(version: Version, dir: string) {
    this.version = version;
    this.modules = RELEASES[version].modules;
    this.executable = join(dir, 'dist/bin/logdrive.cjs');
    this.#dir = dir;
  }

  static async build(version: Version = PREVIOUS): Promise<Released> {
    const dir = join(CACHE, `${version}-${await cacheKey()}`);
    if (!existsSync(dir)) await buildInto(dir, RELEASES[version]);
    return new Released(version, dir);
  }

  module<Name extends ModuleName>(name: Name): Promise<Modules[Name]> {
    return import(pathToFileURL(join(this.#dir, 'dist', `${MODULE_PATHS[name]}.js`)).href);
  }

  client(): Promise<Modules['logdrive/client']> {
    return this.module('logdrive/client');
  }

  /** The command line as a function, for test/support/command.ts. It exists since 0.3.0. */
  async commandLine(): Promise<typeof import('../../bin/run-command.ts').runCommand> {
    return (await import(pathToFileURL(join(this.#dir, 'dist/bin/run-command.js')).href)).runCommand;
  }

  tables(): Promise<Tables> {
    return import(pathToFileURL(join(this.#dir, 'dist/tables.js')).href);
  }

  /** A file of this version's repository. */
  file(path: string): string {
    return execFileSync('git', ['show', `${RELEASES[this.version].commit}:${path}`], { encoding: 'utf8' });
  }
}

const CACHE = resolve('node_modules/.cache/logdrive-released');

/** A build is outdated when the dependencies or this file change. */
async function cacheKey(): Promise<string> {
  const hash = createHash('sha256');
  for (const path of ['package-lock.json', 'test/support/released.ts']) hash.update(await readFile(path));
  return hash.digest('hex').slice(0, 12);
}

/** The directory appears complete or not at all, so test files may build the same version concurrently. */
async function buildInto(dir: string, release: Release): Promise<void> {
  await mkdir(CACHE, { recursive: true });
  const sources = await mkdtemp(join(tmpdir(), 'logdrive-released-'));
  const output = await mkdtemp(join(CACHE, 'building-'));
  try {
    const files = ['package.json', 'tsconfig.json', 'bin', 'docs', 'src', 'storage'];
    const archive = execFileSync('git', ['archive', release.commit, ...files], { maxBuffer: 1024 ** 3 });
    execFileSync('tar', ['-x', '-C', sources], { input: archive });
    await symlink(resolve('node_modules'), join(sources, 'node_modules'));
    const tables = [...release.tables, release.globalFlags].map((path) => `export * from '${path}';\n`);
    await writeFile(join(sources, 'tables.ts'), tables.join(''));
    await bundle(sources, output, release);
    await copyFile(join(sources, 'package.json'), join(output, 'package.json'));
    await rename(output, dir).catch((error) => {
      if (!existsSync(dir)) throw error;
    });
  } finally {
    for (const each of [sources, output]) await rm(each, { recursive: true, force: true });
  }
}

const REQUIRE =
  "import { createRequire as createRequireOfBundle } from 'node:module'; const require = createRequireOfBundle(import.meta.url);";

/** The build step of a release, as far as tests need it. It blocks, so that tests on virtual time can use it. */
async function bundle(sources: string, output: string, { textWidth, modules }: Release): Promise<void> {
  const common: BuildOptions = {
    absWorkingDir: sources,
    bundle: true,
    platform: 'node',
    target: 'node26',
    // The releases import zstddec only on a Node.js that lacks zstd, so it need not be installed.
    external: ['@node-rs/crc32', 'bullmq', 'zstddec'],
    logLevel: 'error',
  };
  const paths = ['bin/logdrive', 'tables', ...modules.map((name) => MODULE_PATHS[name])];
  if (existsSync(join(sources, 'bin/run-command.ts'))) paths.push('bin/run-command');
  buildSync({
    ...common,
    entryPoints: Object.fromEntries(paths.map((path) => [path, `${path}.ts`])),
    outdir: join(output, 'dist'),
    splitting: true,
    format: 'esm',
    // The main file of jsonc-parser is a UMD module, whose calls of require() esbuild cannot follow.
    alias: { 'string-width': textWidth, 'jsonc-parser': 'jsonc-parser/lib/esm/main.js' },
    banner: { js: REQUIRE },
  });
  // The executable sets flags of the process before it loads the command line, which stays a separate file.
  const executable = join(sources, 'bin/logdrive.cts');
  await writeFile(executable, (await readFile(executable, 'utf8')).replace("'./logdrive.ts'", "'./logdrive.js'"));
  buildSync({
    ...common,
    entryPoints: [executable],
    outfile: join(output, 'dist/bin/logdrive.cjs'),
    format: 'cjs',
    external: ['./logdrive.js'],
  });
}
