/** Serves docs/openapi.json. It is imported, so that bundlers include it, but only on demand, for a faster start. */
import { checkNames } from '../../protocol/index.ts';
import type { OpenRoute } from './exchange.ts';

export function openApiRoute(): OpenRoute {
  let content: Buffer | undefined;
  const show: OpenRoute['show'] = async ({ query }, reply) => {
    checkNames(query, [], 'parameter');
    const { default: document } = await import('../../../docs/openapi.json', { with: { type: 'json' } });
    content ??= Buffer.from(`${JSON.stringify(document, undefined, 2)}\n`);
    return reply.type('application/json; charset=utf-8').send(content);
  };
  return { url: '/openapi.json', show };
}
