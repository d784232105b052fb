/** The client for browsers. bin/build/browser-client.ts bundles it into one file without dependencies. */
import { type Client, connectWith } from './client.ts';
import type { ConnectOptions } from './connection/options.ts';
import { browserPlatform } from './connection/platform-browser.ts';

/**
 * Connects to a cluster by the address of one or more of its nodes (`host:port`, `ws://`, `http://`; a string may hold
 * several, separated by commas).
 * @throws LogError CONNECTION when no node answered within connectTimeoutMs.
 */
export function connect(
  servers: string | URL | readonly (string | URL)[],
  options: ConnectOptions = {},
): Promise<Client> {
  return connectWith(browserPlatform, servers, options);
}

export { browserPlatform } from './connection/platform-browser.ts';
export * from './exports.ts';
