/**
 * Build step: bundles the library into dist/lib, and the command line into dist/bin/logdrive.js. Both share the chunks
 * in dist/lib/chunks, so the package has one copy of each ES module. From dist/src, a test would load 1,800 modules for
 * its first broker.
 */
import { rm } from 'node:fs/promises';
import { build } from 'esbuild';
import { COMMON_OPTIONS, ENTRIES, ROOT } from './bundles.ts';
import { commonChunk } from './common-chunk.ts';
import { writeNotices } from './notices.ts';
import { requiredBuiltins } from './required-builtins.ts';

// The names of chunks contain a hash, so old chunks and their cached code would remain.
for (const folder of ['lib', 'bin/compile-cache']) {
  await rm(`${ROOT}dist/${folder}`, { recursive: true, force: true, maxRetries: 3 });
}
const modules = await build({
  ...COMMON_OPTIONS,
  entryPoints: [
    { in: 'bin/logdrive.ts', out: 'bin/logdrive' },
    ...Object.entries(ENTRIES).map(([name, path]) => ({ in: `${path}.ts`, out: `lib/${name}` })),
  ],
  outdir: 'dist',
  chunkNames: 'lib/chunks/[name]-[hash]',
  format: 'esm',
  // All entry points share one copy of each class. Each command is a chunk, which is loaded when the command runs.
  splitting: true,
  plugins: [requiredBuiltins, commonChunk(ROOT)],
  alias: {
    'string-width': './bin/build/text-width.ts',
    // The main file of this package is a UMD module, whose calls of require() esbuild cannot follow.
    'jsonc-parser': 'jsonc-parser/lib/esm/main.js',
  },
  // Source maps are for `npm run bench -- profile`. The package omits them, so the code does not refer to them.
  sourcemap: 'external',
});
await writeNotices(ROOT, `${ROOT}dist/lib`, [modules]);
