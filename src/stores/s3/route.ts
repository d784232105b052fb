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
export function routeOf(ca: string | undefined, { env, warn }: S3Context): Route {
  const direct = ca === undefined ? {} : { ca };
  const hasProxy = PROXY_VARIABLES.some((name) => variableIn(env, name) !== undefined);
  if (!hasProxy || env.NODE_USE_ENV_PROXY !== '1') return direct;
  // The flag and the agents' option came with the same versions.
  if (process.allowedNodeEnvironmentFlags.has('--use-env-proxy')) return { ...direct, proxyEnv: { ...env } };
  warn(
    `Node.js ${process.versions.node} cannot use a proxy, so requests go to the bucket directly. ` +
      'NODE_USE_ENV_PROXY needs Node.js 22.21, or 24.5 or later.',
  );
  return direct;
}

/** Node.js quotes the whole URL of a proxy that refuses a tunnel, including its user and password. */
export function withoutProxyLogin(message: string): string {
  return message.replace(/\/\/\S*@/g, '//');
}
