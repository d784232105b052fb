/**
 * Machines, the broker processes on them, and the network between them. A machine keeps its disk when its process ends.
 * A process is the production broker with its client sessions, on a simulated environment. test/sim/faults decides
 * which faults occur; this file only applies them.
 */

import { Broker, type BrokerOptions } from '../../../src/api/index.ts';
import type { Metrics } from '../../../src/base/metrics.ts';
import type { BrokerDependencies } from '../../../src/node/index.ts';
import type { Partition } from '../../../src/partition/index.ts';
import { ORDINARY_PORT, sharedPort } from '../../../src/server/kafka/ports.ts';
import type { KafkaSession } from '../../../src/server/kafka/session.ts';
import { Session, type SessionOptions } from '../../../src/server/websocket/session.ts';
import { DataDirectory, FlushGuard, isStorageError, type JournalEvent, zeroBudgets } from '../../../storage/index.ts';
import { Prng } from '../../raft/support/prng.ts';
import { type Call, type CallKind, ModelDisk, type ModelDiskOptions } from '../../support/model-disk.ts';
import { noKeySets } from '../../support/no-key-sets.ts';
import type { JournalPlan } from '../journal-plan.ts';
import { BulkLoad } from './bulk-load.ts';
import { type Accepting, ClientNetwork } from './client-network.ts';
import { serveKafka } from './kafka-sessions.ts';
import { type DiskFaults, MachineDisk } from './machine-disk.ts';
import { MachineFaults } from './machine-faults.ts';
import { NetworkConditions } from './network-conditions.ts';
import { PeerNetwork, peerAddressOf } from './peer-network.ts';
import { type LineListener, SimProcess } from './process.ts';
import type { Scheduler } from './scheduler.ts';

export const TIMING: BrokerOptions['timing'] = { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4 };
const SILENT: Metrics = { add: () => undefined, set: () => undefined, observe: () => undefined };
export const DATA_PATH = '/data';
/** How often a node tries to connect to peers and checks its links, ms. */
const DIAL_MS = 40;
/** Delay before a supervisor starts a process again that ended by itself, ms. */
const RESTART_MS = 300;
/** How long an operator waits before giving an isolated node other peers, ms. */
const ISOLATED_MS = 2_000;
/** A link closes after this long without an answer to pings, ms. */
const SILENT_LINK_MS = 1_200;

export type Ending = 'power' | 'kill';

export interface SimNode {
  readonly id: string;
  /** The peers in its configuration at the next start. */
  configured: readonly string[];
  disk: ModelDisk;
  readonly faults: MachineFaults;
  process: SimProcess | undefined;
  broker: Broker | undefined;
  directory: DataDirectory | undefined;
  /** Its data directory has been created. */
  hasDirectory: boolean;
  /** Open partitions by group, for clients that call them directly. */
  partitions: Map<number, Partition>;
  sessions: Set<Session>;
  kafkaSessions: Set<KafkaSession>;
  /** Its process is shutting down. */
  isStopping: boolean;
  /** The last checkpoint of its journal has failed. */
  isCheckpointFailing: boolean;
  /** It is not started again until the faults end. */
  isKeptDown: boolean;
  /** Ends the process after this many disk calls; `kind` and `path` restrict the calls that count. */
  crashIn:
    | { calls: number; readonly kind?: CallKind; readonly path?: RegExp; readonly how: Ending; readonly downMs: number }
    | undefined;
  /** How each of its processes ended. */
  readonly crashes: ('a kill' | 'a power cut' | 'a failed write' | 'a forced tear')[];
  /** Why the last process did not start, or ended by itself. */
  lastError: unknown;
}

export interface ClusterEvents {
  readonly onLine: LineListener;
  /** A process ended by itself, and no fault explains the error. */
  onUnexpectedEnd(node: SimNode, error: unknown): void;
  /** The machine and its disk were removed. */
  onGone(node: SimNode): void;
}

export interface ClusterSettings {
  /** With several clusters in a run: the name of the process in which this one dials its links and starts nodes. */
  readonly name?: string;
  readonly nodeIds: readonly string[];
  /** The first node founds the cluster alone, with no peers in its configuration. The others wait to be added. */
  readonly hasSingleFounder?: boolean;
  /** The nodes are assigned to so many zones in turn. Absent or 0: they have none. */
  readonly zones?: number | undefined;
  readonly broker: Partial<BrokerOptions>;
  readonly journal: JournalPlan;
  /** Present: frames wait for a BulkWindow of this scale, and some entries take the control lane and overtake. */
  readonly bulkUnitBytes?: number | undefined;
  readonly latencyMs: number;
  readonly flushMs: number;
}

