/** Clusters for the planner. */
import type { PlanNode, PlanPartition } from '../../../src/machines/index.ts';
import type { Prng } from '../../raft/support/prng.ts';

/** Nodes with ample disks, assigned to the zones in turn. */
export function nodesIn(count: number, zones: number): PlanNode[] {
  return Array.from({ length: count }, (_, at) => ({
    id: `n${at + 1}`,
    zone: `z${at % zones}`,
    capacityBytes: 2 ** 50,
  }));
}

export interface Growth {
  /** The number of nodes that have replicas, and of all nodes. */
  readonly before: number;
  readonly after: number;
  readonly zones: number;
  readonly partitions: number;
}

/** Topics of different sizes with three replicas, placed in turn on the first nodes. */
export function grownCluster(random: Prng, size: Growth): { nodes: PlanNode[]; partitions: PlanPartition[] } {
  const nodes = nodesIn(size.after, size.zones);
  const partitions: PlanPartition[] = [];
  for (let topicId = 0; partitions.length < size.partitions; topicId += 1) {
    const bytes = random.below(2 ** random.below(30));
    for (let left = random.pick([1, 1, 4, 12, 50]); left > 0 && partitions.length < size.partitions; left -= 1) {
      const groupId = partitions.length;
      const replicas = [0, 1, 2].map((at) => nodes[(groupId + at) % size.before]!.id);
      partitions.push({ groupId, topicId, replicas, replicasWanted: 3, bytes });
    }
  }
  return { nodes, partitions };
}
