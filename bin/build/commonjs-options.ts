/** What the CommonJS bundles for Node.js have in common, in both packages. */
import type { BuildOptions } from 'esbuild';
import { HOST_REQUIRE, hostDependencies } from './host-dependencies.ts';
import { HOST_GLOBAL, NODE_GLOBALS } from './jsdom.ts';

const URL_OF_BUNDLE = "const urlOfBundle = require('node:url').pathToFileURL(__filename).href;";

export const COMMONJS_OPTIONS: BuildOptions = {
  format: 'cjs',
  plugins: [hostDependencies],
  define: { ...NODE_GLOBALS, 'import.meta.url': 'urlOfBundle' },
  banner: { js: [HOST_GLOBAL, HOST_REQUIRE, URL_OF_BUNDLE].join('\n') },
};
