/** Chooses the shared Kafka ports. The user has not asked for these numbers, so a port that is taken is no error. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server } from 'node:net';

/** @returns an address for each wanted port, with another port in place of one that is unavailable or reserved. */
export async function freeAddresses(wanted: readonly number[], reserved: readonly number[]): Promise<string[]> {
  const probes = await Promise.all(
    wanted.map((port) => probe(reserved.includes(port) ? 0 : port).catch(() => probe(0))),
  );
  const addresses = probes.map((server) => `127.0.0.1:${(server.address() as AddressInfo).port}`);
  await Promise.all(probes.map((server) => once(server.close(), 'close')));
  return addresses;
}

async function probe(port: number): Promise<Server> {
  const server = createServer((socket) => socket.destroy());
  await once(server.listen(port, '127.0.0.1'), 'listening');
  return server;
}
