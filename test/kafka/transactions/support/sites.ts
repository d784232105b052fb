/** The clusters on which transactional applications run. Each ends with its test. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { onTestFailed, onTestFinished } from 'vitest';
import type { Properties } from '../../../../bench/kafka/apache-kafka.ts';
import { Relay } from '../../../../src/tools/crash-lab/relay.ts';
import { startKafka } from '../../../support/apache-kafka.ts';
import { driverOf, type Target } from '../../clients/drivers.ts';
import { startBalancer } from '../../support/balancer.ts';
import { ListenerCluster, type ListenerClusterOptions } from '../../support/listener-cluster.ts';
import { Program } from '../../support/program.ts';

export const PARTITIONS = 3;

export interface Site extends Target {
  createTopic(name: string): Promise<unknown>;
  /** The settings of librdkafka for a user who may use only the topics, groups and ids that begin with `name`. */
  addUser(name: string): Promise<Properties>;
  /** The committed values of a topic. */
  read(topic: string): Promise<readonly string[]>;
}

export interface LogdriveSite extends Site {
  readonly cluster: ListenerCluster;
  /** Cuts the links between a node and its peers for a while. Clients still reach the node. */
  cutOff(node: string, forMs: number): Promise<void>;
}

type SiteOptions = Pick<ListenerClusterOptions, 'shared' | 'env' | 'flags'>;

/** Three secured nodes. If they advertise one shared address, HAProxy listens there. */
export async function onLogdrive(options: SiteOptions = {}): Promise<LogdriveSite> {
  const flags = ['--kafka-transactions', ...(options.flags ?? [])];
  const links: { readonly ends: readonly string[]; readonly relay: Relay }[] = [];
  const route = async (ends: readonly string[], port: number): Promise<number> => {
    const relay = await Relay.open(port);
    onTestFinished(() => relay.close());
    links.push({ ends, relay });
    return relay.port;
  };
  const cluster = await ListenerCluster.start({ ...options, nodes: 3, isSecure: true, flags, route });
  onTestFinished(() => cluster[Symbol.asyncDispose]());
  onTestFailed(() => console.error(cluster.nodes.map(({ id, log }) => `--- ${id}\n${log.slice(-4_000)}`).join('\n')));
  const balancer = options.shared?.advertise;
  if (balancer !== undefined) await startBalancer(cluster, balancer);
  const { admin } = cluster.client;
  return {
    cluster,
    async cutOff(node, forMs) {
      const cut = links.filter(({ ends }) => ends.includes(node));
      for (const { relay } of cut) for (const direction of ['there', 'back'] as const) relay.cut(direction);
      await sleep(forMs);
      for (const { relay } of cut) relay.heal();
    },
    bootstrap: balancer ?? cluster.bootstrap,
    dir: cluster.dir,
    createTopic: (name) => admin.ensureTopic({ name, partitions: PARTITIONS }),
    async addUser(name) {
      const own = [`${name}*`];
      await admin.setUser({ name, read: own, append: own, manage: own, names: own });
      const { token } = await admin.createToken(name);
      return { ...cluster.adminLogin, 'sasl.username': name, 'sasl.password': token };
    },
    read: async (topic) => (await cluster.read(topic)).map(({ value }) => value),
  };
}

/** One broker, which aborts a transaction soon after its timeout. */
export async function onKafka(): Promise<Site> {
  const kafka = await startKafka({
    properties: { 'transaction.abort.timed.out.transaction.cleanup.interval.ms': 1_000 },
  });
  onTestFinished(async () => await kafka[Symbol.asyncDispose]());
  const target = { bootstrap: kafka.brokers.join(), dir: await mkdtemp(join(tmpdir(), 'logdrive-test-')) };
  onTestFinished(() => rm(target.dir, { recursive: true }));
  // kcat ends only after an empty fetch, so its fetches must not wait for the next record.
  const settings = ['-X', 'isolation.level=read_committed', '-X', 'fetch.wait.max.ms=10'];
  const kcat = ['kcat', '-C', '-e', '-q', '-b', target.bootstrap, ...settings];
  return {
    ...target,
    createTopic: (name) => driverOf('confluent-kafka', target)('create', name).finish(),
    addUser: async () => ({}),
    read: (topic) => new Program('kcat', [...kcat, '-t', topic]).finish(),
  };
}
