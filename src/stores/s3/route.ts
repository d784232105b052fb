/** How connections reach a bucket, and the services that issue its keys. */
import { variableIn } from '../../config/text.ts';
import type { S3Context } from './options.ts';

/** Options for an HTTP agent. */
export interface Route {
  /** The certificates to trust instead of the system's, as PEM. */
  readonly ca?: string;
  /** The variables that name proxies. Node.js interprets them. */
  readonly proxyEnv?: Readonly<Record<string, string | undefined>>;
}

const PROXY_VARIABLES: readonly string[] = ['HTTP_PROXY', 'HTTPS_PROXY', 'http_proxy', 'https_proxy'];

/** Node.js applies NODE_USE_ENV_PROXY only to its global agents, which a store does not use. */
export function routeOf(ca: string | undefined, { env }: S3Context): Route {
  const direct = ca === undefined ? {} : { ca };
  const hasProxy = PROXY_VARIABLES.some((name) => variableIn(env, name) !== undefined);
  return hasProxy && env.NODE_USE_ENV_PROXY === '1' ? { ...direct, proxyEnv: { ...env } } : direct;
}

/** Node.js quotes the whole URL of a proxy that refuses a tunnel, including its user and password. */
export function withoutProxyLogin(message: string): string {
  return message.replace(/\/\/\S*@/g, '//');
}
