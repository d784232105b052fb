/**
 * Keeps the modules that most commands need in few chunks. esbuild makes a chunk for each set of entry points that
 * reach a module, and Node.js resolves every import between chunks, which takes longer than running their code. With
 * this plugin, all lazily loaded modules reach the common modules, which therefore have the same set.
 */
import { join, relative } from 'node:path';
import type { Plugin } from 'esbuild';

const PARSER = ['bin/run-command.ts'];
const CLIENT = ['bin/cli/open-client.ts', 'bin/cli/documents.ts', 'bin/cli/moves.ts'];
const SERVER = ['src/server/index.ts'];
/** The parts of a node that it loads on demand. They also run in the library, which must not load the parser. */
const OF_NODE = /^src\/(?!client\/)/;

const namespace = 'common-chunk';
const quoted = (path: string): string => JSON.stringify(`./${path}`);

function commonModulesOf(path: string): readonly string[] {
  if (OF_NODE.test(path)) return SERVER;
  // The client would only take a node's memory.
  return path === 'bin/commands/serve.ts' ? PARSER : [...PARSER, ...CLIENT];
}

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
        const imports = commonModulesOf(path).map((common) => `import ${quoted(common)};`);
        return { contents: `${imports.join('')} export * from ${quoted(path)};`, resolveDir: root };
      });
    },
  };
}
