/** A broker for tests: a cluster within this process, in memory, whose clock the test can advance. */

import type { BrokerApi } from '../api/index.ts';
import {
  type Client,
  type ConnectOptions,
  createClient,
  LogError,
  nodePlatform,
  type Platform,
} from '../client/index.ts';
import { createLogger } from '../server/index.ts';
import { untilIdle } from './activity.ts';
import { ClientTasks } from './client-tasks.ts';
import { LiveTime } from './live-time.ts';
import { MemoryStore } from './memory-store.ts';
import { SimNetwork } from './sim-network.ts';
import { TestNode } from './test-node.ts';

/** Clients retry at once: while a test advances time, days pass in the real time of a usual delay. */
const RECONNECT = { minDelayMs: 1, maxDelayMs: 20 } as const;
const IDLE_TIMEOUT_MS = 30_000;

export interface IdleOptions {
  /** Time limit of a wait until the broker is idle, in real time. Default: 30000. */
  readonly timeoutMs?: number;
  /**
   * Also waits until these consumer groups run, and all running groups have handled every acknowledged record,
   * including the records that their handlers append. With `true`, no group has to run. Default: false.
   */
  readonly groups?: readonly string[] | boolean;
}

export interface AdvanceOptions extends IdleOptions {
  /**
   * Stops at each scheduled run, outbox check, delayed record, postponed job and retry that becomes due, and waits
   * there as idle() does. Default: false.
   */
  readonly stepwise?: boolean;
}

export interface TestBrokerOptions {
  /** The number of nodes. Use 3 to test node failures. Default: 1. */
  readonly nodes?: 1 | 3;
  /** If true, each node also listens on a free port of 127.0.0.1, for code that connects by itself; see `url`. */
  readonly listen?: boolean;
  /** If true, each node listens for Kafka clients on free ports, and creates their topics; see `kafkaAddress`. */
  readonly kafka?: boolean;
}

/** An in-memory cluster with a controllable clock. */
export interface TestBroker extends AsyncDisposable {
  /** The addresses for connect(). Undefined without `listen`. */
  readonly url: string | undefined;
  /** The bootstrap servers for Kafka clients, separated by commas. Undefined without `kafka`. */
  readonly kafkaAddress: string | undefined;
  /** The bootstrap servers of the shared port, where the cluster is one broker. */
  readonly kafkaSharedAddress: string | undefined;
  /**
   * Creates a client, which stop() closes. It has all permissions, or with `auth` those of its token.
   * @throws LogError CLOSED
   */
  client(options?: ConnectOptions): Client;
  /**
   * Advances the clock of all nodes and of new records. Resolves when everything that became due has happened, such as
   * retention. A scheduled run or an outbox check that does not end delays this by two seconds.
   */
  advance(ms: number, options?: AdvanceOptions): Promise<void>;
  /**
   * Waits until no job or scheduled run is in progress, and workers have no job left that is due.
   * @throws LogError TIMEOUT that names the remaining work.
   */
  idle(options?: IdleOptions): Promise<void>;
  /**
   * Kills a node like `kill -9`, and resolves once the others have elected new leaders. `'leader'` is the leader of
   * partition 0 of `topic`, or without `topic` the catalog leader.
   * @returns the id of the node.
   */
  kill(node: 'leader' | string, topic?: string): Promise<string>;
  /** Restarts every killed node with its stored data. Resolves once all nodes are ready. */
  restart(): Promise<void>;
  /** Closes the clients and discards all data. */
  stop(): Promise<void>;
}

/**
 * Starts a broker that shares nothing with others, and resolves when it accepts records.
 *
 *   await using broker = await testBroker();
 *   const topic = broker.client().topic('orders');
 */
export async function testBroker(options: TestBrokerOptions = {}): Promise<TestBroker> {
  const { nodes = 1, listen = false, kafka = false } = options;
  if (nodes !== 1 && nodes !== 3) throw new LogError('INVALID', `testBroker() starts 1 or 3 nodes, not ${nodes}.`);
  const broker = new Cluster(nodes, listen, kafka);
  try {
    await broker.start();
  } catch (error) {
    await broker.stop();
    throw error;
  }
  if (broker.consoleUrl !== undefined) {
    // The URL goes to stderr, because stdout may carry the test report.
    process.stderr.write(`Look at the test broker in a browser: ${broker.consoleUrl}\n`);
  }
  return broker;
}

