/** One node that Kafka clients reach only through a relay, so that a test sees their connections and traffic. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { ListenerCluster } from '../support/listener-cluster.ts';
import type { Target } from './drivers.ts';

export interface MeteredNode extends Target, AsyncDisposable {
  readonly cluster: ListenerCluster;
  /** Every connection of a client so far. */
  readonly sockets: readonly Socket[];
}

export async function startMeteredNode(options: { readonly isSecure?: boolean } = {}): Promise<MeteredNode> {
  const relay = createServer({ noDelay: true }).listen(0, '127.0.0.1');
  await once(relay, 'listening');
  const bootstrap = `127.0.0.1:${(relay.address() as AddressInfo).port}`;
  const flags = ['--kafka-advertise', bootstrap, '--kafka-fetch-codecs', 'gzip,snappy,lz4,zstd'];
  const cluster = await ListenerCluster.start({ ...options, nodes: 1, flags });
  const sockets: Socket[] = [];
  relay.on('connection', (client) => {
    sockets.push(client);
    const node = connect({ host: '127.0.0.1', port: cluster.kafkaPorts[0]!, noDelay: true });
    client.on('error', () => node.destroy()).pipe(node);
    node.on('error', () => client.destroy()).pipe(client);
  });
  const stop = async (): Promise<void> => {
    relay.close();
    await cluster[Symbol.asyncDispose]();
  };
  return { cluster, sockets, bootstrap, dir: cluster.dir, [Symbol.asyncDispose]: stop };
}

export function bytesSentOn(sockets: readonly Socket[]): number {
  return sockets.reduce((sum, socket) => sum + socket.bytesRead, 0);
}
