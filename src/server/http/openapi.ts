/** Serves the package's docs/openapi.json. It is read at the first request, so that it does not delay the start. */
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { checkNames } from '../../protocol/index.ts';
import type { OpenRoute } from './exchange.ts';

export function openApiRoute(): OpenRoute {
  let document: Promise<Buffer> | undefined;
  const show: OpenRoute['show'] = async ({ query }, reply) => {
    checkNames(query, [], 'parameter');
    document ??= readDocument().catch((error: unknown) => {
      // The next request tries again.
      document = undefined;
      throw error;
    });
    const content = await document;
    return reply.type('application/json; charset=utf-8').send(content);
  };
  return { url: '/openapi.json', show };
}

function readDocument(): Promise<Buffer> {
  const manifest = createRequire(import.meta.url).resolve('logdrive/package.json');
  return readFile(join(manifest, '../docs/openapi.json'));
}
