/** Three nodes with a bucket, and the steps that the measurements of the scenario `archive` share. */
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, LogError } from '../../src/client/index.ts';
import { BenchCluster } from '../bench-cluster.ts';
import type { BenchNode } from '../bench-node.ts';
import { eventLines } from '../kafka/events.ts';
import { until } from '../large/steady-appends.ts';
import { connectTo, produceAll } from '../load.ts';
import type { BenchContext } from '../scenario.ts';
import { type Bucket, startBucket } from './bucket.ts';

export const RECORD_BYTES = 1_000;
export const RECORDS_PER_MB: number = 1_000_000 / RECORD_BYTES;
/** The other replicas evict at about the same time as the leader. */
const SETTLE_MS = 2_000;

export class Site {
  readonly context: BenchContext;
  readonly bucket: Bucket;
  readonly cluster: BenchCluster;
  readonly client: Client;
  /** Another client, whose load does not share the first one's connections. */
  readonly loader: Client;
  /** Pieces of JSON events, which compress to about a quarter. */
  readonly values: readonly Uint8Array[];
  #newcomers = 0;
  #third: BenchNode;

  private constructor(context: BenchContext, bucket: Bucket, cluster: BenchCluster, client: Client, loader: Client) {
    this.context = context;
    this.bucket = bucket;
    this.cluster = cluster;
    this.client = client;
    this.loader = loader;
    this.#third = cluster.node('n3');
    const text = Buffer.from(eventLines());
    const length = Math.floor(text.length / RECORD_BYTES);
    this.values = Array.from({ length }, (_, at) => text.subarray(at * RECORD_BYTES, (at + 1) * RECORD_BYTES));
  }

  static async start(context: BenchContext, name: string, delayMs: number): Promise<Site> {
    const bucket = await startBucket(context.cleanup, delayMs);
    const cluster = await BenchCluster.start(context, { nodes: 3, name, flags: bucket.flags, env: bucket.env });
    return new Site(context, bucket, cluster, await connectTo(context, cluster), await connectTo(context, cluster));
  }

  /** Appends to a topic, and then seals the segments of all its partitions. */
  async fill(topic: string, megabytes: number): Promise<void> {
    const producer = this.client.topic(topic).producer();
    await produceAll(producer, this.values, Math.round(megabytes * RECORDS_PER_MB));
    await producer.close();
    const { partitions } = await this.client.admin.describeTopic(topic);
    for (const { partition } of partitions) await this.client.admin.snapshot(topic, partition);
  }

  /** Waits until the archive has all records of a topic that fill() has sealed. */
  archived(topic: string): Promise<void> {
    return until(`the archive to have ${topic}`, async () => {
      const { partitions } = await this.client.admin.describeTopic(topic);
      return partitions.every(({ archived, tail }) => archived?.nextOffset === tail);
    });
  }

  /** Waits until the records below an offset have left the disks. */
  async evicted(topic: string, offset: number): Promise<void> {
    await until(`the eviction of ${topic}`, async () => {
      const [partition] = (await this.client.admin.describeTopic(topic)).partitions;
      return (partition?.archived?.firstLocalOffset ?? 0) >= offset;
    });
    await delay(SETTLE_MS);
  }

  /** Kills the third node, and replaces it by an empty one. @returns the seconds until that has its replicas. */
  async replaceThird(topic: string): Promise<number> {
    const { admin } = this.client;
    const old = this.#third;
    const { flags, env } = this.bucket;
    const { node, peerAddress } = await this.cluster.startNewcomer(this.context, `new${++this.#newcomers}`, {
      flags,
      env,
    });
    await old.end();
    let begunMs = 0;
    await until(`${node.id} to start`, () => {
      begunMs = performance.now();
      return admin.replaceNode(old.id, node.id, { peerAddress }).then(() => true, unlessEarly);
    });
    await until(`${node.id} to have the replicas of ${old.id}`, async () => {
      const { partitions } = await admin.describeTopic(topic);
      const isGone = (await admin.cluster()).nodes.every(({ id }) => id !== old.id);
      return isGone && partitions.every(({ replicas, move }) => replicas.includes(node.id) && move === undefined);
    });
    this.#third = node;
    return (performance.now() - begunMs) / 1_000;
  }

  async end(): Promise<void> {
    await Promise.all([this.client.close(), this.loader.close()]);
    await Promise.all([...this.cluster.nodes, this.#third].map((node) => node.end()));
  }
}

function unlessEarly(error: unknown): false {
  if (!LogError.is(error) || !['NODE_DOWN', 'CHANGE_IN_FLIGHT'].includes(error.code)) throw error;
  return false;
}
