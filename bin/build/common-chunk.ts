/**
 * Keeps the modules that most commands need in few chunks. esbuild makes a chunk for each set of entry points that
 * reach a module, and Node.js resolves every import between chunks, which takes longer than running their code. With
 * this plugin, all lazily loaded modules reach the common modules, which therefore have the same set.
 */
import { join, relative } from 'node:path';
import type { Plugin } from 'esbuild';

const PARSER = ['bin/run-command.ts'];
const CLIENT = ['bin/cli/open-client.ts', 'bin/cli/documents.ts', 'bin/cli/moves.ts'];
/** The modules that a node loads. They do not get the client, which would only take a node's memory. */
const OF_NODE = /^src\/(?!client\/)|^bin\/commands\/serve\.ts$/;

const namespace = 'common-chunk';
const quoted = (path: string): string => JSON.stringify(`./${path}`);

export function commonChunk(root: string): Plugin {
  return {
    name: namespace,
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /^\..*\.ts$/ }, ({ kind, path, resolveDir }) =>
        kind === 'dynamic-import'
          ? { path: relative(root, join(resolveDir, path)).replaceAll('\\', '/'), namespace }
          : undefined,
      );
      onLoad({ filter: /./, namespace }, ({ path }) => {
        const imports = [...PARSER, ...(OF_NODE.test(path) ? [] : CLIENT)].map((common) => `import ${quoted(common)};`);
        return { contents: `${imports.join('')} export * from ${quoted(path)};`, resolveDir: root };
      });
    },
  };
}