class Cluster implements TestBroker {
  readonly #time = new LiveTime();
  readonly #nodes: readonly TestNode[];
  readonly #isListening: boolean;
  readonly #platform: Platform;
  readonly #clients = new Set<Client>();
  readonly #tasks = new ClientTasks(this.#time);
  /** The client through which idle() observes the cluster. */
  #observer: Client | undefined;
  #stopping: Promise<void> | undefined;

  constructor(count: number, isListening: boolean, hasKafka: boolean) {
    const time = this.#time;
    const ids = Array.from({ length: count }, (_, at) => `n${at + 1}`);
    const network = new SimNetwork(time, ids, () => time.hopMs);
    // A test expects the warnings about nodes that it killed. But often only a warning says why a Kafka client fails.
    const logger = createLogger({ level: hasKafka ? 'warn' : 'error', isPretty: false });
    this.#isListening = isListening;
    const store = new MemoryStore();
    this.#nodes = ids.map((id) => new TestNode({ id, ids, time, network, store, logger, isListening, hasKafka }));
    this.#platform = {
      ...nodePlatform,
      clock: { nowMs: () => Math.floor(time.nowMs), monotonicMs: nodePlatform.clock.monotonicMs },
      wallTimers: this.#tasks,
      trackWorker: (topic, queue) => this.#tasks.trackWorker(topic, queue),
      trackConsumer: (consumer) => this.#tasks.trackConsumer(consumer),
      openSocket: (url, trust, turn) =>
        this.#nodes.find((node) => node.url === url)?.openSocket() ?? nodePlatform.openSocket(url, trust, turn),
    };
  }

  get url(): string | undefined {
    return this.#isListening ? this.#nodes.map(({ url }) => url).join(',') : undefined;
  }

  get kafkaSharedAddress(): string | undefined {
    return this.#nodes.flatMap(({ kafkaSharedAddress }) => kafkaSharedAddress ?? []).join(',') || undefined;
  }

  get kafkaAddress(): string | undefined {
    return this.#nodes.flatMap(({ kafkaAddress }) => kafkaAddress ?? []).join(',') || undefined;
  }

  /** The URL of the first node's console. */
  get consoleUrl(): string | undefined {
    const url = this.#isListening ? this.#nodes[0]?.url : undefined;
    return url && new URL('/console/', url.replace(/^ws/, 'http')).href;
  }

  async start(): Promise<void> {
    const stopped = this.#nodes.filter(({ server }) => server === undefined);
    await Promise.all(stopped.map((node) => node.start()));
    await this.#time.until(() => this.#nodes.every(({ server }) => server?.status === 'ready'), 'all nodes are ready');
  }

  client(options: ConnectOptions = {}): Client {
    this.#expectRunning();
    const client = createClient(
      this.#platform,
      this.#nodes.map(({ url }) => url),
      // A token never leaves this process.
      { reconnect: RECONNECT, plaintext: true, ...options },
    );
    this.#clients.add(client);
    return client;
  }

  async advance(ms: number, options: AdvanceOptions = {}): Promise<void> {
    this.#expectRunning();
    if (!(ms >= 0 && ms < Infinity)) {
      throw new LogError('INVALID', `advance() needs a number of milliseconds, 0 or more, not ${ms}.`);
    }
    checkOptions('advance()', options, ['stepwise', 'timeoutMs', 'groups']);
    const { stepwise = false, ...idle } = options;
    if (stepwise) return await this.#advanceStepwise(ms, idle);
    const [stray] = Object.entries(idle).find(([, value]) => value !== undefined) ?? [];
    if (stray !== undefined) throw new LogError('INVALID', `${stray} of advance() needs stepwise: true.`);
    await this.#time.advance(ms);
    await this.#tasks.waitBriefly();
  }

  async #advanceStepwise(ms: number, options: IdleOptions): Promise<void> {
    const time = this.#time;
    let dueMs = await this.#untilIdle(options);
    for (const endMs = time.nowMs + ms; time.nowMs < endMs; dueMs = await this.#untilIdle(options)) {
      // Clocks are rounded down, so a timer fires up to a millisecond after its due time.
      await time.advance(Math.max(0, Math.min(dueMs, endMs) - time.nowMs) + 1);
    }
  }

  async idle(options: IdleOptions = {}): Promise<void> {
    this.#expectRunning();
    checkOptions('idle()', options, ['timeoutMs', 'groups']);
    await this.#untilIdle(options);
  }

  /** @returns the next due time. */
  #untilIdle({ timeoutMs = IDLE_TIMEOUT_MS, groups = false }: IdleOptions): Promise<number> {
    const expected = typeof groups === 'boolean' ? [] : groups;
    if (!Array.isArray(expected) || !expected.every((name) => typeof name === 'string')) {
      throw new LogError('INVALID', `groups is a list of names, true or false, not ${groups}.`);
    }
    if (!(timeoutMs > 0)) throw new LogError('INVALID', `timeoutMs is a positive number, not ${timeoutMs}.`);
    this.#observer ??= this.client({ auth: { token: '' } });
    return untilIdle(
      {
        client: this.#observer,
        nowMs: () => this.#time.nowMs,
        tasks: this.#tasks,
        isListening: this.#isListening,
        groups: groups === false ? undefined : expected,
      },
      timeoutMs,
    );
  }

  async kill(which: string, topic?: string): Promise<string> {
    this.#expectRunning();
    const id = which === 'leader' ? await this.#leader(topic) : which;
    const node = this.#nodes.find((each) => each.id === id);
    if (node === undefined) {
      const ids = this.#nodes.map((each) => each.id).join(', ');
      throw new LogError('INVALID', `There is no node "${id}" to kill: this broker has ${ids}.`);
    }
    if (node.server === undefined) throw new LogError('INVALID', `Node ${id} was killed already; restart() starts it.`);
    await node.kill();
    const left = this.#running();
    if (left.length * 2 > this.#nodes.length) {
      await this.#time.until(() => this.#isLed(left), `the other nodes choose leaders instead of ${id}`);
    }
    return id;
  }

  #running(): BrokerApi[] {
    return this.#nodes.flatMap(({ server }) => server?.broker ?? []);
  }

  /** Whether the catalog and each partition with a majority have a leader that every node knows. */
  async #isLed(brokers: readonly BrokerApi[]): Promise<boolean> {
    const ids = new Set(brokers.map(({ nodeId }) => nodeId));
    const isRunning = (leader: string | undefined): boolean => leader !== undefined && ids.has(leader);
    for (const broker of brokers) {
      if (!isRunning(broker.cluster().catalogLeader)) return false;
      for (const { partitions } of (await broker.run('listTopics', {})).topics) {
        for (const { leader, replicas } of partitions) {
          const hasMajority = replicas.filter((id) => ids.has(id)).length * 2 > replicas.length;
          if (hasMajority && !isRunning(leader)) return false;
        }
      }
    }
    return true;
  }

  async #leader(topic: string | undefined): Promise<string> {
    const [broker] = this.#running();
    if (broker === undefined) throw new LogError('INVALID', 'Every node was killed already; restart() starts them.');
    const leader =
      topic === undefined
        ? broker.cluster().catalogLeader
        : (await broker.run('describeTopic', { topic })).partitions[0]?.leader;
    if (leader === undefined) {
      const what = topic === undefined ? 'The cluster' : `Topic "${topic}"`;
      throw new LogError('NO_LEADER', `${what} has no leader to kill: a majority of the nodes has to run.`);
    }
    return leader;
  }

  restart(): Promise<void> {
    this.#expectRunning();
    return this.start();
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    await Promise.all([...this.#clients].map((client) => client.close()));
    await Promise.all(this.#nodes.map((node) => node.kill()));
    this.#time.stop();
  }

  #expectRunning(): void {
    if (this.#stopping !== undefined) throw new LogError('CLOSED', 'This test broker was stopped.');
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

function checkOptions(method: string, options: object, names: readonly string[]): void {
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown === undefined) return;
  throw new LogError('INVALID', `${method} has no option "${unknown}"; there are ${names.join(', ')}.`);
}