export class SimCluster {
  readonly scheduler: Scheduler;
  readonly network: NetworkConditions;
  readonly peers: PeerNetwork;
  readonly bulkLoad: BulkLoad | undefined;
  readonly clients: ClientNetwork;
  /** The current machines. */
  readonly nodes: Map<string, SimNode> = new Map();
  /** The current machines and the removed ones. */
  readonly #everyNode: Map<string, SimNode> = new Map();
  /** How often processes ended in each way. */
  readonly endings: Record<'power cuts' | 'kills' | 'old disk restored', number> = {
    'power cuts': 0,
    kills: 0,
    'old disk restored': 0,
  };
  /** How often the journals reported each kind of event. */
  readonly journalEvents: Record<string, number> = {};
  /** Set while a message is to be replaced by a forged one. */
  forge: ((from: string, to: string, groupId: number, bytes: Uint8Array) => Uint8Array) | undefined;
  /** Whether this machine may lose its unflushed data now; otherwise a power cut only kills its process. */
  mayLosePower: (node: SimNode) => boolean = () => true;
  /** Called when a power cut removes data that was reported as flushed. */
  onLostFlushes: (node: SimNode) => void = () => undefined;
  /** The store of the archive, as a node's process reaches it. */
  archiveOf: (process: SimProcess) => BrokerDependencies['archive'] = () => undefined;
  /** Options that an operator has changed during the run. A node gets them at its next start. */
  reconfigured: Partial<BrokerOptions> = {};
  /** Multiplies the limit for snapshots and for entries to learners, also on nodes that are running. */
  copySpeedup = 1;
  /** The heartbeat of new sessions. It is short, so that a run has several. */
  heartbeatMs = 2_000;
  /** `kafka.afterAbort` for new connections. */
  kafkaAfterAbort: 'end-epoch' | 'continue' = 'end-epoch';
  readonly #random: Prng;
  readonly #events: ClusterEvents;
  readonly #settings: ClusterSettings;
  readonly #owner: SimProcess | undefined;
  #processes = 0;

  constructor(scheduler: Scheduler, seed: number, settings: ClusterSettings, events: ClusterEvents) {
    this.scheduler = scheduler;
    this.#random = new Prng(seed);
    this.#events = events;
    this.#settings = settings;
    this.#owner = settings.name === undefined ? undefined : this.process(settings.name);
    this.network = new NetworkConditions(scheduler, new Prng(seed + 1), settings.latencyMs);
    const { network } = this;
    const { bulkUnitBytes } = settings;
    this.bulkLoad = bulkUnitBytes === undefined ? undefined : new BulkLoad(bulkUnitBytes, new Prng(seed + 0x6b756c));
    this.peers = new PeerNetwork({
      takesFastLane: () => this.bulkLoad?.takesFastLane() === true,
      latencyMs: (from, to) => network.latencyMs(from, to),
      isCut: (from, to) => network.isCut(from, to),
      blockedUntilMs: (from, to) => network.blockedUntilMs(from, to),
      isStale: (node) => node === network.staleNode,
      isStalled: (groupId) => network.stalledGroups.has(groupId),
      bulkBytesPerMs: (node) => network.slowNodes.get(node),
      forged: (from, to, groupId, bytes) => this.forge?.(from, to, groupId, bytes) ?? bytes,
      onMessage: (from, to, groupId, bytes) =>
        scheduler.fold(bytes.length ^ (groupId * 31) ^ (from.length + to.length)),
    });
    this.clients = new ClientNetwork({
      latencyMs: () => network.latencyMs('client', 'node'),
      find: (id) => this.#accepting(id),
      blockedUntilMs: (from, to) => network.blockedUntilMs(from, to),
    });
    for (const id of settings.nodeIds) this.#addMachine(id, settings.nodeIds);
    if (settings.hasSingleFounder) this.node(settings.nodeIds[0]!).configured = settings.nodeIds.slice(0, 1);
    this.#dialLater();
  }

