/** Serves the metrics of a long-running command for Prometheus. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Counter, Gauge, Registry } from 'prom-client';
import { UsageError } from '../../src/base/usage-error.ts';
import { parseAddress } from '../../src/config/config.ts';
import { ADDRESS } from '../../src/config/text.ts';

export interface MetricsServer {
  readonly port: number;
  close(): void;
}

/** The value of each metric, or its values by topic. */
type Readings<Name extends string> = Readonly<Record<Name, number | Iterable<readonly [string, number]>>>;

function render<Name extends string>(helps: Readonly<Record<Name, string>>, readings: Readings<Name>): Promise<string> {
  const registry = new Registry();
  for (const name of Object.keys(helps) as Name[]) {
    const value: Readings<string>[string] = readings[name];
    const labelNames = typeof value === 'number' ? [] : ['topic'];
    const options = { name, help: helps[name], labelNames, registers: [registry] };
    const metric = name.endsWith('_total') ? new Counter(options) : new Gauge(options);
    if (typeof value === 'number') metric.inc(value);
    else for (const [topic, each] of value) metric.inc({ topic }, each);
  }
  return registry.metrics();
}

/** @param address The `host:port` of --metrics. @param helps The help text of each metric. */
export async function serveMetrics<Name extends string>(
  address: string,
  helps: Readonly<Record<Name, string>>,
  read: () => Readings<Name>,
): Promise<MetricsServer> {
  if (!new RegExp(ADDRESS).test(address)) throw new UsageError(`--metrics must be host:port, not '${address}'`);
  const server = createServer(async (request, response) => {
    const isFound = request.url === '/metrics';
    response.writeHead(isFound ? 200 : 404, { 'content-type': 'text/plain; version=0.0.4' });
    response.end(isFound ? await render(helps, read()) : 'The metrics are at /metrics.\n');
  });
  server.listen(parseAddress(address));
  await once(server, 'listening');
  return { port: (server.address() as AddressInfo).port, close: () => void server.close() };
}
