/** A node with small segments, whose clock leaps, and whose use of disk and memory can be measured. */
import { EventEmitter } from 'node:events';
import {
  type Client,
  type ConnectOptions,
  createClient,
  nodePlatform,
  type Platform,
} from '../../../src/client/index.ts';
import { CATALOG_GROUP } from '../../../src/machines/index.ts';
import { Host } from '../../../src/node/host.ts';
import { configOf, createLogger, NodeServer, nodeEnv } from '../../../src/server/index.ts';
import { untilIdle } from '../../../src/testing/activity.ts';
import { ClientTasks } from '../../../src/testing/client-tasks.ts';
import { LiveTime } from '../../../src/testing/live-time.ts';
import { SimNetwork } from '../../../src/testing/sim-network.ts';
import { MemoryDisk } from '../../../storage/index.ts';
import { countRows, findPart } from './rows.ts';

/** Amounts by what they measure, such as `orders: snapshot bytes`. */
export type Usage = Map<string, number>;

const URL = 'ws://n1.in-process.invalid:4437/v1/ws';
const KIB = 1024;
const CONFIG = configOf({
  nodeId: 'n1',
  dataDir: '/data',
  storage: 'memory',
  bootstrap: true,
  raft: { tickMs: 20 },
  compaction: { mapBytes: 8192 * KIB },
  wal: { segmentBytes: 64 * KIB },
  limits: { recordBytesMax: 16 * KIB, batchBytesMax: 32 * KIB, cacheBytesMax: 1024 * KIB },
});

export class AgingNode implements AsyncDisposable {
  readonly #time = new LiveTime();
  readonly #tasks = new ClientTasks(this.#time);
  readonly #disk = new MemoryDisk();
  readonly #server: NodeServer;
  readonly #platform: Platform;
  #host: Host | undefined;
  /** A client with all permissions, which lives as long as the node. */
  readonly client: Client;

  static async start(): Promise<AgingNode> {
    const node = new AgingNode();
    await node.#server.start();
    await node.#time.until(() => node.#server.status === 'ready', 'the node is ready');
    return node;
  }

  private constructor() {
    const time = this.#time;
    const logger = createLogger({ level: 'error', isPretty: false });
    const simulated = { disk: this.#disk, peers: new SimNetwork(time, ['n1'], () => 0).join('n1'), url: URL };
    this.#server = new NodeServer(CONFIG, time.env(logger, nodeEnv(logger).random), { isListening: false, simulated });
    this.#platform = {
      ...nodePlatform,
      clock: { nowMs: () => Math.floor(time.nowMs), monotonicMs: nodePlatform.clock.monotonicMs },
      wallTimers: this.#tasks,
      trackWorker: (topic, queue) => this.#tasks.trackWorker(topic, queue),
      openSocket: () => this.#server.openInProcess({ checksToken: true }),
    };
    this.client = this.connect();
  }

  get nowMs(): number {
    return Math.floor(this.#time.nowMs);
  }

  connect(options: ConnectOptions = {}): Client {
    const reconnect = { minDelayMs: 1, maxDelayMs: 20 };
    return createClient(this.#platform, [URL], { reconnect, plaintext: true, ...options });
  }

  /** Waits until no job or scheduled run is due or in progress. */
  async idle(): Promise<void> {
    const nowMs = (): number => this.#time.nowMs;
    await untilIdle({ client: this.client, nowMs, tasks: this.#tasks, isListening: false, groups: undefined }, 30_000);
  }

  async advance(ms: number): Promise<void> {
    await this.#time.advance(ms);
    await this.#tasks.waitBriefly();
  }

  /** Files and their bytes by topic and kind, and the series of each metric. */
  async storage(): Promise<Usage> {
    const usage: Usage = new Map();
    const add = (what: string, amount: number): void => void usage.set(what, (usage.get(what) ?? 0) + amount);
    this.#host ??= findPart(this.#server, Host);
    const host = this.#host;
    const ownerOf = (groupId: number): string =>
      groupId === CATALOG_GROUP ? 'catalog' : (host.catalog.topicOfGroup(groupId)?.name ?? 'deleted topics');
    // Segment files are preallocated, so their sizes would hide growth.
    for (const partition of host.open()) {
      for (const { isSealed, firstOffset, nextOffset, bytes } of partition.segments()) {
        // An active segment with only commands takes longer than a year to fill.
        if (isSealed || nextOffset > firstOffset) add(`${ownerOf(partition.groupId)}: segment bytes`, bytes);
      }
    }
    const walk = async (directory: string): Promise<void> => {
      for (const { name, kind } of await this.#disk.list(directory)) {
        const path = `${directory}/${name}`;
        if (kind === 'directory') await walk(path);
        const group = /^\/data\/logs\/(\d+)/.exec(path)?.[1];
        const type = /segment|snapshot|manifest/.exec(name)?.[0] ?? 'other';
        const what = `${group === undefined ? 'node' : ownerOf(Number(group))}: ${type}`;
        add(`${what} files`, 1);
        if (type !== 'segment') add(`${what} bytes`, (await this.#disk.stat(path))?.bytes ?? 0);
      }
    };
    await walk('/data');
    for (const [name] of (await this.#server.metrics()).matchAll(/^\w+/gm)) add(`${name}: series`, 1);
    return usage;
  }

  /** The rows of all tables of the node and its client, replicated or not. */
  memory(): Usage {
    const isForeign = (value: object): boolean =>
      value === this.#disk || value === this.#tasks || value instanceof EventEmitter;
    const rows = countRows([this.#server, this.client], isForeign);
    return new Map([...rows].map(([table, count]) => [`${table}: rows`, count]));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close();
    await this.#server.stop();
    this.#time.stop();
  }
}
