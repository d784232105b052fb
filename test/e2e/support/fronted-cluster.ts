/**
 * Three nodes on virtual time, whose every connection passes a relay, so that a node can fail in ways that its own
 * process does not allow. Clients reach them directly, by one DNS name, or through a load balancer.
 */
import dns from 'node:dns';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type LookupFunction, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { type Broker, createBroker } from '../../../src/index.ts';
import { freePorts } from '../../support/free-ports.ts';
import { withSparseReserve } from './sparse-reserve.ts';

export const IDS: readonly string[] = ['n1', 'n2', 'n3'];

/** TLS needs real time, so an `untrusted` node sends bytes that fail a handshake as permanently as a wrong CA. */
export type NodeState = 'up' | 'killed' | 'hung' | 'cut off' | 'untrusted';

interface Node {
  readonly id: string;
  readonly port: number;
  readonly peerPort: number;
  readonly isMovable: boolean;
  state: NodeState;
  /** The port of its relay for clients, which it announces. */
  front: number;
  broker: Broker | undefined;
}

interface Link {
  /** One node for the connection of a client, and two for peers. */
  readonly nodes: readonly Node[];
  readonly sockets: readonly Socket[];
}

export class FrontedCluster {
  readonly #nodes: readonly Node[];
  readonly #directory: string;
  readonly #links = new Set<Link>();
  readonly #closers: (() => unknown)[] = [];

  private constructor(ports: readonly number[], directory: string, movable: readonly string[]) {
    this.#nodes = IDS.map((id, at) => ({
      id,
      port: ports[at]!,
      peerPort: ports[at + 3]!,
      isMovable: movable.includes(id),
      state: 'up',
      front: 0,
      broker: undefined,
    }));
    this.#directory = directory;
  }

  /** @param movable The nodes that move() may restart. The others keep their logs in memory. */
  static async start(movable: readonly string[] = []): Promise<FrontedCluster> {
    const directory = await mkdtemp(join(tmpdir(), 'logdrive-fronted-'));
    const cluster = new FrontedCluster(await freePorts(6), directory, movable);
    onTestFinished(() => cluster.#stop());
    await Promise.all(cluster.#nodes.map((node) => cluster.#start(node)));
    return cluster;
  }

  address(id: string): string {
    return `127.0.0.1:${this.#node(id).front}`;
  }

  /** A name that resolves to all nodes, always in the same order. */
  async dnsName(): Promise<string> {
    const addresses = IDS.map((_, at) => ({ address: `127.0.0.${at + 1}`, family: 4 }));
    const { lookup } = dns;
    const resolve: LookupFunction = (host, options, done) =>
      host === 'cluster.test' ? void setImmediate(done, null, addresses) : lookup(host, options, done);
    Reflect.set(dns, 'lookup', resolve);
    this.#closers.unshift(() => Reflect.set(dns, 'lookup', lookup));
    return `cluster.test:${await this.#relay(({ localAddress }) => [this.#node(`n${localAddress!.at(-1)}`)])}`;
  }

  /** A balancer that always picks the first node in service, and takes one out `noticeMs` after it has failed. */
  async balancer(noticeMs: number): Promise<string> {
    const upMs = new Map(IDS.map((id) => [id, performance.now()]));
    const checks = setInterval(() => {
      for (const { id, state } of this.#nodes) if (state === 'up') upMs.set(id, performance.now());
    }, 100);
    this.#closers.push(() => clearInterval(checks));
    const isInService = ({ id }: Node): boolean => performance.now() - upMs.get(id)! < noticeMs;
    return `127.0.0.1:${await this.#relay(() => [this.#nodes.find(isInService) ?? { ...this.#nodes[0]!, state: 'killed' }])}`;
  }

  set(id: string, state: NodeState): void {
    const node = this.#node(id);
    node.state = state;
    if (state === 'hung' || state === 'cut off') return;
    // A silent link has lost bytes, so it cannot continue when its node is back.
    for (const { nodes, sockets } of this.#links) {
      if (nodes.includes(node) && (state !== 'up' || nodes.length > 1)) for (const socket of sockets) socket.destroy();
    }
  }

  /** Restarts a node at a new address. The old one stays silent, as that of a deleted machine does. */
  async move(id: string): Promise<void> {
    const node = this.#node(id);
    if (!node.isMovable) throw new Error(`${id} would lose its logs: name it in start()`);
    await node.broker!.drain();
    await node.broker!.stop();
    await this.#start(node);
  }

  #node(id: string): Node {
    return this.#nodes[IDS.indexOf(id)]!;
  }

  async #start(node: Node): Promise<void> {
    const front: number = await this.#relay(() => [front === node.front ? node : { ...node, state: 'hung' }]);
    node.front = front;
    const peers: Record<string, string> = {};
    for (const peer of this.#nodes) peers[peer.id] = `127.0.0.1:${await this.#relay(() => [peer, node])}`;
    node.broker = await createBroker({
      nodeId: node.id,
      ...(node.isMovable ? { dataDir: withSparseReserve(join(this.#directory, node.id)) } : { storage: 'memory' }),
      listen: `127.0.0.1:${node.port}`,
      advertise: this.address(node.id),
      auth: { anonymous: 'yes' },
      peerListen: `127.0.0.1:${node.peerPort}`,
      peers,
      http: { origins: ['http://cluster.test'] },
      bootstrap: true,
      log: { level: 'silent' },
    });
    await node.broker.ready();
  }

  /** @param route Returns the target, followed by the caller if that is a peer. */
  async #relay(route: (socket: Socket) => readonly Node[]): Promise<number> {
    const server = createServer((socket) =>
      this.#link(
        socket.on('error', () => undefined),
        route(socket),
      ),
    );
    await once(server.listen(0, '0.0.0.0'), 'listening');
    this.#closers.push(() => server.close());
    return (server.address() as AddressInfo).port;
  }

  #link(near: Socket, nodes: readonly Node[]): unknown {
    const isOfPeers = nodes.length > 1;
    const has = (wanted: NodeState): boolean => nodes.some(({ state }) => state === wanted);
    const isSilent = (): boolean => has('hung') || (isOfPeers && has('cut off'));
    if (has('killed')) return near.destroy();
    if (has('untrusted') && !isOfPeers) return near.end('\x15\x03\x03');
    const far = connect(nodes[0]![isOfPeers ? 'peerPort' : 'port'], '127.0.0.1').on('error', () => undefined);
    for (const [from, to] of [
      [near, far],
      [far, near],
    ] as const) {
      from.on('data', (bytes) => isSilent() || to.write(bytes)).on('close', () => isSilent() || to.end());
    }
    return this.#links.add({ nodes, sockets: [near, far] });
  }

  async #stop(): Promise<void> {
    for (const id of IDS) this.set(id, 'killed');
    await Promise.all(this.#nodes.map(({ broker }) => broker?.stop()));
    for (const close of this.#closers) close();
    await rm(this.#directory, { recursive: true });
  }
}
