/** A cluster of real nodes in a temporary directory on free ports. Disposing it removes everything. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { Released, type Version } from '../../support/released.ts';
import { NearNode } from './near-node.ts';
import { TestNode } from './test-node.ts';

export interface TestClusterOptions {
  readonly nodes?: number;
  /** Flags for every node. */
  readonly flags?: readonly string[];
  readonly start?: boolean;
  /** Variables of every node. */
  readonly env?: Readonly<Record<string, string>>;
  /** True: today's nodes run within the process of the test. */
  readonly isNear?: boolean;
  /** Nodes that first run a released version, such as `{ n3: PREVIOUS }`. Starting one again upgrades it. */
  readonly released?: Readonly<Record<string, Version>>;
  /** Returns the port through which the first of two nodes reaches the peer port of the second. */
  readonly route?: (ends: readonly [string, string], peerPort: number) => Promise<number>;
}

/** Flags for tests that need a chosen node to stay the leader: a stall of three seconds starts no election. */
export const STEADY_LEADERS: readonly string[] = ['--raft-election-ms-min', '3500', '--raft-election-ms-max', '5000'];

/** A busy machine needs ten times as long as an idle one. */
const READY_MS = 45_000;

interface TopicAnswer {
  readonly partitions: readonly { readonly leader: string | null; readonly tail: number }[];
}

export class TestCluster implements AsyncDisposable {
  readonly dir: string;
  readonly nodes: readonly TestNode[];

  private constructor(dir: string, nodes: readonly TestNode[]) {
    this.dir = dir;
    this.nodes = nodes;
  }

  /** Resolves when every node is ready, unless they are not to be started. */
  static async create(options: TestClusterOptions = {}): Promise<TestCluster> {
    const { nodes: count = 3, flags = [], start = true, env = {}, isNear = false, released = {} } = options;
    const Node = isNear ? NearNode : TestNode;
    const dir = await mkdtemp(join(tmpdir(), 'logdrive-test-'));
    const ports = await freePorts(2 * count);
    const ids = Array.from({ length: count }, (_, at) => `n${at + 1}`);
    const peersOf = async (own: string): Promise<string> => {
      const entries = ids.map(async (id, at) => {
        const port = ports[count + at]!;
        return `${id}=127.0.0.1:${options.route && id !== own ? await options.route([own, id], port) : port}`;
      });
      return count === 1 ? '' : (await Promise.all(entries)).join(',');
    };
    const peers = await Promise.all(ids.map(peersOf));
    const nodes = ids.map(
      (id, at) =>
        new Node({
          id,
          dataDir: join(dir, id),
          clientPort: ports[at]!,
          peerPort: ports[count + at]!,
          peers: peers[at]!,
          flags,
          env,
        }),
    );
    const cluster = new TestCluster(dir, nodes);
    try {
      for (const [id, version] of Object.entries(released)) {
        cluster.node(id).start({ executable: (await Released.build(version)).executable });
      }
      if (start) await cluster.start();
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Starts the stopped nodes; resolves when all are ready. */
  async start(): Promise<void> {
    for (const node of this.nodes) if (!node.isRunning) node.start();
    try {
      await Promise.all(this.nodes.map((node) => node.ready(READY_MS)));
    } catch (error) {
      const logs = this.nodes.map((node) => `${node.id}: ${node.log.slice(-4_000)}`);
      throw new Error(`${(error as Error).message}; the logs of all:\n${logs.join('\n')}`, { cause: error });
    }
  }

  /** For -s: all nodes, separated by commas. */
  get servers(): string {
    return this.nodes.map((node) => node.address).join(',');
  }

  node(id: string): TestNode {
    const node = this.nodes.find((each) => each.id === id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  others(node: TestNode): readonly TestNode[] {
    return this.nodes.filter((each) => each !== node);
  }

  /** The leader of partition 0 of a topic, as a running node other than `unless` sees it. */
  async leaderOf(topic: string, unless?: TestNode): Promise<TestNode> {
    return eventually(
      async () => {
        for (const asked of this.nodes) {
          if (!asked.isRunning || asked === unless) continue;
          const answer = (await asked.get(`/v1/topics/${topic}`)) as TopicAnswer;
          const leader = answer.partitions[0]?.leader;
          const node = this.nodes.find((each) => each.id === leader);
          if (node?.isRunning && node !== unless) return node;
        }
        return undefined;
      },
      { what: `a leader of ${topic}` },
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
    await rm(this.dir, { recursive: true, force: true });
  }
}
