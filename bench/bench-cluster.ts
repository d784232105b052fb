/** A cluster of node processes in the directory of the bench. The cleanup stops them. */

import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { freePorts } from '../src/tools/crash-lab/free-ports.ts';
import { BenchNode, type BenchNodeOptions } from './bench-node.ts';
import { createCertificates } from './certificates.ts';
import { isVolatile } from './machine.ts';
import type { ProcessSample } from './process-use.ts';
import type { ProcessUse } from './result.ts';
import type { BenchContext } from './scenario.ts';
import { flushUse, type Scrape } from './scrape.ts';

const POLL_MS = 5;
const ELECTIONS_MS_MAX = 30_000;

export interface BenchClusterOptions {
  readonly nodes: number;
  readonly flags?: readonly string[];
  /** The name of the cluster's data folder, if a bench has several clusters. */
  readonly name?: string;
  /** Whether both ports use TLS. The bench's own HTTP requests still use plaintext. */
  readonly isSecure?: boolean;
  /** Client ports, then peer ports. Default: free ports. */
  readonly ports?: readonly number[];
  /** The ports of relays to `ports`, which clients and other nodes use. The bench's own requests bypass them. */
  readonly relayPorts?: readonly number[];
  /** Further flags of the node with this index. */
  readonly flagsOf?: (at: number) => readonly string[];
  /** Added to the environment of the nodes. */
  readonly env?: Readonly<Record<string, string>>;
}

interface TopicAnswer {
  readonly partitions: readonly { readonly leader: string | null; readonly tail: number }[];
}

/** A sample of all processes. ProcessUse is the difference between two samples. */
export interface Look {
  readonly nodes: readonly { readonly sample: ProcessSample; readonly scrape: Scrape }[];
  readonly client: ProcessSample;
}

export class BenchCluster {
  readonly nodes: readonly BenchNode[];
  /** The certificate of the cluster's CA, as PEM text; undefined without TLS. */
  readonly ca: string | undefined;
  readonly #peers: string;

  private constructor(nodes: readonly BenchNode[], ca: string | undefined, peers: string) {
    this.#peers = peers;
    this.nodes = nodes;
    this.ca = ca;
  }

