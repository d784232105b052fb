/** Connects a program on a node's machine, which reads the address and the node's own token from the data directory. */
import { type Client, connectWith } from './client.ts';
import type { ConnectOptions } from './connection/options.ts';
import { nodePlatform } from './connection/platform-node.ts';
import { openPinnedSocket } from './connection/socket-node.ts';

export interface LocalNode {
  readonly url: string;
  /** SHA-256 of its certificate, which may be for other names of this machine. Absent: it has none. */
  readonly fingerprint?: string | undefined;
  /** The node's own token, which other nodes do not accept. */
  readonly token: string;
}

export function connectToLocalNode(
  { url, fingerprint, token }: LocalNode,
  options: Omit<ConnectOptions, 'auth' | 'ca' | 'discover' | 'plaintext'>,
): Promise<Client> {
  const platform =
    fingerprint === undefined
      ? nodePlatform
      : { ...nodePlatform, openSocket: (address: string) => openPinnedSocket(address, fingerprint) };
  // Plaintext is safe here, because the token stays on this machine.
  return connectWith(platform, url, { ...options, auth: { token }, discover: false, plaintext: true });
}
