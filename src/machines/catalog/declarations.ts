/**
 * What Kafka's clients have declared for a topic. Invariant: no declaration contradicts the topic's policies. A command
 * either replaces the declarations together with the policies, or loses the declarations that it contradicts. Both
 * happen in the entry that changes the policies, so no crash separates them. The declarations end with their topic.
 */
import type { KafkaDeclarations } from '../../protocol/index.ts';
import { archiveIn, isTrue, REMOTE_STORAGE } from '../../protocol/kafka-settings.ts';
import type { CatalogTopic } from './types.ts';

/** Returns the declarations in the order of the catalog's snapshot, or undefined if there are none. */
export function declarationsOf(given: KafkaDeclarations | undefined): KafkaDeclarations | undefined {
  const { settings = {}, replicationFactor } = given ?? {};
  if (replicationFactor !== undefined) return { settings, replicationFactor };
  return Object.keys(settings).length > 0 ? { settings } : undefined;
}

/** Returns the changed topic without the declarations that the change contradicts. */
export function withoutContradicted(before: CatalogTopic, after: CatalogTopic): CatalogTopic {
  const { kafka, retention, compaction, replicas } = after;
  if (kafka === undefined) return after;
  // A setting that was stored without its policy must not seem to count when that policy begins.
  const startsCompacting = before.compaction === undefined && compaction !== undefined;
  const hasLimit = (retention.maxAgeMs ?? retention.maxBytes ?? retention.maxRecords) !== undefined;
  const startsDeleting = hasLimit && kafka.settings['cleanup.policy']?.includes('delete') === false;
  const isContradicted = new Map([
    ['cleanup.policy', startsCompacting || startsDeleting],
    ['retention.ms', startsDeleting || retention.maxAgeMs !== before.retention.maxAgeMs],
    ['retention.bytes', startsDeleting || retention.maxBytes !== before.retention.maxBytes],
    ['delete.retention.ms', compaction?.tombstoneRetentionMs !== before.compaction?.tombstoneRetentionMs],
    ['min.compaction.lag.ms', startsCompacting || compaction?.minLagMs !== before.compaction?.minLagMs],
    ['max.compaction.lag.ms', startsCompacting || compaction?.maxLagMs !== before.compaction?.maxLagMs],
  ]);
  const settings = Object.fromEntries(Object.entries(kafka.settings).filter(([name]) => !isContradicted.get(name)));
  // The only declared factor is 2, which stands for three replicas.
  const replicationFactor = replicas === before.replicas || replicas === 3 ? kafka.replicationFactor : undefined;
  return { ...after, kafka: declarationsOf({ settings, replicationFactor }) };
}

/**
 * Returns the topic without the declarations that differ from its archive. Those of a topic without an archive are only
 * stored. This compares values, because stored entries can replace the declarations without regard to the archive.
 */
export function agreeingWithArchive(topic: CatalogTopic): CatalogTopic {
  const { archive, kafka } = topic;
  if (archive === undefined || kafka === undefined) return topic;
  const declared = archiveIn((name) => kafka.settings[name]);
  const isContradicted = new Map([
    [REMOTE_STORAGE, !isTrue(kafka.settings[REMOTE_STORAGE])],
    ['local.retention.ms', declared.localMs !== archive.localMs],
    ['local.retention.bytes', declared.localBytes !== archive.localBytes],
    ['remote.log.copy.disable', declared.isPaused !== (archive.isPaused ?? false)],
  ]);
  const settings = Object.fromEntries(Object.entries(kafka.settings).filter(([name]) => !isContradicted.get(name)));
  return { ...topic, kafka: declarationsOf({ ...kafka, settings }) };
}
