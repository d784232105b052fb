/** A follower whose entries arrive slowly, while its heartbeats and small calls arrive in time. */
import type { BrokerOptions } from '../../../src/api/index.ts';
import { Growing } from './growth.ts';

const SMALL_BYTES = 4_096;

export class LaggingCluster {
  /** The rate of the bulk connections to each slow node. */
  readonly bytesPerSecond: Map<string, number> = new Map();
  readonly cluster: Growing;

  /** Nodes with a topic "t", whose partitions n1 leads. */
  static async of(...start: Parameters<typeof Growing.of>): Promise<LaggingCluster> {
    const cluster = await Growing.of(...start);
    for (const [partition] of (await cluster.replicas()).entries()) {
      await cluster.run('transferLeader', { topic: 't', partition, to: 'n1' });
    }
    return new LaggingCluster(cluster);
  }

  private constructor(cluster: Growing) {
    this.cluster = cluster;
    for (const id of cluster.nodes.keys()) this.#pace(id);
  }

  /** Delays only the entries of topics, so that the catalog stays current. */
  #pace(id: string): void {
    const { network, time } = this.cluster;
    const peers = network.node(id)!;
    const send = peers.send.bind(peers);
    const freeAtMs = new Map<string, number>();
    peers.send = (to, lane, groupId, chunks) => {
      const rate = this.bytesPerSecond.get(to);
      const isQueued = (freeAtMs.get(to) ?? 0) >= time.nowMs;
      if (lane !== 'bulk' || groupId === 0 || (rate === undefined && !isQueued)) return send(to, lane, groupId, chunks);
      const bytes = Buffer.concat(chunks);
      const takesMs = rate === undefined || bytes.length < SMALL_BYTES ? 0 : (1_000 * bytes.length) / rate;
      freeAtMs.set(to, Math.max(freeAtMs.get(to) ?? 0, time.nowMs) + takesMs);
      time.add(freeAtMs.get(to)! - time.nowMs, undefined, () => send(to, lane, groupId, [bytes]));
      return peers.isUp(to);
    };
  }

  /** Appends this many records of 100 kB to partition 0. */
  async appendLarge(count: number): Promise<void> {
    for (let i = 0; i < count; i++) await this.cluster.append(0, 100_000);
  }
}

/** Three nodes whose messages hold one large record, so that a slow link shows progress. */
export function threeNodes(partitions = 1): Promise<LaggingCluster> {
  return LaggingCluster.of(3, { partitions, replicas: 3 }, () => OPTIONS);
}

export const OPTIONS: Partial<BrokerOptions> = {
  appendBytesMax: 110_000,
  inflightBytesMax: 400_000,
  timing: { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks: 100 },
};
