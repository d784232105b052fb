/**
 * What each archived object says about its topic, so that a restore from the archive alone guesses nothing. Objects
 * store it as JSON, under these names.
 */
import { historyOf, type Timeline, type TopicIdentity } from './timelines.ts';
import type { ArchiveSettings, Growth, KafkaDeclarations, Retention, TopicInfo } from './topics.ts';

export interface ArchivedTopic {
  /** The last entry of the catalog that the uploading node had applied. */
  readonly catalogIndex: number;
  readonly partitions: number;
  readonly growths: readonly Growth[];
  readonly timelines: readonly Timeline[];
  /** The other settings concern queues and streams, which an archived topic does not have. */
  readonly retention: Partial<Pick<Retention, 'maxBytes' | 'maxAgeMs' | 'maxRecords'>>;
  /** Only the limits, because a pause concerns the store of one cluster. */
  readonly archive: Omit<ArchiveSettings, 'isPaused'>;
  readonly kafka?: KafkaDeclarations | undefined;
}

type SourceTopic = TopicIdentity &
  Pick<TopicInfo, 'growths' | 'retention' | 'archive' | 'kafka'> & { readonly partitions: readonly unknown[] };

export function encodeArchivedTopic(topic: SourceTopic, clusterId: string, catalogIndex: number): string {
  const partitions = topic.partitions.length;
  const { maxBytes, maxAgeMs, maxRecords } = topic.retention;
  return JSON.stringify({
    catalogIndex,
    partitions,
    // A copy may list a growth whose partitions it has not got yet.
    growths: topic.growths?.filter(({ from }) => from < partitions) ?? [],
    timelines: historyOf(topic, clusterId),
    retention: { maxBytes, maxAgeMs, maxRecords },
    archive: { localMs: topic.archive?.localMs, localBytes: topic.archive?.localBytes },
    kafka: topic.kafka,
  } satisfies ArchivedTopic);
}

/** @param text Has passed the digest of its object. */
export function decodeArchivedTopic(text: string): ArchivedTopic {
  return JSON.parse(text);
}

/** The time of an upload does not order descriptions, because the uploading node may have lagged behind the catalog. */
export function isNewer(one: ArchivedTopic, other: ArchivedTopic): boolean {
  // The index goes back if the catalog loses entries, but a topic never loses partitions.
  return (one.partitions - other.partitions || one.catalogIndex - other.catalogIndex) > 0;
}
