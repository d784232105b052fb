/**
 * Build step: bundles the library into dist/lib. From dist/src, a test would load 1,800 modules for its first broker.
 * The package has only the declarations of dist/src. Native modules are not part of any bundle.
 *
 * The library is also bundled as dist/commonjs for Jest, whose own require() cannot load ES modules. Node.js loads
 * dist/lib for require() as well (`module-sync` in package.json), so a process never has two copies of the client.
 */
import { rm } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { type BuildOptions, build, type Plugin, type StdinOptions } from 'esbuild';
import { bullmqBundles } from './bullmq.ts';
import { copyDeclarations } from './declarations.ts';
import { HOST_GLOBAL, IS_JSDOM, NODE_GLOBALS, WEB_GLOBALS } from './jsdom.ts';
import { writeNotices } from './notices.ts';

/** The entry modules, by the names of their files in dist/lib. */
const ENTRIES = {
  index: 'src/index',
  testing: 'src/testing/index',
  client: 'src/client/index',
  tokens: 'src/client/tokens/index',
  webhook: 'src/client/webhook/index',
  bullmq: 'src/bullmq/index',
  'bullmq-register': 'src/bullmq/register',
};

const root = fileURLToPath(new URL('../../../', import.meta.url));
// Files of an earlier build would be published.
for (const folder of ['lib', 'commonjs']) await rm(`${root}dist/${folder}`, { recursive: true, force: true });

const common: BuildOptions = {
  absWorkingDir: root,
  bundle: true,
  metafile: true,
  platform: 'node',
  target: 'node26',
  minifyWhitespace: true,
  minifySyntax: true,
  lineLimit: 120,
  legalComments: 'eof',
  logLevel: 'warning',
};

const modules = await build({
  ...common,
  entryPoints: Object.entries(ENTRIES).map(([out, path]) => ({ in: `${path}.ts`, out })),
  outdir: 'dist/lib',
  chunkNames: 'chunks/[name]-[hash]',
  format: 'esm',
  // All entry points share one copy of each class.
  splitting: true,
  // The loggers, prom-client and ws call require(). A banner that defines it would break the applications that bundle
  // the library as CommonJS.
  external: ['@node-rs/crc32', 'bullmq', 'jose', 'pino', 'pino-pretty', 'prom-client', 'ws'],
});
await writeNotices(root, `${root}dist/lib`, [modules]);

/** The test broker returns clients, whose errors must be instances of the class that `logdrive/client` exports. */
const sharedClient: Plugin = {
  name: 'shared-client',
  setup({ onResolve, onLoad }) {
    const namespace = 'shared-client';
    onResolve({ filter: /\/client\/index\.ts$/ }, () => ({ path: 'client', namespace }));
    onResolve({ filter: /./, namespace }, ({ path }) => ({ path, external: true }));
    // With jsdom, `logdrive/client` is the browser client, which lacks only the platform of Node.js.
    const contents = `module.exports = { ...require('./client.cjs'), ...(${IS_JSDOM} && require('logdrive/client')) };`;
    onLoad({ filter: /./, namespace }, () => ({ contents }));
  },
};

const commonJs: BuildOptions = {
  ...common,
  outdir: 'dist/commonjs',
  outExtension: { '.js': '.cjs' },
  format: 'cjs',
  external: ['@node-rs/crc32'],
  define: { ...NODE_GLOBALS, 'import.meta.url': 'urlOfBundle' },
  banner: { js: `${HOST_GLOBAL} const urlOfBundle = require('node:url').pathToFileURL(__filename).href;` },
};

/** One module with the exports of several entry points, which then share their code and their classes. */
function allOf(...entries: readonly string[]): StdinOptions {
  const contents = entries.map((entry) => `export * from './${entry}.ts';`).join('');
  return { contents, resolveDir: root, sourcefile: 'entries.js' };
}

const clients = await build({
  ...commonJs,
  stdin: allOf(ENTRIES.client, ENTRIES.tokens, ENTRIES.webhook),
  entryNames: 'client',
});
const broker = await build({
  ...commonJs,
  stdin: allOf(ENTRIES.index, ENTRIES.testing),
  entryNames: 'broker',
  plugins: [sharedClient],
});
const bullmq = await build({
  ...commonJs,
  ...bullmqBundles('./client.cjs', '.cjs'),
});
await build({
  ...commonJs,
  entryPoints: { browser: 'dist/browser/client.js' },
  platform: 'browser',
  target: 'es2022',
  define: WEB_GLOBALS,
  banner: { js: `'use strict'; ${HOST_GLOBAL}` },
});
await writeNotices(root, `${root}dist/commonjs`, [clients, broker, bullmq]);
await copyDeclarations({
  from: `${root}dist`,
  to: `${root}dist/commonjs/types`,
  entries: [...Object.values(ENTRIES), 'src/client/browser'],
});
