/**
 * Turns entity tags into versions at the partition's leader, and names the timeline of a stream's record.
 *
 * Invariant: of the catalogs of the leader and of the node that asks it, the newer one decides. The leader may be the
 * only node that knows of its own accepted loss, and it may be the last to hear of a promotion.
 */
import type { Catalog } from '../../machines/index.ts';
import type { NodeContext } from '../../node/index.ts';
import type { WantedVersion } from '../../partition/index.ts';
import { type Etag, isEtag, LogError, versionIn } from '../../protocol/index.ts';
import { isOfLineage, lineageOf } from '../../protocol/lineage.ts';
import type { AppendRequest } from '../api.ts';
import { ONLY_DUPLICATES } from './stream-producer.ts';

type Condition = AppendRequest['ifVersion'];
type Leader = Pick<NodeContext, 'host' | 'lag'>;

/** The versions and entity tags of a condition. */
export function partsOf(condition: Condition): readonly unknown[] {
  return Array.isArray(condition) ? condition.map(([, version]) => version) : [condition];
}

export function hasEtag(condition: Condition): boolean {
  return condition !== undefined && partsOf(condition).some(isEtag);
}

/**
 * Returns the condition for the log. The tag of another record becomes a version that no stream has, so that the retry
 * of a stored append is still recognized, and a conflict still reports the actual version.
 * @param catalogIndex The index of the catalog of the node that has forwarded the append, or 0.
 * @throws LogError NOT_LEADER while this node's catalog is older, so that the sender tries again.
 */
export function withoutEtags(
  { host, lag }: Leader,
  condition: Condition,
  groupId: number,
  catalogIndex: number,
): WantedVersion | undefined {
  if (!hasEtag(condition)) return condition as WantedVersion | undefined;
  const lineage = lineageOfGroup(host.catalog, groupId);
  if (lineage === undefined || catalogIndex > lag.appliedIndex) throw new LogError('NOT_LEADER');
  const resolve = (etag: Etag): number => (isOfLineage(etag, lineage) ? versionIn(etag) : ONLY_DUPLICATES);
  if (!Array.isArray(condition)) return resolve(condition as Etag);
  return condition.map(([record, version]) => [record, isEtag(version) ? resolve(version) : version]);
}

/** The lineage for the leader's answer. It is undefined if the caller's own catalog says as much, or more. */
export function answeredLineage({ host, lag }: Leader, groupId: number, catalogIndex = 0): string | undefined {
  if (host.catalog.topicOfGroup(groupId)?.timelines === undefined) return undefined;
  return catalogIndex > lag.appliedIndex ? undefined : lineageOfGroup(host.catalog, groupId);
}

function lineageOfGroup(catalog: Catalog, groupId: number): string | undefined {
  const topic = catalog.topicOfGroup(groupId);
  return topic && lineageOf(topic, catalog.partitionOf(groupId)!.partition, catalog.clusterId);
}
