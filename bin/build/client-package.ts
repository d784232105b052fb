/**
 * Writes the package `logdrive-client` to a folder: the client of `logdrive`, for applications that only connect. It
 * depends on `ws` alone. `npm run client-package` writes it to dist/client-package, after `npm run build`; tests call
 * the function.
 */
import { copyFile, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { type BuildOptions, build } from 'esbuild';
import { bullmqBundles } from './bullmq.ts';
import { copyDeclarations } from './declarations.ts';
import { HOST_GLOBAL, NODE_GLOBALS } from './jsdom.ts';
import { ROOT } from './bundles.ts';
import { writeNotices } from './notices.ts';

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
    absWorkingDir: root,
    bundle: true,
    platform: 'node',
    target: 'node26',
    external: ['ws'],
    // Names are kept for stack traces.
    minify: true,
    keepNames: true,
    lineLimit: 400,
    metafile: true,
    legalComments: 'eof',
    logLevel: 'warning',
  };
  const clients = await build({
    ...common,
    entryPoints: Object.fromEntries(Object.entries(ENTRIES).map(([name, path]) => [name, `src/${path}.ts`])),
    outdir: outDir,
    // Splitting makes all entry points share the same error classes.
    splitting: true,
    format: 'esm',
    banner: {
      js: "import { createRequire as requireOf } from 'node:module'; const require = requireOf(import.meta.url);",
    },
  });
  await build({
    ...common,
    stdin: {
      contents: Object.values(ENTRIES)
        .map((path) => `export * from './src/${path}.ts';`)
        .join(''),
      resolveDir: root,
      sourcefile: 'all.js',
    },
    outfile: join(outDir, 'all.cjs'),
    format: 'cjs',
    define: { ...NODE_GLOBALS, 'import.meta.url': 'urlOfBundle' },
    banner: { js: `${HOST_GLOBAL} const urlOfBundle = require('node:url').pathToFileURL(__filename).href;` },
  });
  const bullmq = await build({ ...common, outdir: outDir, ...bullmqBundles('./index.js', '.js') });
  await build({ ...common, outdir: outDir, ...bullmqBundles('./all.cjs', '.cjs') });
  await writeNotices(root, outDir, [clients, bullmq]);
  await copyFile(join(root, 'dist/browser/client.js'), join(outDir, 'browser.js'));
  await copyFile(join(root, 'dist/commonjs/browser.cjs'), join(outDir, 'browser.cjs'));
  await copyFile(join(root, 'LICENSE'), join(outDir, 'LICENSE'));
  await copyFile(join(root, 'bin/build/client-package.md'), join(outDir, 'README.md'));
  const entries = [...Object.values(ALL_ENTRIES), 'client/browser'];
  await copyDeclarations({ from: join(root, 'dist/src'), to: join(outDir, 'types'), entries });
  // Both module formats share one set of declarations.
  for (const entry of entries) {
    const shared = JSON.stringify(`./${basename(entry)}.cjs`);
    await writeFile(join(outDir, `types/${entry}.d.ts`), `export * from ${shared};\n`);
  }
  const manifest = manifestOf(JSON.parse(await readFile(join(root, 'package.json'), 'utf8')));
  await writeFile(join(outDir, 'package.json'), `${JSON.stringify(manifest, undefined, 2)}\n`);
}

interface Manifest {
  readonly [field: string]: unknown;
  readonly devDependencies: Readonly<Record<string, string>>;
}

function manifestOf(manifest: Manifest): object {
  const { version, license, engines, repository, devDependencies, peerDependencies, peerDependenciesMeta } = manifest;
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
    dependencies: { ws: devDependencies.ws },
    peerDependencies,
    peerDependenciesMeta,
  };
}

if (import.meta.main) {
  await writeClientPackage({ root: ROOT, outDir: join(ROOT, 'dist/client-package') });
}
