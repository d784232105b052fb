/** What the bundles of both module formats have in common. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { BuildOptions } from 'esbuild';

export const ROOT: string = fileURLToPath(new URL('../../', import.meta.url));

const { dependencies, peerDependencies } = JSON.parse(readFileSync(`${ROOT}package.json`, 'utf8'));

/** No bundle for Node.js contains these packages, so an application can audit and replace them. */
export const DEPENDENCIES: readonly string[] = Object.keys(dependencies);

/** The entry modules of the library, by the names of their files in dist/lib. */
export const ENTRIES = {
  index: 'src/index',
  testing: 'src/testing/index',
  client: 'src/client/index',
  tokens: 'src/client/tokens/index',
  webhook: 'src/client/webhook/index',
  bullmq: 'src/bullmq/index',
  'bullmq-register': 'src/bullmq/register',
} as const;

export const BROWSER_ENTRY = 'src/client/browser';

export const COMMON_OPTIONS: BuildOptions = {
  absWorkingDir: ROOT,
  bundle: true,
  metafile: true,
  platform: 'node',
  target: 'node26',
  external: [...DEPENDENCIES, ...Object.keys(peerDependencies)],
  // Smaller code loads faster. Names are kept for stack traces, and line breaks because Node.js prints the line of an
  // error.
  minifyWhitespace: true,
  minifySyntax: true,
  lineLimit: 120,
  legalComments: 'eof',
  logLevel: 'warning',
};
