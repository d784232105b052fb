/**
 * Writes the package `logdrive-client` to a folder: the client of `logdrive`, for applications that only connect.
 * `npm run client-package` writes it to dist/client-package, after `npm run build`.
 */
import { copyFile, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type BuildOptions, build } from 'esbuild';
import { bullmqBundles } from './bullmq.ts';
import { COMMON_OPTIONS, ROOT } from './bundles.ts';
import { COMMONJS_OPTIONS } from './commonjs-options.ts';
import { copyDeclarations } from './declarations.ts';

/** The entry modules, relative to src, by subpath of the package. */
const ENTRIES = { index: 'client/index', tokens: 'client/tokens/index', webhook: 'client/webhook/index' };
/** These have bundles of their own, so that no other entry point loads BullMQ. */
const BULLMQ_ENTRIES = { bullmq: 'bullmq/index', 'bullmq-register': 'bullmq/register' };
const ALL_ENTRIES = { ...ENTRIES, ...BULLMQ_ENTRIES };
type Entry = keyof typeof ALL_ENTRIES;

/** @param at `root` is the directory of package.json, with a finished build. `outDir` is replaced. */
export async function writeClientPackage(at: { readonly root: string; readonly outDir: string }): Promise<void> {
  const { root, outDir } = at;
  await rm(outDir, { recursive: true, force: true });
  await mkdir(outDir, { recursive: true });
  const common: BuildOptions = {
    ...COMMON_OPTIONS,
    absWorkingDir: root,
    // Names are kept for stack traces.
    minifyIdentifiers: true,
    keepNames: true,
    lineLimit: 400,
  };
  await build({
    ...common,
    entryPoints: Object.fromEntries(Object.entries(ENTRIES).map(([name, path]) => [name, `src/${path}.ts`])),
    outdir: outDir,
    // Splitting makes all entry points share the same error classes.
    splitting: true,
    format: 'esm',
  });
  await build({
    ...common,
    ...COMMONJS_OPTIONS,
    stdin: {
      contents: Object.values(ENTRIES)
        .map((path) => `export * from './src/${path}.ts';`)
        .join(''),
      resolveDir: root,
      sourcefile: 'all.js',
    },
    outfile: join(outDir, 'all.cjs'),
  });
  await build({ ...common, outdir: outDir, ...bullmqBundles('./index.js', '.js') });
  await build({ ...common, outdir: outDir, ...bullmqBundles('./all.cjs', '.cjs') });
  await copyFile(join(root, 'dist/browser/client.js'), join(outDir, 'browser.js'));
  await copyFile(join(root, 'dist/commonjs/browser.cjs'), join(outDir, 'browser.cjs'));
  await copyFile(join(root, 'LICENSE'), join(outDir, 'LICENSE'));
  await copyFile(join(root, 'bin/build/client-package.md'), join(outDir, 'README.md'));
  const entries = [...Object.values(ALL_ENTRIES), 'client/browser'];
  await copyDeclarations({ from: join(root, 'dist/src'), to: join(outDir, 'types'), entries });
  const manifest = manifestOf(JSON.parse(await readFile(join(root, 'package.json'), 'utf8')));
  await writeFile(join(outDir, 'package.json'), `${JSON.stringify(manifest, undefined, 2)}\n`);
}

interface Manifest {
  readonly [field: string]: unknown;
  readonly dependencies: Readonly<Record<string, string>>;
}

function manifestOf(manifest: Manifest): object {
  const { version, license, engines, repository, dependencies, peerDependencies, peerDependenciesMeta } = manifest;
  const typesOf = (path: string): string => `./types/${path}.d.ts`;
  const entry = (name: Entry): object => {
    const [types, module] = [`./types/${ALL_ENTRIES[name]}.d.cts`, `./${name}.js`];
    const required = { types, 'module-sync': module, default: name in ENTRIES ? './all.cjs' : `./${name}.cjs` };
    return { require: required, types: typesOf(ALL_ENTRIES[name]), default: module };
  };
  const browser = {
    require: {
      types: './types/client/browser.d.cts',
      module: './browser.js',
      'module-sync': './browser.js',
      default: './browser.cjs',
    },
    types: typesOf('client/browser'),
    default: './browser.js',
  };
  return {
    name: 'logdrive-client',
    version,
    description: 'The client of logdrive, a durable, replicated, ordered log.',
    license,
    repository,
    type: 'module',
    engines,
    sideEffects: ['./bullmq-register.js', './bullmq-register.cjs'],
    exports: {
      '.': { browser, ...entry('index') },
      './tokens': entry('tokens'),
      './webhook': entry('webhook'),
      './bullmq': entry('bullmq'),
      './bullmq/register': entry('bullmq-register'),
      './package.json': './package.json',
    },
    types: typesOf(ENTRIES.index),
    typesVersions: {
      '*': {
        tokens: [typesOf(ENTRIES.tokens)],
        webhook: [typesOf(ENTRIES.webhook)],
        bullmq: [typesOf(BULLMQ_ENTRIES.bullmq)],
        'bullmq/register': [typesOf(BULLMQ_ENTRIES['bullmq-register'])],
      },
    },
    dependencies: { protobufjs: dependencies.protobufjs, ws: dependencies.ws },
    peerDependencies,
    peerDependenciesMeta,
  };
}

if (import.meta.main) {
  await writeClientPackage({ root: ROOT, outDir: join(ROOT, 'dist/client-package') });
}
