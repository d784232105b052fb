/** Reports the lag of a mirror for Prometheus. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { parseAddress } from '../../src/config/config.ts';
import { ADDRESS } from '../../src/config/text.ts';
import { UsageError } from '../cli/exit.ts';

const NAME = 'logdrive_mirror_lag_seconds';
const HEAD = `# HELP ${NAME} Time since the copy of a topic had everything that its source has.\n# TYPE ${NAME} gauge\n`;

/** @param address `host:port`. @returns the port, and a function that closes the server. */
export async function serveLag(
  address: string,
  lag: () => ReadonlyMap<string, number>,
): Promise<{ readonly port: number; close(): void }> {
  if (!new RegExp(ADDRESS).test(address)) throw new UsageError(`--metrics must be host:port, not '${address}'`);
  const server = createServer((request, response) => {
    const isFound = request.url === '/metrics';
    response.writeHead(isFound ? 200 : 404, { 'content-type': 'text/plain; version=0.0.4' });
    const rows = [...lag()].map(([topic, seconds]) => `${NAME}{topic="${topic}"} ${seconds}\n`);
    response.end(isFound ? HEAD + rows.join('') : 'The metrics are at /metrics.\n');
  });
  server.listen(parseAddress(address));
  await once(server, 'listening');
  return { port: (server.address() as AddressInfo).port, close: () => void server.close() };
}