  /** Resolves when every node is ready. */
  static async start(context: BenchContext, options: BenchClusterOptions): Promise<BenchCluster> {
    const { nodes: count, flags = [], name = '', isSecure = false, ports = await freePorts(2 * count) } = options;
    const dir = join(context.dir, name);
    const certificates = isSecure ? await createCertificates(join(dir, 'tls')) : undefined;
    const ids = Array.from({ length: count }, (_, at) => `n${at + 1}`);
    const { relayPorts, flagsOf, env } = options;
    const addressOf = (at: number): string => `127.0.0.1:${(relayPorts ?? ports)[at]}`;
    const peers = count === 1 ? '' : ids.map((id, at) => `${id}=${addressOf(count + at)}`).join(',');
    const nodes = ids.map(
      (id, at) =>
        new BenchNode({
          id,
          dataDir: join(dir, id),
          clientPort: ports[at]!,
          peerPort: ports[count + at]!,
          peers,
          flags: [
            ...flags,
            ...(certificates?.flags ?? []),
            ...(relayPorts ? ['--advertise', addressOf(at)] : []),
            ...(flagsOf?.(at) ?? []),
          ],
          env,
          profileDir: context.profileDir === undefined ? undefined : join(context.profileDir, name),
        }),
    );
    const cluster = new BenchCluster(nodes, certificates?.ca, peers);
    context.cleanup.defer('the nodes', () => cluster.#end());
    context.nodes.push(...nodes);
    for (const node of nodes) node.start();
    context.log(`nodes run with pids ${nodes.map((node) => node.pid).join(', ')}`);
    await Promise.all(nodes.map((node) => node.ready()));
    return cluster;
  }

  /** Starts an empty node that knows the members. It is not in `nodes`, and is not a member until it is added. */
  async startNewcomer(
    context: BenchContext,
    id: string,
    more: Pick<BenchNodeOptions, 'flags' | 'env'> = {},
  ): Promise<{ readonly node: BenchNode; readonly peerAddress: string }> {
    const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
    const peerAddress = `127.0.0.1:${peerPort}`;
    const peers = `${this.#peers},${id}=${peerAddress}`;
    const node = new BenchNode({ id, dataDir: join(context.dir, id), clientPort, peerPort, peers, ...more });
    context.cleanup.defer(`node ${id}`, () => node.end());
    context.nodes.push(node);
    node.start();
    return { node, peerAddress };
  }

  /** One URL per node. */
  get servers(): string[] {
    return this.nodes.map((node) => `${this.ca === undefined ? 'ws' : 'wss'}://${node.address}`);
  }

  node(id: string): BenchNode {
    const node = this.nodes.find((each) => each.id === id);
    if (node === undefined) throw new Error(`unknown node ${id}`);
    return node;
  }

  /** Creates a topic with a replica on every node, and waits for its leaders. */
  async createTopic(name: string, partitions = 1, more: { readonly streams?: true } = {}): Promise<void> {
    const { address } = this.nodes[0]!;
    const answer = await fetch(`http://${address}/v1/topics`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ name, partitions, replicas: this.nodes.length, ...more }),
    });
    if (answer.status === 201) return;
    const problem = `creating ${name} was answered ${answer.status}: ${await answer.text()}`;
    if (answer.status !== 504) throw new Error(problem);
    // On a busy machine, the first elections of many partitions can outlast the request.
    await this.#until(`the leaders of ${name}, after ${problem}`, ELECTIONS_MS_MAX, async () => {
      const topic = (await this.nodes[0]!.get(`/v1/topics/${name}`)) as TopicAnswer;
      return topic.partitions.every(({ leader }) => leader !== null) || undefined;
    });
  }

  /** Waits for the leader of partition 0. */
  async leaderOf(topic: string, timeoutMs = 10_000): Promise<BenchNode> {
    return this.#until(`a leader of ${topic}`, timeoutMs, async () => {
      for (const node of this.nodes) {
        const { partitions } = (await node.get(`/v1/topics/${topic}`)) as TopicAnswer;
        const leader = partitions[0]?.leader;
        // Other nodes may not know about a leader change yet.
        if (leader === node.id) return node;
      }
      return undefined;
    });
  }

  /** @throws if the topic does not contain exactly the acknowledged records. */
  async checkTail(topic: string, expected: number): Promise<void> {
    const leader = await this.leaderOf(topic);
    const { partitions } = (await leader.get(`/v1/topics/${topic}`)) as TopicAnswer;
    const tail = partitions[0]?.tail;
    if (tail !== expected) throw new Error(`${topic} holds ${tail} records, ${expected} were acknowledged`);
  }

  /** Waits until `node` serves the topic up to `tail`. */
  async caughtUp(node: BenchNode, topic: string, tail: number, timeoutMs = 30_000): Promise<void> {
    await this.#until(`${node.id} to hold ${tail} records of ${topic}`, timeoutMs, async () => {
      const answer = await fetch(
        `http://${node.address}/v1/topics/${topic}/records?offset=${tail - 1}&limit=1&level=any`,
      );
      if (!answer.ok) return undefined;
      return ((await answer.json()) as { appliedOffset: number }).appliedOffset >= tail || undefined;
    });
  }

  async #until<T>(what: string, timeoutMs: number, ask: () => Promise<T | undefined>): Promise<T> {
    const deadlineMs = performance.now() + timeoutMs;
    let last: unknown;
    while (performance.now() < deadlineMs) {
      try {
        const answer = await ask();
        if (answer !== undefined) return answer;
      } catch (error) {
        // The node may be starting or have been killed. The error is included in the message after a timeout.
        last = error;
      }
      await delay(POLL_MS);
    }
    throw new Error(
      `timeout after ${timeoutMs} ms while waiting for ${what}${last === undefined ? '' : `: ${String(last)}`}`,
    );
  }

  async look(): Promise<Look> {
    const nodes = await Promise.all(
      this.nodes.map(async (node) => ({ sample: await node.sample(), scrape: await node.scrape() })),
    );
    return { nodes, client: lookAtClient() };
  }

  useBetween(before: Look, after: Look): ProcessUse[] {
    const nodes = this.nodes.map((node, at) => {
      const [then, now] = [before.nodes[at]!, after.nodes[at]!];
      return { ...useOf(node.id, then.sample, now.sample), flushes: flushUse(then.scrape, now.scrape) };
    });
    return [...nodes, useOf('client', before.client, after.client)];
  }

  async #end(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.end()));
  }
}

/** Meaning of an acknowledgement for this number of nodes and file system. */
export function durabilityOf(nodes: number, fileSystem: string): string {
  const level = nodes === 1 ? 'fsync on one node' : `fsync on a majority of ${nodes} nodes`;
  return isVolatile(fileSystem) ? `none: ${level}, but ${fileSystem} keeps nothing` : level;
}

/** The CPU time per operation of these processes together, in microseconds. */
export function cpuPerOperation(uses: readonly ProcessUse[], operations: number): number {
  return (uses.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0) * 1e6) / operations;
}

function lookAtClient(): ProcessSample {
  const { user, system } = process.cpuUsage();
  return {
    atMs: performance.now(),
    cpuSeconds: (user + system) / 1e6,
    rssBytes: process.memoryUsage.rss(),
    rssBytesPeak: process.resourceUsage().maxRSS * 1024,
  };
}

export function useOf(name: string, before: ProcessSample, after: ProcessSample): ProcessUse {
  return {
    name,
    cpuSeconds: after.cpuSeconds - before.cpuSeconds,
    elapsedSeconds: (after.atMs - before.atMs) / 1_000,
    rssBytes: after.rssBytes,
    rssBytesPeak: after.rssBytesPeak,
  };
}
