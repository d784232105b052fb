/**
 * A cluster of real processes with clients, and the access that faults need: nodes by role, their disks, and the
 * network between them. A fault causes a failure and ends it. The lab then waits until the cluster has recovered by
 * itself.
 */
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, type TopicSpec } from '../../client/index.ts';
import { type DiskKind, ImageDisk, type LabDisk, plainDisk } from './disks.ts';
import { eventually } from './eventually.ts';
import { ARCHIVED_LOG, listedSegments } from './files.ts';
import { freePorts } from './free-ports.ts';
import { KeysLoad } from './keys-load.ts';
import { Load, readThrough } from './load.ts';
import { Namespaces } from './namespaces.ts';
import { NodeProcess } from './node-process.ts';
import { PacketFilter } from './packet-filter.ts';
import type { Prng } from './prng.ts';
import { Relay } from './relay.ts';

export const TOPIC = 'lab';
export const ARCHIVED_TOPIC = 'lab-archived';
const KEYS_TOPIC = { name: 'lab-keys', compaction: {} };
const IDS = ['n1', 'n2', 'n3'];
/** Small segments are sealed frequently. The other limits must not exceed the segment size. */
const FLAGS = [
  ...['--wal-segment-bytes', '1MiB'],
  ...['--limits-batch-bytes-max', '256KiB'],
  ...['--limits-record-bytes-max', '64KiB'],
  ...['--log-level', 'info', '--log-pretty', 'no'],
];
/** The compaction rate is low enough that faults can hit a running compaction. */
const PLAIN_FLAGS = ['--compaction-io-bytes-per-second', '1048576'];
/** These flags make packing a segment take two seconds. */
const PACKING_FLAGS = ['--compaction-io-bytes-per-second', '8388608', '--wal-pack-after-ms', '0'];
const RECOVERED_WITHIN_MS = 30_000;
/** The clients may still have to fill two segments. */
const EVICTED_WITHIN_MS = 120_000;
const EVICTED_POLL_MS = 500;
const ACKS_AFTER_RECOVERY = 100;
/** A failed episode may leave a node suspended. */
const STATE_WITHIN_MS = 5_000;
const LOG_CHARS = 8_000;

/** How nodes are connected: through relays in this process, or through virtual cables between network namespaces. */
export type NetworkKind = 'relays' | 'namespaces';

export interface LabPlan {
  /** Path of logdrive.cjs. */
  readonly executable: string;
  readonly disk: DiskKind;
  readonly network: NetworkKind;
  readonly recordsMax: number;
  readonly isPacking?: boolean;
  /** Further clients use a topic whose sealed segments move to a folder. No fault hits that folder. */
  readonly isArchiving?: boolean;
}

export interface LabNode {
  readonly node: NodeProcess;
  readonly disk: LabDisk;
  /** Relays for the connections that this node opens, by the id of the other node. Empty with network namespaces. */
  readonly relays: ReadonlyMap<string, Relay>;
}

export interface Leadership {
  readonly leader: LabNode;
  readonly term: number;
}

interface TopicAnswer {
  readonly partitions: readonly { readonly leader: string | null; readonly term: number; readonly tail: number }[];
}

export class Lab implements AsyncDisposable {
  readonly random: Prng;
  readonly nodes: readonly LabNode[];
  readonly load: Load;
  /** The clients of the archived topic, if the lab has one. */
  readonly archivedLoad: Load | undefined;
  readonly #dir: string;
  readonly #namespaces: Namespaces | undefined;
  #keys: Promise<KeysLoad> | undefined;
  #packetFilter: Promise<PacketFilter> | undefined;
  #ending: Promise<void> | undefined;

  private constructor(
    random: Prng,
    dir: string,
    namespaces: Namespaces | undefined,
    nodes: readonly LabNode[],
    load: Load,
    archivedLoad: Load | undefined,
  ) {
    this.random = random;
    this.#dir = dir;
    this.#namespaces = namespaces;
    this.nodes = nodes;
    this.load = load;
    this.archivedLoad = archivedLoad;
  }

