/** Whether every replica of a compacted topic has removed all records that can be removed. */
import type { BrokerOptions } from '../../../src/api/index.ts';
import type { CompactionPolicy } from '../../../src/partition/compactor.ts';
import type { SimCluster } from '../world/cluster.ts';

export interface CompactedGroup {
  readonly group: number;
  readonly compaction: CompactionPolicy;
  /** Damage that the other replicas have trimmed blocks compaction until it is trimmed here too. */
  mayBeStuck(node: string, isDamaged: boolean): boolean;
}

export function isCompacted(cluster: SimCluster, { group, compaction, mayBeStuck }: CompactedGroup): boolean {
  return [...cluster.running()].every(({ id, process, partitions }) => {
    const partition = partitions.get(group);
    if (partition === undefined || partition.isClosed) return true;
    if (mayBeStuck(id, partition.status.damage.length > 0)) return true;
    return !partition.compactor.isDue(compaction, process!.env.clock.nowMs());
  });
}

/** A pass reads a log for its keys, for what it can remove and to rewrite it. It writes it, and reads it back. */
const PASS_IO_PER_BYTE = 5;

/** How long one pass over each of these groups can take on the slowest node. Progress shows only after a pass. */
export function passesMs(
  cluster: SimCluster,
  groups: readonly CompactedGroup[],
  { compactionBytesPerSecond }: Partial<BrokerOptions>,
): number {
  const bytes = [...cluster.running()].map(({ partitions }) =>
    groups.reduce((sum, { group }) => sum + (partitions.get(group)?.status.bytes ?? 0), 0),
  );
  return Math.ceil((1_000 * PASS_IO_PER_BYTE * Math.max(...bytes)) / compactionBytesPerSecond!);
}

/** The progress of the compaction of these groups on all nodes together. */
export function cleanRecords(cluster: SimCluster, groups: readonly CompactedGroup[]): number {
  let clean = 0;
  for (const { partitions } of cluster.running()) {
    for (const { group } of groups) clean += partitions.get(group)?.compactor.cleanOffset ?? 0;
  }
  return clean;
}
