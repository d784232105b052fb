/**
 * Lets the CommonJS bundles load the dependencies of package.json within Jest. Its own require() cannot load an ES
 * module such as `jose`, and with jsdom it selects the stub that `ws` has for browsers. In such a sandbox, a bundle
 * therefore uses the require() of Node.js. Elsewhere it calls require() plainly, so that bundlers can follow the call.
 */
import type { Plugin } from 'esbuild';
import { DEPENDENCIES } from './bundles.ts';

/** The code with which such a bundle starts. It defines `hostRequire` only in a sandbox. */
export const HOST_REQUIRE: string = `const mainGlobal = require('node:vm').runInThisContext('globalThis');
const hostRequire = mainGlobal === globalThis ? undefined : mainGlobal.process.getBuiltinModule('node:module').createRequire(__filename);`;

const namespace = 'dependency';

export const hostDependencies: Plugin = {
  name: 'host-dependencies',
  setup({ onResolve, onLoad }) {
    const filter = new RegExp(`^(${DEPENDENCIES.join('|')})(/|$)`);
    onResolve({ filter, namespace: 'file' }, ({ path }) => ({ path, namespace }));
    onLoad({ filter, namespace }, ({ path }) => ({
      contents: `module.exports = hostRequire ? hostRequire('${path}') : require('${path}');`,
    }));
  },
};
