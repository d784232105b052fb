/**
 * Supplies the modules of Node.js that CommonJS dependencies require(), because an ES module has no such function. A
 * banner that defines it would break the applications that bundle the library as CommonJS.
 *
 * The package `ws` gets three of them when it first uses them. Loading node:tls parses all root certificates, which
 * takes a tenth of the CPU time of a short command, also without TLS.
 */
import { isBuiltin } from 'node:module';
import type { Plugin } from 'esbuild';

const WS_FOLDER = /node_modules[\\/]ws[\\/]/;
const ON_FIRST_USE = ['https', 'tls', 'zlib'];

const builtin = (name: string): string => `process.getBuiltinModule('node:${name}')`;

export const requiredBuiltins: Plugin = {
  name: 'required-builtins',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^[\w:/]+$/ }, ({ kind, path, importer }) => {
      if (kind !== 'require-call' || !isBuiltin(path)) return undefined;
      const name = path.replace(/^node:/, '');
      const isDeferred = ON_FIRST_USE.includes(name) && WS_FOLDER.test(importer);
      return { path: name, namespace: isDeferred ? 'on-first-use' : 'builtin' };
    });
    onLoad({ filter: /./, namespace: 'builtin' }, ({ path }) => ({ contents: `module.exports = ${builtin(path)};` }));
    onLoad({ filter: /./, namespace: 'on-first-use' }, ({ path }) => ({
      contents: `module.exports = new Proxy({}, { get: (_, name) => ${builtin(path)}[name] });`,
    }));
  },
};
