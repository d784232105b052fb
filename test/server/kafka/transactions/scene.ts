/** A cluster with the topics `orders` and `input`, and a transactional producer. */
import { onTestFinished, vi } from 'vitest';
import { Publisher } from '../../../../src/features/transactions/publisher.ts';
import { type Client, LogError } from '../../../../src/index.ts';
import { SharedCluster, sleep } from '../shared-port/cluster.ts';
import { startNode } from '../support/connect.ts';
import { Transactional } from '../support/transactional.ts';
import type { Wire } from '../support/wire.ts';

export const PORTS = ['ordinary', 'shared'] as const;
export const CONFIG = { kafka: { transactions: true } } as const;

export interface Scene {
  readonly client: Client;
  readonly producer: Transactional;
  /** A connection that is older than all transactions. */
  readonly wire: Wire;
  connect(): Promise<Wire>;
  /** The values in `orders`. */
  stored(): Promise<string[]>;
}

/** Clients begin a connection with a request that has no effect. */
export async function greet(wire: Wire): Promise<Wire> {
  await wire.ask('ApiVersions', {}, 0);
  return wire;
}

/** The connections go to a drained node, which relays every request. */
async function startRelay(config: typeof CONFIG) {
  const cluster = await SharedCluster.start(3, config);
  await cluster.client.admin.run('drainNode', { node: 'n1' });
  return { client: cluster.client, connect: () => greet(cluster.connect('n1')) };
}

export async function begin(port: (typeof PORTS)[number] = 'ordinary', config: typeof CONFIG = CONFIG): Promise<Scene> {
  const { client, connect } = await (port === 'shared' ? startRelay(config) : startNode(config));
  await client.admin.createTopic({ name: 'input' });
  const [wire, own] = [await connect(), await connect()];
  for (const keyType of [0, 1]) await wire.ask('FindCoordinator', { coordinatorKeys: ['any'], keyType });
  await sleep(3_000);
  const stored = async () => {
    const values: string[] = [];
    for await (const { value } of client.topic('orders').subscribe({ to: 'tail' }))
      values.push(`${Buffer.from(value)}`);
    return values;
  };
  return { client, connect, wire, stored, producer: await Transactional.start(own) };
}

/** Stalls all commits after their commit points. @returns the function that lets them continue. */
export function stallCommits(): () => void {
  const spy = vi.spyOn(Publisher.prototype, 'publish').mockRejectedValue(new LogError('NO_LEADER'));
  onTestFinished(() => spy.mockRestore());
  return () => spy.mockRestore();
}
