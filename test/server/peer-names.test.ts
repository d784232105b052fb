/** Peers that are configured by name: the name is resolved again for each new link. */
import dns from 'node:dns';
import { isIP } from 'node:net';
import { afterEach, expect, test, vi } from 'vitest';
import { crc32cPortable } from '../../src/protocol/index.ts';
import { PeerLinks } from '../../src/server/peers/links.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { Handler, node } from './support/peer-nodes.ts';
import { realWorld, until } from './support/world.ts';

afterEach(async () => {
  vi.restoreAllMocks();
  await closeAll();
});

const NAME = 'n2.cluster.example';
const realLookup = dns.lookup;

/** What NAME is from now on. */
function resolveTo(...addresses: readonly string[]): void {
  const found = addresses.map((address) => ({ address, family: isIP(address) }));
  const lookup = (name: string, ...rest: readonly unknown[]): void => {
    if (name === NAME) process.nextTick(rest.at(-1) as () => void, null, found);
    else Reflect.apply(realLookup, dns, [name, ...rest]);
  };
  vi.spyOn(dns, 'lookup').mockImplementation(lookup as never);
}

async function listenAt(host: string, port: number): Promise<PeerLinks> {
  const world = realWorld();
  const options = { nodeId: 'n2', peers: { n1: '127.0.0.1:1' }, listen: { host, port }, crc32c: crc32cPortable };
  const links = await PeerLinks.open(world.env, world.metrics, options);
  closeLater(() => links.close());
  links.attach(new Handler('n2'));
  return links;
}

// Other systems have one loopback address.
test('a peer that comes back at another address of its name is found', { tags: 'needs-loopback-range' }, async () => {
  const before = await listenAt('127.0.0.1', 0);
  const { port } = before;
  resolveTo('127.0.0.1');
  const first = await node('n1', { n2: `${NAME}:${port}` });
  first.links.attach(first.handler);
  await until('the link is up', () => first.links.isUp('n2'));
  await before.close();
  await until('the link is down', () => !first.links.isUp('n2'));
  resolveTo('127.0.0.2');
  await listenAt('127.0.0.2', port);
  await until('the link is up again', () => first.links.isUp('n2'));
});

test('a name whose addresses all refuse is reported with a reason', async () => {
  resolveTo('127.0.0.1', '::1');
  const first = await node('n1', { n2: `${NAME}:1` });
  first.links.attach(first.handler);
  await until('the reason is known', () => first.links.list[0]?.lastError !== undefined);
  expect(first.links.list[0]?.lastError).toContain('ECONNREFUSED');
});
