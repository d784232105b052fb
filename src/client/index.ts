/** The client for Node.js: `logdrive/client`. */
import { type Client, connectWith } from './client.ts';
import { withEnvironment } from './connection/environment.ts';
import type { ConnectOptions } from './connection/options.ts';
import { nodePlatform } from './connection/platform-node.ts';

/**
 * Connects to a cluster. `servers` lists one or more nodes as `host:port`, `ws://` or `http://` addresses, in an array
 * or separated by commas.
 * @throws LogError CONNECTION if no node responds within `connectTimeoutMs`.
 */
export async function connect(
  servers: string | URL | readonly (string | URL)[],
  options: ConnectOptions = {},
): Promise<Client> {
  return await connectWith(nodePlatform, servers, withEnvironment(options));
}

export { nodePlatform } from './connection/platform-node.ts';
export * from './exports.ts';
