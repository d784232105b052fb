/** A client that is connected to a fake cluster, in simulated time. */
import { type Client, connectWith } from '../../../src/client/client.ts';
import type { ConnectOptions } from '../../../src/client/connection/options.ts';
import type { Platform } from '../../../src/client/connection/platform.ts';
import { crc32cPortable, encodeRecordBatch, LogError } from '../../../src/protocol/index.ts';
import { FakeCluster } from './fake-cluster.ts';
import type { FakePartition, FakeTopic } from './fake-partition.ts';
import { World } from './world.ts';

export interface Scene {
  readonly world: World;
  readonly cluster: FakeCluster;
  readonly client: Client;
  readonly topic: FakeTopic;
  readonly partition: FakePartition;
}

export interface SceneOptions extends ConnectOptions {
  readonly nodes?: readonly string[];
  readonly partitions?: number;
  readonly seed?: number;
  readonly platform?: Partial<Platform>;
  readonly servers?: readonly string[];
  readonly arrange?: (cluster: FakeCluster) => void;
}

export async function scene(options: SceneOptions = {}): Promise<Scene> {
  const { nodes, partitions = 1, seed, servers, arrange, platform, ...connectOptions } = options;
  const world = new World(seed);
  const cluster = new FakeCluster(world, nodes);
  const topic = cluster.createTopic('orders', partitions);
  arrange?.(cluster);
  const client = await world.run(
    connectWith(
      Object.assign(world.platform, platform),
      servers ?? cluster.nodes.map(({ url }) => url),
      connectOptions,
    ),
  );
  return { world, cluster, client, topic, partition: topic.partitions[0]! };
}

const TEXT = new TextEncoder();

/** Appends batches directly to a partition. */
export function fill(partition: FakePartition, batches: readonly (readonly string[])[]): void {
  for (const values of batches) {
    const records = values.map((value) => ({ value: TEXT.encode(value) }));
    partition.append(encodeRecordBatch(records, { nowMs: 1_700_000_000_000, crc32c: crc32cPortable }), undefined);
  }
}

/** 'ok', or code and outcome of the failure. */
export async function outcomeOf(promise: Promise<unknown>): Promise<string> {
  try {
    await promise;
    return 'ok';
  } catch (error) {
    if (!LogError.is(error)) throw error;
    return `${error.code} ${error.outcome}`;
  }
}