  #addMachine(id: string, configured: readonly string[]): void {
    const node: SimNode = {
      id,
      configured,
      disk: new ModelDisk(),
      faults: new MachineFaults(this.scheduler, new Prng(this.#random.below(2 ** 31)), this.#settings.flushMs),
      process: undefined,
      broker: undefined,
      directory: undefined,
      hasDirectory: false,
      partitions: new Map(),
      sessions: new Set(),
      kafkaSessions: new Set(),
      isStopping: false,
      isCheckpointFailing: false,
      isKeptDown: false,
      crashIn: undefined,
      crashes: [],
      lastError: undefined,
    };
    node.disk = new ModelDisk(this.#diskOptions(node));
    this.nodes.set(id, node);
    this.#everyNode.set(id, node);
    this.peers.ids.push(id);
  }

  /** Adds a machine with an empty disk that knows the current ones as peers. */
  addMachine(): string {
    const id = `n${this.#everyNode.size + 1}`;
    this.#addMachine(id, [...this.peers.ids]);
    this.boot(id);
    return id;
  }

  /** Removes a machine and its disk without notice: it stays a peer of the others. */
  lose(id: string): void {
    if (!this.nodes.has(id)) return;
    this.keepDown(id);
    this.nodes.delete(id);
    this.#events.onGone(this.node(id));
  }

  /** Like lose(), for a machine that has left the cluster: the others no longer dial it. */
  removeMachine(id: string): void {
    this.lose(id);
    this.peers.ids.splice(this.peers.ids.indexOf(id), 1);
  }

  /** Also finds removed machines. */
  node(id: string): SimNode {
    return this.#everyNode.get(id)!;
  }

  *running(): Generator<SimNode & { readonly broker: Broker }> {
    for (const node of this.nodes.values()) if (node.broker !== undefined) yield node as SimNode & { broker: Broker };
  }

  /** Creates another process, such as that of a client. */
  process(name: string): SimProcess {
    this.#processes += 1;
    return new SimProcess(name, this.#processes, this.scheduler, this.#random.below(2 ** 31), this.#events.onLine);
  }

  isUp(id: string): boolean {
    return this.node(id).process !== undefined;
  }

  /** Starts a process on a machine without one. */
  boot(id: string): void {
    const node = this.node(id);
    if (node.process !== undefined || node.isStopping || node.isKeptDown) return;
    const process = this.process(id);
    node.process = process;
    process.wallSkewMs = node.faults.wallSkewMs;
    process.rate = node.faults.clockRate;
    process.in(0, 'world', () => {
      this.#launch(node, process).catch((error: unknown) => this.#endedByItself(node, process, error));
    });
  }

  async #launch(node: SimNode, process: SimProcess): Promise<void> {
    const { env } = process;
    const disk = new MachineDisk(node.disk, process, node.faults satisfies DiskFaults);
    const directory = await DataDirectory.open(disk, DATA_PATH, {
      nodeId: node.id,
      randomBytes: (count) => env.random.bytes(count),
      flushGuard: new FlushGuard({ ...env, allowsInline: true, onInline: () => undefined, onStall: () => undefined }),
      bulkWindow: this.bulkLoad?.windowFor(env.clock),
      zeros: zeroBudgets(env.clock),
      journal: {
        ...this.#settings.journal.next(),
        timers: env.timers,
        observe: (event) => this.#observe(node, process, event),
      },
      onFatal: (error) => this.#endedByItself(node, process, error),
    });
    if (process.isOver) return;
    node.directory = directory;
    node.hasDirectory = true;
    const peers = this.peers.join(process, node.configured);
    const broker = await Broker.start(this.#brokerOptions(node.id), {
      env,
      metrics: SILENT,
      directory,
      peers,
      fetchKeySet: noKeySets,
      archive: this.archiveOf(process),
    });
    if (!process.isOver) node.broker = broker;
  }

  #observe(node: SimNode, { env }: SimProcess, { kind, ...fields }: JournalEvent): void {
    if (kind === 'checkpoint' || kind === 'checkpoint-failed') node.isCheckpointFailing = kind !== 'checkpoint';
    const name = `journal ${kind}`;
    this.journalEvents[name] = (this.journalEvents[name] ?? 0) + 1;
    if (kind !== 'block') env.logger.info(fields, name);
  }

