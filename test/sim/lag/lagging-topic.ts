/** A topic of one partition on which a follower falls behind, and the records that its producers had acknowledged. */
import { isPassed } from '../../../src/api/index.ts';
import { type Client, createClient } from '../../../src/client/client.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import type { Partition } from '../../../src/partition/index.ts';
import { platformOf, type SimClient } from '../clients/client-world.ts';
import type { WorkloadContext } from '../workloads/workload.ts';
import type { SimCluster } from '../world/cluster.ts';

export class LaggingTopic {
  readonly name: string;
  /** The offset after the last acknowledged record. */
  ackedEnd = 0;
  readonly #cluster: SimCluster;
  readonly #context: WorkloadContext;

  constructor(name: string, cluster: SimCluster, context: WorkloadContext) {
    this.name = name;
    this.#cluster = cluster;
    this.#context = context;
  }

  get replicas(): readonly string[] {
    return this.#placed.replicas;
  }

  /** The node that leads in the highest term, and has committed an entry in it. */
  get leader(): string | undefined {
    const leaders = [...this.#cluster.nodes.keys()].filter((id) => this.replicaOn(id)?.isReadyLeader);
    return leaders.sort((a, b) => this.replicaOn(b)!.term - this.replicaOn(a)!.term)[0];
  }

  replicaOn(node: string): Partition | undefined {
    return this.#cluster.node(node).partitions.get(this.#placed.groupId);
  }

  /** @throws LogError */
  async append(client: Client, bytes: number): Promise<void> {
    const { offset } = await client.topic(this.name, utf8).append({ value: 'x'.repeat(bytes) });
    if (offset !== undefined) this.ackedEnd = Math.max(this.ackedEnd, offset + 1);
  }

  get #placed(): { readonly groupId: number; readonly replicas: readonly string[] } {
    return this.#context.view().catalog.topic(this.name)!.partitions[0]!;
  }
}

/** A client with default settings that uses only these nodes. */
export function clientOf({ world, process }: SimClient, nodes: readonly string[]): Client {
  const urls = nodes.map((id) => `ws://${id}/v1/ws`);
  return createClient(platformOf(world.cluster, process), urls, { discover: false });
}

/** What /readyz says. */
export function isReady(cluster: SimCluster, id: string): boolean {
  const { broker, isStopping } = cluster.node(id);
  return !isStopping && broker?.api.readiness().every(isPassed) === true;
}
