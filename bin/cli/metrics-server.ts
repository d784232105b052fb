/** Serves the metrics of a long-running command for Prometheus. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { UsageError } from '../../src/base/usage-error.ts';
import { parseAddress } from '../../src/config/config.ts';
import { ADDRESS } from '../../src/config/text.ts';

export interface MetricsServer {
  readonly port: number;
  close(): void;
}

/** @param address The `host:port` of --metrics. */
export async function serveMetrics(address: string, metrics: () => string): Promise<MetricsServer> {
  if (!new RegExp(ADDRESS).test(address)) throw new UsageError(`--metrics must be host:port, not '${address}'`);
  const server = createServer((request, response) => {
    const isFound = request.url === '/metrics';
    response.writeHead(isFound ? 200 : 404, { 'content-type': 'text/plain; version=0.0.4' });
    response.end(isFound ? metrics() : 'The metrics are at /metrics.\n');
  });
  server.listen(parseAddress(address));
  await once(server, 'listening');
  return { port: (server.address() as AddressInfo).port, close: () => void server.close() };
}
