/** Whole nodes with only the shared port, on virtual time, with links and disks that a test can break. */
import net from 'node:net';
import { expect, onTestFinished } from 'vitest';
import type { Timers } from '../../../../src/base/env.ts';
import type { Store } from '../../../../src/base/store.ts';
import { type Client, connect } from '../../../../src/client/index.ts';
import { type ConfigInput, configOf } from '../../../../src/config/config.ts';
import { createLogger, NodeServer, nodeEnv } from '../../../../src/server/index.ts';
import { SimNetwork } from '../../../../src/testing/sim-network.ts';
import { FaultyDisk } from '../../../broker/support/faulty-disk.ts';
import { Wire } from '../support/wire.ts';

const ROOT_TOKEN = `ld_${'0'.repeat(16)}_${'A'.repeat(43)}`;
export const DISK_BYTES: number = 2 ** 40;

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

const kafkaPortOf = (id: string) => 9_100 + Number(id.slice(1));
export const addressOf = (id: string): string => `127.0.0.1:${4_500 + Number(id.slice(1))}`;

export class SharedCluster {
  readonly ids: readonly string[];
  readonly network: SimNetwork;
  readonly disks: Map<string, FaultyDisk> = new Map();
  readonly servers: Map<string, NodeServer> = new Map();
  readonly lines: string[] = [];
  client!: Client;
  readonly #config: ConfigInput;
  readonly #store: Store | undefined;
  /** What each hung node does when it continues. */
  readonly #deferred = new Map<string, (() => void)[]>();

  /** The cluster has the topic `orders`, with one partition for each node. */
  static async start(nodes: number, config: ConfigInput = {}, store?: Store): Promise<SharedCluster> {
    const cluster = new SharedCluster(nodes, config, store);
    const { ids, network, servers, lines } = cluster;
    const redial = setInterval(() => {
      for (const a of servers.keys()) for (const b of servers.keys()) if (a < b) network.connect(a, b);
    }, 100);
    onTestFinished(async () => {
      clearInterval(redial);
      await cluster.client?.close();
      await Promise.all(ids.map((id) => cluster.kill(id)));
      expect(lines.filter((line) => line.includes('internal error'))).toEqual([]);
    });
    await Promise.all(ids.map((id) => cluster.startNode(id)));
    await sleep(1_000);
    cluster.client = await connect(ids.map(addressOf), config.auth && { auth: { token: ROOT_TOKEN } });
    await cluster.client.admin.createTopic({ name: 'orders', partitions: nodes });
    await sleep(1_000);
    return cluster;
  }

  private constructor(nodes: number, config: ConfigInput, store: Store | undefined) {
    this.#store = store;
    this.ids = Array.from({ length: nodes }, (_, at) => `n${at + 1}`);
    this.#config = config;
    const time = {
      get nowMs() {
        return Date.now();
      },
      add(delayMs: number, _periodMs: number | undefined, run: () => void) {
        const timer = setTimeout(run, delayMs);
        return { cancel: () => clearTimeout(timer) };
      },
    };
    this.network = new SimNetwork(time, this.ids);
    const space = { totalBytes: DISK_BYTES, freeBytes: DISK_BYTES };
    for (const id of this.ids) this.disks.set(id, Object.assign(new FaultyDisk(), space));
  }

  async startNode(id: string): Promise<void> {
    await (await this.launchNode(id)).ready({ signal: AbortSignal.timeout(20_000) });
  }

  /** Starts a node without waiting until it is ready. */
  async launchNode(id: string): Promise<NodeServer> {
    const peers = Object.fromEntries(this.ids.map((each) => [each, `${each}.invalid:4438`]));
    const kafka = { sharedListen: `127.0.0.1:${kafkaPortOf(id)}`, sharedAdvertise: '127.0.0.1:9100' };
    const own = { nodeId: id, listen: addressOf(id), kafka: { ...this.#config.kafka, ...kafka } };
    // Tests also call a node that has restarted without a majority, and cannot know whether there are users.
    const auth = { anonymous: 'yes' } as const;
    const config = configOf({ storage: 'memory', bootstrap: true, auth, ...this.#config, ...own });
    const stream = { write: (line: string) => this.lines.push(line) };
    const env = nodeEnv(createLogger({ level: 'info', isPretty: false, stream }));
    const timers: Timers = {
      soon: (run) => env.timers.soon(run),
      after: (delayMs, run) => {
        let isCanceled = false;
        const timer = env.timers.after(delayMs, () => this.#whenAwake(id, () => isCanceled || run()));
        const cancel = (): void => {
          isCanceled = true;
          timer.cancel();
        };
        return { cancel };
      },
      every: (periodMs, run) => env.timers.every(periodMs, () => this.#deferred.has(id) || run()),
    };
    const simulated = {
      disk: this.disks.get(id)!,
      peers: this.network.join(id),
      url: '',
      ...(this.#store && { store: this.#store }),
    };
    const options = { simulated, firstToken: this.#config.auth && ROOT_TOKEN };
    const server = new NodeServer({ ...config, peers: this.ids.length > 1 ? peers : {} }, { ...env, timers }, options);
    await server.start();
    this.servers.set(id, server);
    return server;
  }

  async kill(id: string): Promise<void> {
    const server = this.servers.get(id);
    this.servers.delete(id);
    this.network.leave(id);
    await server?.stop();
  }

  /** Like SIGSTOP: the node handles the messages of peers and clients only when the returned promise resolves. */
  async hang(id: string, forMs: number): Promise<void> {
    const deferred: (() => void)[] = [];
    this.#deferred.set(id, deferred);
    for (const other of this.ids) this.network.stalledUntilMs.set(`${other}>${id}`, Date.now() + forMs);
    await sleep(forMs);
    this.#deferred.delete(id);
    for (const run of deferred) run();
  }

  /** The links lose their messages at once, and close after a second. */
  async cut(id: string, others: readonly string[]): Promise<void> {
    for (const other of others) this.network.cut.add(`${id}>${other}`).add(`${other}>${id}`);
    await sleep(1_000);
    for (const other of others) this.network.disconnect(id, other);
  }

  othersOf(id: string): string[] {
    return this.ids.filter((other) => other !== id);
  }

  connect(id: string): Wire {
    const socket = net.connect({ host: '127.0.0.1', port: kafkaPortOf(id) });
    const close = (): void => {
      wire.onClose();
      this.#whenAwake(id, () => socket.end());
    };
    const wire = new Wire((bytes) => this.#whenAwake(id, () => socket.write(bytes)), close);
    socket.on('data', (chunk: Buffer) => wire.onData(chunk));
    socket.on('error', () => socket.destroy()).on('close', () => wire.onClose());
    return wire;
  }

  async leaderOf(topic: string, partition = 0): Promise<string> {
    return (await this.client.admin.describeTopic(topic)).partitions[partition]!.leader!;
  }

  /** The values of a partition of `orders`, as logdrive's own client reads them. */
  async stored(partition = 0): Promise<string[]> {
    const values: string[] = [];
    for await (const record of this.client.topic('orders').subscribe({ to: 'tail' })) {
      if (record.partition === partition) values.push(Buffer.from(record.value).toString());
    }
    return values;
  }

  #whenAwake(id: string, run: () => void): void {
    if (this.#deferred.has(id)) this.#deferred.get(id)!.push(run);
    else run();
  }
}
