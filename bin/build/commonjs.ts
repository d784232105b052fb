/**
 * Build step: bundles the library as dist/commonjs for Jest, whose own require() cannot load ES modules. Node.js loads
 * dist/lib for require() as well (`module-sync` in package.json), so a process never has two copies of the client.
 */
import { rm } from 'node:fs/promises';
import { type BuildOptions, build, type Plugin, type StdinOptions } from 'esbuild';
import { bullmqBundles } from './bullmq.ts';
import { COMMON_OPTIONS, ENTRIES, ROOT } from './bundles.ts';
import { COMMONJS_OPTIONS } from './commonjs-options.ts';
import { hostDependencies } from './host-dependencies.ts';
import { HOST_GLOBAL, IS_JSDOM, WEB_GLOBALS } from './jsdom.ts';
import { writeNotices } from './notices.ts';

// Files of an earlier build would be published.
await rm(`${ROOT}dist/commonjs`, { recursive: true, force: true });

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
  ...COMMON_OPTIONS,
  ...COMMONJS_OPTIONS,
  outdir: 'dist/commonjs',
  outExtension: { '.js': '.cjs' },
};

/** One module with the exports of several entry points, which then share their code and their classes. */
function allOf(...entries: readonly string[]): StdinOptions {
  const contents = entries.map((entry) => `export * from './${entry}.ts';`).join('');
  return { contents, resolveDir: ROOT, sourcefile: 'entries.js' };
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
  plugins: [hostDependencies, sharedClient],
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
await writeNotices(ROOT, `${ROOT}dist/commonjs`, [clients, broker, bullmq]);