  static async create(
    random: Prng,
    { executable, disk: diskKind, network, recordsMax, isPacking, isArchiving }: LabPlan,
  ): Promise<Lab> {
    const dir = await mkdtemp(join(tmpdir(), 'logdrive-lab-'));
    const archive = join(dir, 'archive');
    if (isArchiving) await mkdir(archive);
    const namespaces = network === 'namespaces' ? await Namespaces.create(IDS) : undefined;
    const ports = await freePorts(2 * IDS.length);
    const peerPort = (at: number): number => ports[IDS.length + at]!;
    const nodes: LabNode[] = [];
    for (const [at, id] of IDS.entries()) {
      const nodeDir = join(dir, id);
      const disk = diskKind === 'directory' ? plainDisk(nodeDir) : await ImageDisk.create(diskKind, nodeDir);
      const relays = new Map<string, Relay>();
      const addresses: string[] = [];
      for (const [other, otherId] of IDS.entries()) {
        const relay = otherId === id || namespaces ? undefined : await Relay.open(peerPort(other));
        if (relay !== undefined) relays.set(otherId, relay);
        addresses.push(`${otherId}=${namespaces?.hostOf(otherId) ?? '127.0.0.1'}:${relay?.port ?? peerPort(other)}`);
      }
      const paths = { dataDir: disk.dataDir, clientPort: ports[at]!, peerPort: peerPort(at) };
      const isolation = namespaces && { host: namespaces.hostOf(id), launcher: namespaces.launcherOf(id) };
      const flags = [...FLAGS, ...(namespaces ? ['--insecure'] : []), ...(isPacking ? PACKING_FLAGS : PLAIN_FLAGS)];
      if (isArchiving) flags.push('--archive-url', archive);
      const node = new NodeProcess({ executable, id, ...paths, ...isolation, peers: addresses.join(','), flags });
      nodes.push({ node, disk, relays });
    }
    const own = nodes.map(({ node }) => node);
    const servers = own.map(({ address }) => `ws://${address}`);
    const loadOf = (topic: string): Load => new Load({ servers, nodes: own, topic, random, recordsMax });
    const load = loadOf(TOPIC);
    const lab = new Lab(random, dir, namespaces, nodes, load, isArchiving ? loadOf(ARCHIVED_TOPIC) : undefined);
    try {
      await lab.startAll();
      await createTopic(servers, { name: TOPIC });
      await load.start();
      if (lab.archivedLoad !== undefined) {
        // Faults know the logs by their numbers (files.ts).
        await createTopic(servers, KEYS_TOPIC);
        await createTopic(servers, { name: ARCHIVED_TOPIC, archive: { localBytes: 1 } });
        await lab.archivedLoad.start();
      }
      await lab.moreAcks(ACKS_AFTER_RECOVERY);
      return lab;
    } catch (error) {
      await lab[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Starts all stopped nodes, and waits until every node is ready. */
  async startAll(): Promise<void> {
    for (const { node } of this.nodes) if (!node.isRunning) node.start();
    await Promise.all(this.nodes.map(({ node }) => node.ready(RECOVERED_WITHIN_MS)));
  }

  /** Waits for a running leader. @param except A node that is neither asked nor accepted as the leader. */
  async leadership(except?: LabNode): Promise<Leadership> {
    return eventually(
      async () => {
        for (const observer of this.nodes) {
          if (!observer.node.isRunning || observer === except) continue;
          const answer = (await observer.node.get(`/v1/topics/${TOPIC}`)) as TopicAnswer;
          const { leader: id, term } = answer.partitions[0]!;
          const leader = this.nodes.find(({ node }) => node.id === id);
          if (leader?.node.isRunning && leader !== except) return { leader, term };
        }
        return undefined;
      },
      { what: 'a leader', timeoutMs: RECOVERED_WITHIN_MS },
    );
  }

  /** The leader, or a random follower. */
  async pick(role: 'leader' | 'follower'): Promise<LabNode> {
    const { leader } = await this.leadership();
    return role === 'leader' ? leader : this.random.pick(this.others(leader));
  }

  others(node: LabNode): readonly LabNode[] {
    return this.nodes.filter((each) => each !== node);
  }

  /** The relays of both connections between two nodes: one opened by `a`, one by `b`. */
  relaysBetween(a: LabNode, b: LabNode): readonly { readonly relay: Relay; readonly initiator: LabNode }[] {
    return [
      { relay: a.relays.get(b.node.id)!, initiator: a },
      { relay: b.relays.get(a.node.id)!, initiator: b },
    ];
  }

  get relays(): readonly Relay[] {
    return this.nodes.flatMap(({ relays }) => [...relays.values()]);
  }

  get #servers(): readonly string[] {
    return this.nodes.map(({ node }) => `ws://${node.address}`);
  }

  /** Starts writers on a compacted topic at the first call. They run until the end of the episode. */
  keys(): Promise<KeysLoad> {
    this.#keys ??= (async () => {
      await createTopic(this.#servers, KEYS_TOPIC);
      return KeysLoad.start(this.#servers, KEYS_TOPIC.name);
    })();
    return this.#keys;
  }

  /** Stops these writers and checks the compacted topic on all nodes. @returns one line per problem. */
  async wrongKeys(): Promise<string[]> {
    const keys = await this.#keys;
    if (keys === undefined) return [];
    await keys.stop();
    const wrongOn = ({ node }: LabNode): Promise<string[]> => keys.wrongOn(node);
    // Followers apply committed entries later than the leader.
    const wrong = async (): Promise<string[]> => (await Promise.all(this.nodes.map(wrongOn))).flat();
    return eventually(async () => ((await wrong()).length === 0 ? [] : undefined), {
      what: 'every key on every node',
      timeoutMs: RECOVERED_WITHIN_MS,
    }).catch(wrong);
  }

  get namespaces(): Namespaces {
    if (this.#namespaces === undefined) throw new Error('this cluster does not use network namespaces');
    return this.#namespaces;
  }

  /** Returns the packet filter, which is created at the first call. */
  packetFilter(): Promise<PacketFilter> {
    this.#packetFilter ??= PacketFilter.open();
    return this.#packetFilter;
  }

  async moreAcks(count: number, timeoutMs: number = RECOVERED_WITHIN_MS): Promise<void> {
    const target = this.load.acked + count;
    await eventually(() => this.load.acked >= target, { what: `${count} more acknowledgements`, timeoutMs });
  }

  /** Like moreAcks(), and waits until every node has those records. An acknowledgement needs only two nodes. */
  async moreOnAllNodes(count: number): Promise<void> {
    await this.moreAcks(count);
    let target: number | undefined;
    const haveCaughtUp = async (): Promise<boolean> => {
      const tails = await Promise.all(this.nodes.map((node) => tailOn(node, TOPIC)));
      target ??= Math.max(...tails);
      return Math.min(...tails) >= target;
    };
    await eventually(haveCaughtUp, { what: 'every replica to catch up', timeoutMs: RECOVERED_WITHIN_MS });
  }

  /** Called after a fault has ended. Waits until all nodes and replicas have recovered. @returns the duration in ms. */
  async recovered(): Promise<number> {
    const begunMs = performance.now();
    await this.startAll();
    // A leader detects that a follower has lost entries only when it replicates to that follower.
    await this.moreOnAllNodes(ACKS_AFTER_RECOVERY);
    // The next fault must not start while a replica is still rejoining or in doubt, and lacks a full vote.
    await eventually(() => this.#isWhole(), { what: 'no damage on any node', timeoutMs: RECOVERED_WITHIN_MS });
    return performance.now() - begunMs;
  }

  /** Checks every node, because a leader may detect the damage of a follower first. */
  async #isWhole(): Promise<boolean> {
    const answers = this.nodes.map(async ({ node }) => {
      if (!(await node.passes('logs'))) return false;
      const report = await (await fetch(`http://${node.address}/readyz?verbose`)).text();
      return report.includes('no damage known');
    });
    return (await Promise.all(answers)).every(Boolean);
  }

  /**
   * Reads all records on all nodes, which detects and repairs damage. Writers at full speed would multiply the log
   * during each such pass, and with it the duration of the next one.
   */
  async repaired(): Promise<void> {
    const read = ({ node }: LabNode): Promise<void> => readThrough(node, TOPIC, RECOVERED_WITHIN_MS);
    await this.load.withSlowWriters(() => Promise.all(this.nodes.map(read)));
    await this.moreAcks(ACKS_AFTER_RECOVERY);
  }

  /** Waits until no disk has the first records of the archived topic. @returns the lowest offset on any disk. */
  evicted(): Promise<number> {
    const firstOffsetOn = async ({ disk }: LabNode): Promise<number> =>
      (await listedSegments(disk.dataDir, ARCHIVED_LOG))[0]?.before.nextOffset ?? 0;
    return eventually(async () => Math.min(...(await Promise.all(this.nodes.map(firstOffsetOn)))) || undefined, {
      what: 'archived records to leave every disk',
      timeoutMs: EVICTED_WITHIN_MS,
      pollMs: EVICTED_POLL_MS,
    });
  }

  /** Waits until all replicas have the same tail. @returns the tail. */
  async settledTail(topic: string): Promise<number> {
    await this.leadership();
    return eventually(
      async () => {
        const [tail, ...rest] = await Promise.all(this.nodes.map((node) => tailOn(node, topic)));
        return rest.every((each) => each === tail) && tail;
      },
      { what: 'equal tails on all replicas', timeoutMs: RECOVERED_WITHIN_MS },
    );
  }

  /** State and last log lines of every node, for analysing a failure. */
  async nodeLogs(): Promise<string> {
    const logs = await Promise.all(
      this.nodes.map(async ({ node }) => {
        const signal = AbortSignal.timeout(STATE_WITHIN_MS);
        const state = await fetch(`http://${node.address}/readyz?verbose`, { signal }).then(
          (answer) => answer.text(),
          (error: unknown) => String(error),
        );
        return `--- ${node.id}: ${state}\n${node.log.slice(-LOG_CHARS)}`;
      }),
    );
    return logs.join('\n');
  }

  /** Stops the cluster. Further calls return the same promise. */
  [Symbol.asyncDispose](): Promise<void> {
    this.#ending ??= this.#end();
    return this.#ending;
  }

  async #end(): Promise<void> {
    const abandoned = Promise.all([this.load.abandon(), this.archivedLoad?.abandon()]);
    for (const { node } of this.nodes) node.resume();
    await Promise.all(this.nodes.map(({ node }) => node.kill()));
    await abandoned;
    await (await this.#keys?.catch(() => undefined))?.stop();
    await (await this.#packetFilter?.catch(() => undefined))?.close();
    await Promise.all(this.relays.map((relay) => relay.close()));
    this.#namespaces?.close();
    for (const { disk } of this.nodes) await disk.close();
    await rm(this.#dir, { recursive: true, force: true });
  }
}

async function tailOn({ node }: LabNode, topic: string): Promise<number> {
  const answer = await node.get(`/v1/topics/${topic}/records?offset=0&limit=1&level=any`);
  return (answer as { readonly tail: number }).tail;
}

async function createTopic(servers: readonly string[], spec: TopicSpec): Promise<void> {
  const client = await connect(servers);
  try {
    await client.admin.ensureTopic(spec);
  } finally {
    await client.close();
  }
}
