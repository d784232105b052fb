/**
 * Lets the package `ws` load three modules of Node.js when it first uses them. Loading node:tls parses all root
 * certificates, which takes a tenth of the CPU time of a short command, also without TLS.
 */
import type { Plugin } from 'esbuild';

const namespace = 'on-first-use';

export const onFirstUse: Plugin = {
  name: namespace,
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^(https|tls|zlib)$/ }, ({ path, importer }) =>
      /node_modules[\\/]ws[\\/]/.test(importer) ? { path, namespace } : undefined,
    );
    onLoad({ filter: /./, namespace }, ({ path }) => ({
      contents: `module.exports = new Proxy({}, { get: (_, name) => process.getBuiltinModule('node:${path}')[name] });`,
    }));
  },
};
