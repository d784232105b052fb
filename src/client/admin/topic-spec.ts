/** The specification of a topic, and how an existing topic differs from it. */
import {
  type ArchiveSettings,
  type CompactionOptions,
  type Growth,
  type MirrorMark,
  RETENTION_NAMES,
  RETENTION_SETTINGS,
  type Timeline,
  TOMBSTONE_RETENTION_MS_DEFAULT,
  type TopicInfo,
} from '../../protocol/index.ts';
import type { OptionNames } from '../connection/options.ts';

/** The retention limits of a topic. Only whole segments are deleted, so up to one more segment is kept. */
export interface RetentionSpec {
  /** The maximum size of each partition. Default: no limit. */
  readonly maxBytes?: number | undefined;
  /** The maximum age of a record. Default: no limit. */
  readonly maxAgeMs?: number | undefined;
  /** The maximum number of records in each partition. Default: no limit. */
  readonly maxRecords?: number | undefined;
  /** Deletes a stream after this long without a new record. Default: never. */
  readonly streamIdleMs?: number | undefined;
  /** Deletes records once all work queues of the topic have settled them. Default: false. */
  readonly settled?: boolean | undefined;
  /** Frees the log of deleted streams, by trimming it below the oldest live record. Default: false. */
  readonly trimDeleted?: boolean | undefined;
}

export const RETENTION_OPTIONS = Object.fromEntries(
  RETENTION_NAMES.map((name) => [name, true]),
) as OptionNames<RetentionSpec>;

export const COMPACTION_OPTIONS = ['keepsEmpty', 'minLagMs', 'maxLagMs'] as const;

export interface TopicSpec {
  /** The name: 1 to 200 characters of `A-Z a-z 0-9 . _ -`, without a leading dot. */
  readonly name: string;
  /** The number of partitions. Default: 1. */
  readonly partitions?: number;
  /** The number of replicas per partition. Default: 3, or all nodes if there are fewer. */
  readonly replicas?: number;
  /** The first offset of each partition, to restore a topic. Default: 0. */
  readonly firstOffsets?: readonly number[];
  /** When old records are deleted. Default: never. */
  readonly retention?: RetentionSpec;
  /**
   * Keeps only the latest record of each key, so every record needs a key. A tombstone deletes its key.
   * `retention` also applies. Default: off.
   */
  readonly compaction?: CompactionOptions & {
    /** How long tombstones are kept. Default: 24 hours. */
    readonly tombstoneRetentionMs?: number;
  };
  /** Keeps the history in the cluster's archive, and only its recent part on the nodes' disks. Default: off. */
  readonly archive?: ArchiveSettings;
  /** Makes each key's records a stream, and fixes the number of partitions. Default: off. */
  readonly streams?: boolean;
  /** To restore a topic that was switched to streams: `streamsFrom` of each partition. */
  readonly streamsFrom?: readonly number[];
  /** For tools that copy topics: the topic is a copy from the start, as after setMirror(). Needs `timelines`. */
  readonly mirror?: MirrorMark;
  /** The history of the source. Needs `mirror`. */
  readonly timelines?: readonly Timeline[];
  /** The growths of the source. Needs `mirror`. */
  readonly growths?: readonly Growth[];
}

export const TOPIC_OPTIONS: OptionNames<TopicSpec> = {
  name: true,
  partitions: true,
  replicas: true,
  firstOffsets: true,
  retention: true,
  compaction: true,
  archive: true,
  streams: true,
  streamsFrom: true,
  mirror: true,
  timelines: true,
  growths: true,
};

export interface TopicDifference {
  /** The field that differs, such as `partitions` or `retention.maxAgeMs`. */
  readonly member: string;
  /** The value in the spec. Undefined means none, or no limit. */
  readonly asked: number | boolean | undefined;
  readonly actual: number | boolean | undefined;
}

/** Compares only the fields that the spec has. If it has `retention`, all limits are compared. */
export function differencesOf(spec: TopicSpec, topic: TopicInfo): readonly TopicDifference[] {
  const { partitions = topic.partitions.length, replicas, retention, compaction, archive } = spec;
  const copies = topic.partitions.map((partition) => partition.replicas.length);
  const pairs: [member: string, asked: TopicDifference['asked'], actual: TopicDifference['actual']][] = [
    ['partitions', partitions, topic.partitions.length],
  ];
  if (replicas !== undefined) {
    pairs.push(['replicas', replicas, copies.find((count) => count !== replicas) ?? replicas]);
  }
  if (retention !== undefined) {
    for (const name of RETENTION_NAMES) {
      const off = RETENTION_SETTINGS[name].isFlag ? false : undefined;
      pairs.push([`retention.${name}`, retention[name] ?? off, topic.retention[name] ?? off]);
    }
  }
  if (compaction !== undefined) {
    const { tombstoneRetentionMs = TOMBSTONE_RETENTION_MS_DEFAULT } = compaction;
    pairs.push(['compaction.tombstoneRetentionMs', tombstoneRetentionMs, topic.compaction?.tombstoneRetentionMs]);
    for (const name of COMPACTION_OPTIONS) {
      const actual = topic.compactionOptions?.[name] ?? (name === 'keepsEmpty' ? false : undefined);
      pairs.push([`compaction.${name}`, compaction[name] ?? actual, actual]);
    }
  }
  if (archive) {
    pairs.push(['archive', true, topic.archive !== undefined]);
    for (const name of ['localMs', 'localBytes', 'isPaused'] as const) {
      const actual = topic.archive?.[name] ?? (name === 'isPaused' ? false : undefined);
      pairs.push([`archive.${name}`, archive[name] ?? actual, actual]);
    }
  }
  if (spec.streams !== undefined) pairs.push(['streams', spec.streams, topic.streams === true]);
  return pairs
    .filter(([, asked, actual]) => asked !== actual)
    .map(([member, asked, actual]) => ({ member, asked, actual }));
}
