/** The bundles of the back end for BullMQ. They contain neither BullMQ nor a second copy of the client. */
import type { BuildOptions, Plugin } from 'esbuild';

/** @param client The path of the client's bundle, relative to these. */
export function bullmqBundles(client: string, extension: '.js' | '.cjs'): BuildOptions {
  const siblings: Plugin = {
    name: 'siblings',
    setup({ onResolve }) {
      onResolve({ filter: /\/client\/index\.ts$/ }, () => ({ path: client, external: true }));
      onResolve({ filter: /\/factory\.ts$/ }, ({ importer }) =>
        importer.endsWith('register.ts') ? { path: `./bullmq${extension}`, external: true } : undefined,
      );
    },
  };
  return {
    entryPoints: { bullmq: 'src/bullmq/index.ts', 'bullmq-register': 'src/bullmq/register.ts' },
    format: extension === '.js' ? 'esm' : 'cjs',
    outExtension: { '.js': extension },
    plugins: [siblings],
  };
}
