/** The Node.js client with real nodes, for each fault and each way to reach the cluster. */
import dns from 'node:dns';
import { syncBuiltinESMExports } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, type TestContext, test, vi } from 'vitest';
import { nodePlatform } from '../../../src/client/connection/platform-node.ts';
import { type Client, connect, utf8 } from '../../../src/client/index.ts';
import { testCertificates } from '../../support/certificates.ts';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { HOSTS, Scene, timed } from './support/scene.ts';

type Way = (scene: Scene, context: TestContext) => Promise<Parameters<typeof connect>>;

const WAYS = {
  'a list': async ({ nodes }) => [nodes.map(({ address }) => address)],
  'one address': async ({ first }) => [first.address],
  'a DNS name': async ({ first }, context) => {
    resolveToAllNodes(context, 'localhost');
    return [`localhost:${first.clientPort}`, { discover: false }];
  },
  HAProxy: async (scene) => [await scene.balancer(), { discover: false }],
} satisfies Record<string, Way>;

function resolveToAllNodes(context: TestContext, name: string): void {
  const { lookup } = dns;
  const all = Object.values(HOSTS).map((address) => ({ address, family: 4 }));
  const fake = (host: string, options: dns.LookupOptions, done: () => void): void => {
    if (host === name) process.nextTick(done, null, ...(options.all ? [all] : [HOSTS.n1, 4]));
    else lookup(host, options, done);
  };
  const spy = vi.spyOn(dns, 'lookup').mockImplementation(fake as typeof lookup);
  syncBuiltinESMExports();
  context.onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
}

async function collect(records: AsyncIterable<{ readonly value: string }>, values: string[]): Promise<void> {
  for await (const { value } of records) values.push(value);
}

/**
 * Starts a producer, a reader, a group and a worker. Each has its own client, so that none finds a fault for another.
 * @returns A function that waits until a value has passed all four.
 */
async function startUses(
  context: TestContext,
  ...[servers, options]: Parameters<typeof connect>
): Promise<(value: string) => Promise<void>> {
  // With equal lots, readers start on the first node of a list.
  const random = vi.spyOn(nodePlatform.random, 'next').mockReturnValue(0.5);
  context.onTestFinished(() => random.mockRestore());
  const orders = async () => {
    const client: Client = await eventually(() => connect(servers, options), { what: 'a client' });
    context.onTestFinished(() => client.close());
    return client.topic('orders', utf8);
  };
  const seen = { tail: [] as string[], group: [] as string[], jobs: [] as string[] };
  const loops = [
    collect((await orders()).subscribe({ from: 'earliest' }), seen.tail),
    collect((await orders()).subscribe({ group: 'billing' }), seen.group),
    (await orders()).queue('jobs').work(({ value }) => void seen.jobs.push(value)).closed,
  ];
  const ended = Promise.race(loops).then(() => 'a loop has ended', String);
  const producer = await orders();
  const values: string[] = [];
  return async (value) => {
    values.push(value);
    const arrivals = Object.entries(seen).map(([use, got]) =>
      timed(
        `${value}, ${use}`,
        eventually(() => got.includes(value), { what: use }),
      ),
    );
    // A stall can make an append fail with an unknown outcome, so a value may be stored twice.
    const appended = timed(
      `${value}, append`,
      eventually(() => producer.append({ value }), { what: 'the append' }),
    );
    expect(await Promise.race([ended, Promise.all([appended, ...arrivals]).then(() => 'passed')])).toBe('passed');
    for (const got of Object.values(seen)) expect(new Set(got)).toEqual(new Set(values));
    // Positions and results are saved meanwhile, so that the next fault meets idle clients.
    await sleep(1_500);
  };
}

async function prepare(scene: Scene, client: Client): Promise<void> {
  await scene.addTopic(client, 'orders');
  await client.admin.ensureQueue({ topic: 'orders', name: 'jobs' });
}

test.for([
  ['one address', 'is killed'],
  ['a list', 'hangs'],
  ['a list', 'is cut off'],
  ['a DNS name', 'hangs'],
  ['a DNS name', 'is cut off'],
  ['HAProxy', 'hangs'],
  ['HAProxy', 'is cut off'],
] as const)('clients with %s continue when a node %s', async ([way, fault], context) => {
  const scene = await Scene.start(context);
  await prepare(scene, await scene.bystander());
  const pass = await startUses(context, ...(await (WAYS[way] as Way)(scene, context)));
  await pass('before');
  await scene.whileFirst(fault, () => pass('after'));
});

test('clients with a list continue when each node in turn returns at another address', async (context) => {
  const scene = await Scene.start(context);
  await prepare(scene, await scene.bystander());
  const pass = await startUses(
    context,
    scene.nodes.map(({ address }) => address),
  );
  await pass('before');
  const [clientPort] = (await freePorts(1)) as [number];
  for (const node of scene.nodes) {
    await node.drain();
    node.start({ clientPort });
    await node.ready();
    await pass(`after ${node.id}`);
  }
});

test('clients pass over a leader that returns with an unknown CA, or say that they wait for it', async (context) => {
  await using certificates = await testCertificates(HOSTS);
  const flagsOf = (id: string) => ['--tls-dir', certificates.dirOf(id), '--auth-anonymous', 'yes'];
  const scene = await Scene.start(context, flagsOf);
  const trust = { ca: certificates.ca };
  const bystander = await scene.bystander('wss', trust);
  await prepare(scene, bystander);
  const pass = await startUses(
    context,
    scene.nodes.map(({ address }) => `wss://${address}`),
    trust,
  );
  await pass('before');
  await using _pinned = await eventually(() => connect(`wss://${scene.first.address}`, { ...trust, discover: false }), {
    what: 'a client',
  });
  const warn = vi.spyOn(nodePlatform, 'warn');
  context.onTestFinished(() => warn.mockRestore());
  await using foreign = await testCertificates(HOSTS);
  await scene.first.kill();
  scene.first.start({ flags: [...flagsOf('n1'), '--tls-client-dir', foreign.dirOf('n1')] });
  await scene.first.reportsReady();
  await scene.addTopic(bystander, 'orders');
  await pass('after');
  // After a stall, the reason may still be that the node is down.
  const isNotice = ([line]: readonly string[]) =>
    line!.includes('Waiting for the cluster') && line!.includes(scene.first.address);
  await eventually(() => warn.mock.calls.some(isNotice), { what: 'the notice' });
});
