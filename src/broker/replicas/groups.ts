/** Lists Raft groups under the names that operators know. */
import { CATALOG_GROUP, type Catalog, type CatalogTopic } from '../../machines/index.ts';
import type { PartitionName } from '../../protocol/index.ts';

export interface NamedGroup {
  readonly groupId: number;
  readonly name: PartitionName;
  readonly replicas: readonly string[];
  /** The set of replicas is changing. */
  readonly isMoving: boolean;
}

/** The catalog and all partitions, including those of internal topics. */
export function allGroups(catalog: Catalog): readonly NamedGroup[] {
  const replicas = catalog.nodes.filter(({ state }) => state !== 'joining').map(({ id }) => id);
  const isMoving = catalog.nodes.some(({ state }) => state !== 'member');
  return [{ groupId: CATALOG_GROUP, name: {}, replicas, isMoving }, ...catalog.topics().flatMap(groupsOf)];
}

export function groupsOf({ name: topic, partitions, replicas: wanted }: CatalogTopic): readonly NamedGroup[] {
  return partitions.map(({ groupId, partition, replicas, move }) => {
    const isMoving = move !== undefined || (wanted ?? 0) > replicas.length;
    return { groupId, name: { topic, partition }, replicas, isMoving };
  });
}
