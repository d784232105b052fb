/** The connections of a simulated Kafka client. It finds leaders and coordinators as real ones do. */
import { type ApiName, apiOf, Disconnected, type Message, Wire } from '../../server/kafka/support/wire.ts';
import type { SimClient } from '../clients/client-world.ts';

export const TOPIC = 'kafka';
export const GROUP = 'kafka-readers';
export const PARTITIONS: readonly number[] = [0, 1];

type Body = object | ((version: number) => object);
export type Versions = Partial<Record<ApiName, readonly [number, number]>>;
/** What a client says about itself in ApiVersions. */
export interface Software {
  readonly clientSoftwareName: string;
  readonly clientSoftwareVersion: string;
}

/** The first version of ApiVersions that names the client's software. */
const SOFTWARE_VERSION = 3;
/** The versions whose fields the simulated clients use. */
const VERSIONS: Versions = {
  Fetch: [4, 12],
  FindCoordinator: [0, 3],
  OffsetFetch: [2, 7],
  JoinGroup: [5, 9],
};

export class KafkaClient {
  readonly it: SimClient;
  /** Selects the port. */
  readonly #scheme: string;
  readonly #versions: Versions;
  readonly #software: Software | undefined;
  readonly #wires = new Map<string, Wire>();

  constructor(it: SimClient, scheme: 'kafka' | 'kafka-shared', versions: Versions = {}, software?: Software) {
    this.#versions = { ...VERSIONS, ...versions };
    this.#software = software;
    this.#scheme = scheme;
    this.it = it;
  }

  /** Returns undefined if the connection fails, or is closed because the response is late. */
  ask(node: string, name: ApiName, body: Body, waitMs = 0): Promise<Message> {
    return this.#askOn(this.wireTo(node), name, body, waitMs);
  }

  /** Abandons a connection while a request is stuck in it. @returns the function that lets the request arrive. */
  holdBack(node: string, name: ApiName, body: object): () => void {
    const wire = this.wireTo(node);
    this.#wires.delete(node);
    return () => void (wire.isClosed || this.#askOn(wire, name, body, 0).then(wire.close));
  }

  async #askOn(wire: Wire, name: ApiName, body: Body, waitMs: number): Promise<Message> {
    const { random, process, world } = this.it;
    const [first, last] = this.#versions[name] ?? [apiOf(name).first, apiOf(name).last];
    const timeoutMs = waitMs + Math.max(random.pick([500, 3_000]), world.slowRequestMs ?? 0);
    const timer = process.env.timers.after(timeoutMs, wire.close);
    this.it.countOperation();
    try {
      const version = first + random.below(last - first + 1);
      return await wire.ask(name, typeof body === 'function' ? body(version) : body, version);
    } catch (error) {
      return noResponse(error);
    } finally {
      timer.cancel();
    }
  }

  wireTo(node: string): Wire {
    const wire = this.#wires.get(node);
    return wire?.isClosed === false ? wire : this.#open(node);
  }

  leaderOf(partition: number, name: string = TOPIC): Promise<string | undefined> {
    return this.#find('Metadata', { topics: [{ name }] }, ({ topics, brokers }) => {
      return brokers.find(({ nodeId }: Message) => nodeId === topics[0].partitions[partition]?.leaderId)?.host;
    });
  }

  coordinator(key: string = GROUP, keyType = 0): Promise<string | undefined> {
    return this.#find('FindCoordinator', { key, keyType }, ({ host }) => host || undefined);
  }

  close(): void {
    for (const wire of this.#wires.values()) wire.close();
  }

  async #find(
    name: ApiName,
    body: object,
    hostIn: (response: Message) => string | undefined,
  ): Promise<string | undefined> {
    const { random, world } = this.it;
    await this.it.sleep(10 + random.below(100));
    const response = await this.ask(random.pick([...world.cluster.nodes.keys()]), name, body);
    return response && hostIn(response);
  }

  #open(node: string): Wire {
    const socket = this.it.world.cluster.clients.open(this.it.process, `${this.#scheme}://${node}`);
    let unsent: Uint8Array[] | undefined = [];
    const close = (): void => {
      if (!wire.isClosed) socket.close(1000, '');
      wire.onClose();
    };
    const wire = new Wire((bytes) => (unsent === undefined ? socket.send([bytes]) : unsent.push(bytes)), close);
    socket.onOpen = () => {
      if (!wire.isClosed) socket.send(unsent!);
      unsent = undefined;
    };
    socket.onMessage = (bytes) => wire.onData(Buffer.from(bytes));
    socket.onClose = () => wire.onClose();
    this.#wires.set(node, wire);
    if (this.#software !== undefined) void wire.ask('ApiVersions', this.#software, SOFTWARE_VERSION).catch(noResponse);
    return wire;
  }
}

/** @throws any error but that of a closed connection. */
function noResponse(error: unknown): undefined {
  if (!(error instanceof Disconnected)) throw error;
  return undefined;
}
