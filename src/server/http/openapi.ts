/** Serves the package's docs/openapi.json. It is read at the first request, so that it does not delay the start. */
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { checkNames, LogError } from '../../protocol/index.ts';
import type { OpenRoute } from './exchange.ts';

/** The errors of a program that was bundled without the package. A CommonJS bundle has no `import.meta.url`. */
const MISSING_CODES: ReadonlySet<unknown> = new Set(['MODULE_NOT_FOUND', 'ENOENT', 'ERR_INVALID_ARG_VALUE']);

export function openApiRoute(): OpenRoute {
  let document: Promise<Buffer> | undefined;
  const show: OpenRoute['show'] = async ({ query }, reply) => {
    checkNames(query, [], 'parameter');
    document ??= readDocument().catch((error: unknown) => {
      // The next request tries again.
      document = undefined;
      if (!MISSING_CODES.has((error as NodeJS.ErrnoException).code)) throw error;
      const what = 'This node lacks docs/openapi.json of the logdrive package: keep the package out of your bundle.';
      throw new LogError('NOT_FOUND', what, { cause: error });
    });
    const content = await document;
    return reply.type('application/json; charset=utf-8').send(content);
  };
  return { url: '/openapi.json', show };
}

async function readDocument(): Promise<Buffer> {
  const manifest = createRequire(import.meta.url).resolve('logdrive/package.json');
  return await readFile(join(manifest, '../docs/openapi.json'));
}
