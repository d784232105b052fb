/** What the bundles of both module formats have in common. */
import { fileURLToPath } from 'node:url';
import type { BuildOptions } from 'esbuild';

export const ROOT: string = fileURLToPath(new URL('../../', import.meta.url));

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

export const COMMON_OPTIONS: BuildOptions = {
  absWorkingDir: ROOT,
  bundle: true,
  metafile: true,
  platform: 'node',
  target: 'node26',
  // Smaller code loads faster. Names are kept for stack traces, and line breaks because Node.js prints the line of an
  // error.
  minifyWhitespace: true,
  minifySyntax: true,
  lineLimit: 120,
  legalComments: 'eof',
  logLevel: 'warning',
};
