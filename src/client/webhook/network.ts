/** Host names and connections, as the system of a Node.js process has them. */
import { lookup } from 'node:dns/promises';
import { connect, isIP, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';

/** Name resolution and dialing. Tests use an implementation that opens no connection. */
export interface Network {
  /** All addresses of a host name. */
  resolve(host: string): Promise<readonly string[]>;
  /** Connects to one of the addresses. They were checked: the name is not resolved a second time. */
  dial(target: Target): Promise<Duplex>;
}

export interface Target {
  readonly host: string;
  readonly port: number;
  readonly addresses: readonly string[];
}

/** The time limit for connecting: the operating system would try for minutes. */
const CONNECT_MS = 10_000;

export const systemNetwork: Network = {
  async resolve(host) {
    return (await lookup(host, { all: true })).map(({ address }) => address);
  },

  dial({ host, port, addresses }) {
    const known = addresses.map((address) => ({ address, family: isIP(address) }));
    return new Promise<Socket>((resolve, reject) => {
      const socket = connect({
        host,
        port,
        lookup: (_host, _options, callback) => callback(null, known),
        // Tries the next address when one does not answer; lookup() is then to return all of them.
        autoSelectFamily: true,
        noDelay: true,
        timeout: CONNECT_MS,
      });
      socket.once('timeout', () => socket.destroy(new Error(`no connection to ${host} within ${CONNECT_MS} ms`)));
      // This listener stays: later errors reach the request as well, and must not end the process.
      socket.on('error', reject);
      socket.once('connect', () => {
        socket.setTimeout(0);
        resolve(socket);
      });
    });
  },
};
