/**
 * Complete brokers on disks that lose unflushed data, joined by a simulated network. The production code of broker,
 * partition, raft and storage runs in one thread on simulated time.
 */

import { Broker, type BrokerApi, type BrokerOptions } from '../../../src/api/index.ts';
import type { Metrics } from '../../../src/base/metrics.ts';
import type { BrokerDependencies } from '../../../src/node/index.ts';
import { BATCH_BYTES_MAX, crc32cPortable, encodeRecordBatch } from '../../../src/protocol/index.ts';
import { SimNetwork } from '../../../src/testing/sim-network.ts';
import { DataDirectory, type Disk, MemoryDisk } from '../../../storage/index.ts';
import { noKeySets } from '../../support/no-key-sets.ts';
import { type Life, type LogLine, SimTime, simEnv } from './sim-env.ts';

const LATENCY_MS = 1;

export interface SimNode {
  readonly id: string;
  disk: Disk;
  readonly lines: LogLine[];
  /** The last value of each gauge by its name, and of `logdrive_limit_used_ratio` by its label. */
  readonly metrics: Map<string, number>;
  broker: Broker | undefined;
  directory: DataDirectory | undefined;
  /** The lifetime of the current or last process. */
  life: Life;
}

export interface SimClusterOptions {
  readonly seed?: number;
  readonly flushesInFlightMax?: number;
  /** Called at each tick that a node runs. */
  readonly onTickDelay?: (delayMs: number) => void;
  /** The archive of a node's next process. */
  readonly archive?: (id: string) => BrokerDependencies['archive'];
  /** Called while `featureLevelMax` keeps a node from serving. */
  readonly onLevelHeld?: (id: string, reason: string) => void;
  /** The latency of one message. Order within a lane is always preserved. */
  latencyMs?(): number;
  /** Called when a disk failure ends a process. By default, the test fails. */
  onFatal?(id: string, error: Error): void;
}

export class SimCluster {
  readonly time: SimTime = new SimTime();
  readonly nodes: Map<string, SimNode> = new Map();
  readonly network: SimNetwork;
  readonly #overrides: Partial<BrokerOptions>;
  readonly #onFatal: (id: string, error: Error) => void;
  readonly #flushesInFlightMax: number | undefined;
  readonly #onTickDelay: SimClusterOptions['onTickDelay'];
  readonly #archive: SimClusterOptions['archive'];
  readonly #onLevelHeld: SimClusterOptions['onLevelHeld'];
  #seed: number;

  constructor(ids: readonly string[], overrides: Partial<BrokerOptions> = {}, options: SimClusterOptions = {}) {
    this.#overrides = overrides;
    this.#flushesInFlightMax = options.flushesInFlightMax;
    this.#onTickDelay = options.onTickDelay;
    this.#archive = options.archive;
    this.#onLevelHeld = options.onLevelHeld;
    this.#seed = options.seed ?? 1;
    this.#onFatal =
      options.onFatal?.bind(options) ??
      ((_, error) => {
        throw error;
      });
    this.network = new SimNetwork(this.time, ids, options.latencyMs?.bind(options) ?? (() => LATENCY_MS));
    for (const id of ids) {
      const life = { isOver: true, skewMs: 0 };
      this.nodes.set(id, { ...unstarted(id), life });
    }
  }

  /** Adds a node with an empty disk. It knows the existing nodes, but they do not know it yet. */
  addMachine(id: string): void {
    const life = { isOver: true, skewMs: 0 };
    this.nodes.set(id, { ...unstarted(id), life });
  }

  /** Directed links that lose everything, as "from>to". */
  get cut(): Set<string> {
    return this.network.cut;
  }

  node(id: string): SimNode {
    return this.nodes.get(id)!;
  }

  broker(id: string): BrokerApi {
    return this.node(id).broker!.api;
  }

  async startAll(): Promise<void> {
    for (const id of this.nodes.keys()) await this.start(id);
  }

  /** Starts a node and waits until its broker runs. */
  async start(id: string, more: Partial<BrokerOptions> = {}): Promise<void> {
    await this.wait(this.launch(id, more));
  }

