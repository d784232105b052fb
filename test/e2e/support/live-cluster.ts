/**
 * A cluster in this process: whole nodes with real sockets and, where the disk matters, real logs in a temporary
 * directory. A node that is stopped and started again keeps its ports and its directory, as a restarted process would;
 * nodes in memory cannot be restarted and are only ever stopped.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Broker, type BrokerConfig, createBroker } from '../../../src/index.ts';
import type { TestCertificates } from '../../support/certificates.ts';
import { eventually, hasDeadlines } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { withSparseReserve } from './sparse-reserve.ts';

export interface LiveClusterOptions {
  readonly nodes: readonly string[];
  readonly storage: 'memory' | 'disk';
  /** For every node. */
  readonly config?: BrokerConfig;
  /** By node id. */
  readonly zones?: Readonly<Record<string, string>>;
  /** Loopback addresses by node id. The default is 127.0.0.1. */
  readonly hosts?: Readonly<Record<string, string>>;
  /** The host names that the nodes announce to clients, by node id. */
  readonly names?: Readonly<Record<string, string>>;
  /** Turns TLS on. */
  readonly certificates?: TestCertificates;
}

const READY_MS = 15_000;

export class LiveCluster {
  readonly ids: readonly string[];
  readonly #configs: ReadonlyMap<string, BrokerConfig>;
  readonly #running = new Map<string, Broker>();
  readonly #directory: string;

  private constructor(configs: ReadonlyMap<string, BrokerConfig>, directory: string) {
    this.ids = [...configs.keys()];
    this.#configs = configs;
    this.#directory = directory;
  }

  /** Resolves once every node serves. */
  static async start(options: LiveClusterOptions): Promise<LiveCluster> {
    const { nodes, storage, config, zones, hosts, names, certificates } = options;
    const hostOf = (id: string): string => hosts?.[id] ?? '127.0.0.1';
    const ports = await freePorts(2 * nodes.length);
    const addresses = new Map(nodes.map((id, at) => [id, `${hostOf(id)}:${ports[at]}`]));
    const peers = nodes.length === 1 ? {} : Object.fromEntries(addresses);
    const directory = await mkdtemp(join(tmpdir(), 'logdrive-live-'));
    const configs = nodes.map((nodeId, at): [string, BrokerConfig] => [
      nodeId,
      {
        ...config,
        ...(zones && { zone: zones[nodeId]! }),
        ...(certificates && { tls: { dir: certificates.dirOf(nodeId) } }),
        ...(names && { advertise: `${names[nodeId]}:${ports[nodes.length + at]}` }),
        nodeId,
        storage,
        dataDir: join(directory, nodeId),
        listen: `${hostOf(nodeId)}:${ports[nodes.length + at]}`,
        peerListen: addresses.get(nodeId)!,
        peers,
        bootstrap: true,
        log: { level: 'silent' },
      },
    ]);
    if (storage === 'disk') for (const id of nodes) withSparseReserve(join(directory, id));
    const cluster = new LiveCluster(new Map(configs), directory);
    try {
      await Promise.all(nodes.map((id) => cluster.startNode(id)));
      await cluster.ready();
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  get running(): readonly string[] {
    return [...this.#running.keys()];
  }

  /** WebSocket URLs of all nodes, running or not. */
  get urls(): readonly string[] {
    return this.ids.map((id) => `${this.httpUrl(id).replace('http', 'ws')}/v1/ws`);
  }

  node(id: string): Broker {
    const broker = this.#running.get(id);
    if (broker === undefined) throw new Error(`node ${id} is not running`);
    return broker;
  }

  dataDir(id: string): string {
    return join(this.#directory, id);
  }

  httpUrl(id: string): string {
    const { tls, listen, advertise = listen } = this.#configs.get(id)!;
    return `${tls?.dir === undefined ? 'http' : 'https'}://${advertise}`;
  }

  async startNode(id: string): Promise<void> {
    this.#running.set(id, await createBroker(this.#configs.get(id)!));
  }

  /** As SIGTERM, but without draining. */
  async stopNode(id: string): Promise<void> {
    const broker = this.node(id);
    this.#running.delete(id);
    await broker.stop();
  }

  /** Resolves once every running node serves. */
  async ready(): Promise<void> {
    const signal = AbortSignal.timeout(hasDeadlines() ? READY_MS : HANG_MS);
    await Promise.all([...this.#running.values()].map((broker) => broker.ready({ signal })));
  }

  /** Resolves once every running node has applied the appends and trims that give partition 0 these offsets. */
  async applied(topic: string, tail: number, earliest = 0): Promise<void> {
    for (const id of this.running) {
      await eventually(
        async () => {
          const response = await fetch(`${this.httpUrl(id)}/v1/topics/${topic}/records?partition=0&offset=latest`);
          const page = (await response.json()) as { readonly earliest: number; readonly tail: number };
          return page.tail >= tail && page.earliest >= earliest;
        },
        { what: `${id} to have the offsets ${earliest} to ${tail} of ${topic}` },
      );
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.running.map((id) => this.stopNode(id)));
    await rm(this.#directory, { recursive: true, force: true });
  }
}