  /** The process exits with an error; a supervisor starts it again. */
  #endedByItself(node: SimNode, process: SimProcess, error: unknown): void {
    if (process.isOver || node.process !== process) return;
    node.lastError = error;
    // A node waits while its disk is full, but a first start needs space at once and ends.
    const isExpected = node.faults.mayFail || (!node.hasDirectory && isStorageError(error, 'FULL'));
    this.end(node.id, 'kill');
    if (!isExpected) this.#events.onUnexpectedEnd(node, error);
    else this.#later(RESTART_MS, () => this.boot(node.id));
  }

  /** Ends the process at once. After a power cut, any part of the unflushed data may be lost. */
  end(id: string, how: Ending): void {
    const node = this.node(id);
    const { process, disk } = node;
    if (process === undefined) return;
    node.process = undefined;
    node.broker = undefined;
    node.directory = undefined;
    node.partitions = new Map();
    node.sessions = new Set();
    node.kafkaSessions = new Set();
    node.isStopping = false;
    node.crashIn = undefined;
    process.end();
    this.peers.leave(process);
    this.clients.processOver(process);
    void disk.stop();
    const options = this.#diskOptions(node);
    const isPowerCut = how === 'power' && this.mayLosePower(node);
    this.endings[isPowerCut ? 'power cuts' : 'kills'] += 1;
    const mayHaveFailed = node.faults.mayFail || disk.capacityBytes < Number.MAX_SAFE_INTEGER;
    node.crashes.push(isPowerCut ? 'a power cut' : mayHaveFailed ? 'a failed write' : 'a kill');
    if (isPowerCut && node.faults.hasIgnoredFlush) {
      node.faults.hasIgnoredFlush = false;
      node.faults.hasLostFlushedData = true;
      this.onLostFlushes(node);
    }
    node.disk = isPowerCut ? disk.afterCrash(this.#random.below(2 ** 31), options) : disk.afterKill(options);
    node.disk.capacityBytes = disk.capacityBytes;
    node.faults.processEnded();
  }

  /** Ends the process and keeps it down. */
  keepDown(id: string): void {
    this.node(id).isKeptDown = true;
    this.end(id, 'kill');
  }

  /** Ends all faults of this machine. Damage on its disk stays. */
  heal(id: string): void {
    const { faults, disk, process } = this.node(id);
    const isHanging = faults.isHanging;
    faults.heal();
    disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    this.node(id).crashIn = undefined;
    if (isHanging) this.restart(id, 'kill', 10);
    if (process === undefined) return;
    process.wallSkewMs = 0;
    process.rate = 1;
  }

  /**
   * All peers in its configuration may have left the cluster. If it knows no other node, because its catalog is
   * damaged, lost or old, an operator restarts it with current peers (docs/troubleshooting.md).
   */
  updatePeers(id: string): void {
    const node = this.node(id);
    if (node.configured.some((other) => other !== id && this.nodes.has(other))) return;
    this.#later(ISOLATED_MS, () => {
      if (this.peers.node(id)?.list.some(({ isUp }) => isUp) === true) return;
      node.configured = [...this.peers.ids];
      this.restart(id, 'kill', 10);
    });
  }

  /** Ends the process and starts it again after `downMs`. */
  restart(id: string, how: Ending, downMs: number): boolean {
    if (!this.isUp(id)) return false;
    this.end(id, how);
    this.#later(downMs, () => this.boot(id));
    return true;
  }

  /**
   * Shuts the process down in order: it transfers its leaderships if `isDrained`, flushes and closes, while clients go
   * on.
   */
  shutDown(id: string, downMs: number, isDrained: boolean): boolean {
    const node = this.node(id);
    const { broker, directory, process } = node;
    if (broker === undefined || directory === undefined || process === undefined || node.isStopping) return false;
    node.isStopping = true;
    const stop = async (): Promise<void> => {
      if (isDrained) await broker.drain();
      for (const session of node.sessions) session.goAway('the node is shutting down', 0);
      for (const session of [...node.sessions]) session.close(1001, 'the node is stopping');
      for (const session of node.kafkaSessions) session.end();
      await broker.stop();
      await directory.close();
    };
    process.in(0, 'world', () => {
      stop().then(
        () => {
          this.end(id, 'kill');
          this.#later(downMs, () => this.boot(id));
        },
        (error: unknown) => this.#endedByItself(node, process, error),
      );
    });
    return true;
  }

  /** Replaces the disk of a machine that is down by an older copy of it. */
  restoreOldDisk(id: string, copy: ModelDisk): void {
    const node = this.node(id);
    node.disk = copy.afterKill(this.#diskOptions(node));
    this.endings['old disk restored'] += 1;
  }

  #later(ms: number, act: () => void): void {
    this.scheduler.in(ms, 'world', this.#owner, act);
  }

  #diskOptions(node: SimNode): ModelDiskOptions {
    return {
      onCall: (call: Call) => {
        this.scheduler.count('disk', call.kind.length);
        const { crashIn, process } = node;
        if (crashIn === undefined || process === undefined) return undefined;
        if (crashIn.kind !== undefined && crashIn.kind !== call.kind) return undefined;
        if (crashIn.path?.test(call.path) === false) return undefined;
        crashIn.calls -= 1;
        if (crashIn.calls > 0) return undefined;
        node.crashIn = undefined;
        // After this tick, because the call itself never returns.
        this.#later(0, () => {
          if (node.process === process) this.restart(node.id, crashIn.how, crashIn.downMs);
        });
        process.pause(1);
        return 'stop';
      },
    };
  }

  #accepting(id: string): Accepting | undefined {
    const node = this.nodes.get(id);
    const { broker, process } = node ?? {};
    if (node === undefined || broker === undefined || process === undefined || node.isStopping) return undefined;
    return {
      process,
      acceptKafka: (socket, isShared) => {
        const port = isShared ? sharedPort(`${id}:9093`) : ORDINARY_PORT;
        const context = { env: process.env, metrics: SILENT, afterAbort: this.kafkaAfterAbort };
        serveKafka(socket, port, broker.api, context, node.kafkaSessions);
      },
      accept: (socket) => {
        const { sessions } = node;
        const { api } = broker;
        const origin = { address: id, protocol: 'websocket', isForwarded: false } as const;
        const login = (token: string | undefined) => (token === undefined ? api : api.login({ ...origin, token }));
        const client = { identity: api.caller, login };
        const options = { ...SESSION, heartbeatMs: this.heartbeatMs };
        const session = new Session(socket, client, process.env, SILENT, options, () => sessions.delete(session));
        sessions.add(session);
      },
    };
  }

  /** Opens missing links and closes silent ones. */
  #dialLater(): void {
    this.#later(DIAL_MS, () => {
      const ids = [...this.nodes.keys()];
      for (const a of ids) for (const b of ids) if (a < b) this.#checkLink(a, b);
      this.#dialLater();
    });
  }

  #checkLink(a: string, b: string): void {
    const silentMs = Math.max(this.network.cutForMs(a, b), this.network.cutForMs(b, a));
    if (silentMs > SILENT_LINK_MS) this.peers.disconnect(a, b);
    else if (silentMs === 0) this.peers.connect(a, b);
  }

  #brokerOptions(id: string): BrokerOptions {
    const { zones = 0, nodeIds, hasSingleFounder } = this.#settings;
    return {
      nodeId: id,
      zone: zones === 0 ? undefined : `z${Number(id.slice(1)) % zones}`,
      nodeIds: [...new Set([...(hasSingleFounder ? this.node(id).configured : nodeIds), id])],
      bootstrap: hasSingleFounder ? id === nodeIds[0] : nodeIds.includes(id),
      version: '0.0.0-sim',
      clientUrl: `ws://${id}/v1/ws`,
      kafkaAddress: `${id}:9092`,
      peerAddress: peerAddressOf(id),
      tickMs: 10,
      timing: TIMING,
      segmentBytes: 16 * 1024,
      batchBytesMax: 16 * 1024,
      appendBytesMax: 8 * 1024,
      inflightBytesMax: 64 * 1024,
      uncommittedBytesMax: 256 * 1024,
      cacheBytesMax: 64 * 1024,
      space: { warnBelowBytes: 2 ** 32, warnBelowPercent: 15, rejectBelowBytes: 2 ** 30, rejectBelowPercent: 5 },
      scrub: { periodMs: 0, bytesPerSecond: 1024 * 1024 },
      compactionBytesPerSecond: 8 * 1024 * 1024,
      compactionMapBytes: 8 * 1024 * 1024,
      // Short ranges, so that many of them move to files.
      streamSpan: 64,
      ...this.#settings.broker,
      ...this.#snapshotOptions(),
      ...this.reconfigured,
    };
  }

  #snapshotOptions(): Pick<BrokerOptions, 'snapshots'> {
    const { snapshots } = this.#settings.broker;
    if (snapshots === undefined) return {};
    const limit = (): number => snapshots.bytesPerSecond * this.copySpeedup;
    return {
      snapshots: {
        ...snapshots,
        get bytesPerSecond() {
          return limit();
        },
      },
    };
  }
}

export const SESSION: Omit<SessionOptions, 'heartbeatMs'> = {
  face: 'ws',
  recordBytesMax: 8 * 1024,
  batchBytesMax: 16 * 1024,
  sendBytesMax: 64 * 1024,
};