  /** Starts a node without advancing time. Resolves once its broker runs, or never if it is killed first. */
  async launch(id: string, more: Partial<BrokerOptions> = {}): Promise<void> {
    const node = this.node(id);
    this.#seed += 1;
    const life: Life = { isOver: false, skewMs: node.life.skewMs };
    node.life = life;
    const env = simEnv(this.time, this.#seed, node.lines, life);
    const directory = await DataDirectory.open(node.disk, '/data', {
      nodeId: id,
      randomBytes: (count) => env.random.bytes(count),
      ...(this.#flushesInFlightMax !== undefined && { flushesInFlightMax: this.#flushesInFlightMax }),
      onFatal: (error) => this.#onFatal(id, error),
    });
    node.directory = directory;
    const peers = this.network.join(id);
    const options = { ...this.#options(id), ...this.#overrides, ...more };
    node.broker = await Broker.start(options, {
      env,
      metrics: gaugesOf(node),
      directory,
      peers,
      fetchKeySet: noKeySets,
      archive: this.#archive?.(id),
      onLevelHeld: (reason) => this.#onLevelHeld?.(id, reason),
      ...(this.#onTickDelay !== undefined && { onTickDelay: this.#onTickDelay }),
    });
    for (const other of this.nodes.keys()) {
      if (other !== id) this.time.add(LATENCY_MS, undefined, () => this.connect(id, other));
    }
  }

  #options(id: string): BrokerOptions {
    return {
      nodeId: id,
      nodeIds: [...this.nodes.keys()],
      bootstrap: true,
      version: '0.0.0-test',
      clientUrl: `ws://${id}/v1/ws`,
      peerAddress: `${id}:1`,
      tickMs: 10,
      timing: { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4 },
      segmentBytes: 64 * 1024 * 1024,
      batchBytesMax: BATCH_BYTES_MAX,
      appendBytesMax: BATCH_BYTES_MAX + 1024,
      inflightBytesMax: 8 * 1024 * 1024,
      uncommittedBytesMax: 64 * 1024 * 1024,
      cacheBytesMax: 8 * 1024 * 1024,
      space: { warnBelowBytes: 0, warnBelowPercent: 0, rejectBelowBytes: 0, rejectBelowPercent: 0 },
      scrub: { periodMs: 0, bytesPerSecond: 8 * 1024 * 1024 },
      compactionBytesPerSecond: 8 * 1024 * 1024,
      compactionMapBytes: 8 * 1024 * 1024,
    };
  }

  /** Notifies both ends of the link, if both are running and admit each other. */
  connect(a: string, b: string): void {
    const refused = this.network.connect(a, b);
    if (refused === undefined) return;
    this.node(a).lines.push({ level: 'refused', message: refused, fields: { peer: b } });
    if (refused.includes('recovering')) this.time.add(50, undefined, () => this.connect(a, b));
  }

  disconnect(a: string, b: string): void {
    this.network.disconnect(a, b);
  }

  /** Shuts a node down gracefully: everything is flushed and closed. */
  async stop(id: string): Promise<void> {
    const { broker, directory } = this.node(id);
    const stopping = (async () => {
      await broker?.stop();
      this.#end(id);
      await directory?.close();
    })();
    await this.wait(stopping, 5_000);
    this.node(id).life.isOver = true;
  }

  /** Kills a node like SIGKILL. Which data survives depends on `disk`. */
  kill(id: string): void {
    this.node(id).life.isOver = true;
    this.#end(id);
  }

  #end(id: string): void {
    const node = this.node(id);
    this.network.leave(id);
    node.broker = undefined;
    node.directory = undefined;
  }

  /** Pauses a node like SIGSTOP. Its timers and incoming messages are deferred. */
  pause(id: string, forMs: number): void {
    const untilMs = this.time.nowMs + forMs;
    this.node(id).life.heldUntilMs = untilMs;
    for (const other of this.nodes.keys()) this.network.stalledUntilMs.set(`${other}>${id}`, untilMs);
  }

  /** Isolates a node and closes its logs. Its memory disk keeps its content. */
  async crash(id: string): Promise<void> {
    const { broker, directory } = this.node(id);
    this.network.leave(id);
    this.node(id).broker = undefined;
    await this.wait(broker?.stop() ?? Promise.resolve(), 2_000);
    await this.wait(directory?.close() ?? Promise.resolve(), 2_000);
    this.kill(id);
  }

  /** Advances time until the promise settles. */
  async wait<T>(promise: Promise<T>, withinMs = 20_000): Promise<T> {
    let result: { value: T } | { error: unknown } | undefined;
    promise.then(
      (value) => {
        result = { value };
      },
      (error: unknown) => {
        result = { error };
      },
    );
    for (let waited = 0; result === undefined && waited < withinMs; waited += 5) await this.time.advance(5);
    if (result === undefined) throw new Error(`not settled within ${withinMs} ms of simulated time`);
    if ('error' in result) throw result.error;
    return result.value;
  }

  /** Advances time until the condition holds. */
  async until(condition: () => boolean, what: string, withinMs = 20_000): Promise<void> {
    for (let waited = 0; waited < withinMs; waited += 5) {
      if (condition()) return;
      await this.time.advance(5);
    }
    throw new Error(`not within ${withinMs} ms of simulated time: ${what}`);
  }

  running(): BrokerApi[] {
    return [...this.nodes.values()].flatMap(({ broker }) => broker?.api ?? []);
  }

  /** Waits until every node is running and the catalog has a leader. */
  async ready(withinMs = 20_000): Promise<void> {
    await this.until(
      () => this.running().every((broker) => broker.readiness().every(({ isOk }) => isOk)),
      'every node is ready',
      withinMs,
    );
  }

  /** Returns the node's damage report, as in /readyz?verbose. */
  damageOn(id: string): string {
    const checks = this.broker(id).readiness();
    return checks.find(({ name }) => name === 'partitions')!.detail;
  }

  async createTopic(name: string, options: { partitions?: number; replicas?: number } = {}, on = 'n1'): Promise<void> {
    const { partitions = 1, replicas } = options;
    await this.wait(
      this.broker(on).run('createTopic', {
        name,
        partitions,
        replicas,
        retention: { maxBytes: undefined, maxAgeMs: undefined, maxRecords: undefined },
      }),
    );
  }
}

function unstarted(id: string): Omit<SimNode, 'life'> {
  return { id, disk: new MemoryDisk(), lines: [], metrics: new Map(), broker: undefined, directory: undefined };
}

function gaugesOf({ metrics }: SimNode): Metrics {
  const set: Metrics['set'] = (name, value, labels) => void metrics.set(labels?.limit ?? labels?.cause ?? name, value);
  return { add: () => undefined, set, observe: () => undefined };
}

export function batchOf(values: readonly string[], nowMs = 1): Uint8Array {
  return encodeRecordBatch(
    values.map((value) => ({ value: Buffer.from(value) })),
    { nowMs, crc32c: crc32cPortable },
  );
}
