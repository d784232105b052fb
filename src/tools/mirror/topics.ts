/** What the mirror and its commands ask a cluster about its topics. */
import type { Client, CompactionChange, MirrorMark, RetentionSpec, TopicInfo } from '../../client/index.ts';
import {
  historyOf,
  isCovered,
  LogError,
  MIRROR_STATE_TOPIC,
  RETENTION_NAMES,
  RETENTION_SETTINGS,
  type RetentionChange,
} from '../../protocol/index.ts';
import { SETTINGS } from '../../protocol/kafka-settings.ts';
import { hasRestoreMark } from '../../protocol/restores.ts';
import { limitsOf } from '../copy/archive.ts';
import { concurrently } from '../copy/concurrently.ts';
import { Lookups } from '../copy/lookups.ts';
import { ignoring } from '../copy/refusal.ts';
import { boundsOf, settingsOf } from '../copy/topic-settings.ts';

/** A topic that is a copy, or was one until its promotion. */
export type Marked = TopicInfo & { readonly mirror: MirrorMark };

export interface CopySettings {
  /** The topic in the target. */
  info: TopicInfo;
  /** Set while the copy cannot get the archive: when the target is asked again, on the monotonic clock. */
  archiveRetryAtMs?: number | undefined;
}

/** Whether only a mirror may write to the topic. */
export function isCopy(topic: TopicInfo): topic is Marked {
  return topic.mirror !== undefined && topic.mirror.isPromoted !== true;
}

/** Whether a topic of the source is the adopted one, and has had no promotion or accepted loss since. */
export function isSameSource(original: TopicInfo, topic: TopicInfo | undefined, clusterId: string): boolean {
  const timelineOf = (one: TopicInfo): number => historyOf(one, clusterId).at(-1)!.number;
  return topic?.id === original.id && timelineOf(original) === timelineOf(topic);
}

/** The value of --discard-from that lets the mirror delete a copy and start over. */
export function startOverFlag({ name, id }: TopicInfo): string {
  return `${name}/copy:${id}`;
}

/** Whether a mirror with these patterns copies a topic of its source. It skips copies, so that no circle can form. */
export function isWanted(topic: TopicInfo, patterns: readonly string[]): boolean {
  return isCovered(patterns, topic.name) && topic.name !== MIRROR_STATE_TOPIC && !isCopy(topic);
}

/** The limits of retention, which a copy takes from its source. */
export function retentionOf(topic: TopicInfo): RetentionSpec {
  return boundsOf(settingsOf(topic));
}

/** The change that gives a copy the retention of this topic, and turns off all other limits. */
export function retentionChangeOf(topic: TopicInfo): RetentionChange {
  const wanted = retentionOf(topic);
  const offOf = (name: keyof RetentionChange) => (RETENTION_SETTINGS[name].isFlag ? false : null);
  return Object.fromEntries(RETENTION_NAMES.map((name) => [name, wanted[name] ?? offOf(name)]));
}

/** Whether a copy has the retention of its source. */
export function hasSameRetention(source: TopicInfo, copy: CopySettings): boolean {
  return JSON.stringify(retentionOf(source)) === JSON.stringify(retentionOf(copy.info));
}

/** The change that gives a copy the compaction of this topic. */
export function compactionOf({ compaction, compactionOptions = {} }: TopicInfo): CompactionChange | undefined {
  const { minLagMs = null, maxLagMs = null } = compactionOptions;
  return compaction && { tombstoneRetentionMs: compaction.tombstoneRetentionMs, minLagMs, maxLagMs };
}

/** Whether a copy has the compaction of its source. */
export function hasSameCompaction(source: TopicInfo, copy: CopySettings): boolean {
  if (source.compaction === undefined) return true;
  return JSON.stringify(compactionOf(source)) === JSON.stringify(compactionOf(copy.info));
}

/** Whether a copy has the limits of its source's archive, as far as its cluster accepts them. */
export function hasSameArchive({ archive }: TopicInfo, copy: CopySettings): boolean {
  if (archive === undefined || copy.archiveRetryAtMs !== undefined) return true;
  return JSON.stringify(limitsOf(archive)) === JSON.stringify(copy.info.archive && limitsOf(copy.info.archive));
}

/** Whether a copy has the declarations of its source. */
export function hasSameDeclarations(source: TopicInfo, copy: CopySettings): boolean {
  const textOf = ({ kafka }: TopicInfo): string => {
    // The catalog drops the declarations that contradict the archive of the copy, which may be paused by itself.
    const counts = (name: string): boolean =>
      copy.info.archive === undefined || SETTINGS.get(name)?.effect !== 'archive';
    return JSON.stringify([
      Object.entries(kafka?.settings ?? {}).filter(([name]) => counts(name)),
      kafka?.replicationFactor,
    ]);
  };
  return textOf(source) === textOf(copy.info);
}

export function hasSameSettings(source: TopicInfo, copy: CopySettings): boolean {
  return [hasSameRetention, hasSameCompaction, hasSameArchive, hasSameDeclarations].every((isSame) =>
    isSame(source, copy),
  );
}

export async function clusterIdOf({ admin }: Client, side: 'source' | 'target'): Promise<string> {
  const { clusterId } = await admin.cluster();
  if (clusterId !== undefined) return clusterId;
  throw new LogError('NO_LEADER', `The nodes of the ${side} have not formed a cluster yet.`);
}

export async function topicsOf({ admin }: Client): Promise<ReadonlyMap<string, TopicInfo>> {
  const topics = new Map<string, TopicInfo>();
  for await (const topic of admin.listTopics()) topics.set(topic.name, topic);
  return topics;
}

/** Like topicsOf(), but a topic or partition that is absent does not exist. This needs a leader of the catalog. */
export async function currentTopicsOf(client: Client): Promise<ReadonlyMap<string, TopicInfo>> {
  const { topics } = await new Lookups(client).run('listTopics', {});
  return new Map(topics.map((topic) => [topic.name, topic]));
}

/** Selects the topics among `patterns` that are or were copies, in the order of their names. */
export function markedAmong(topics: Iterable<TopicInfo>, patterns: readonly string[]): readonly Marked[] {
  return [...topics]
    .filter(
      (topic): topic is Marked =>
        topic.mirror !== undefined && !hasRestoreMark(topic) && isCovered(patterns, topic.name),
    )
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Like markedAmong() for a whole cluster, with the offsets that the leaders report. It needs no majority. */
export async function markedIn(client: Client, patterns: readonly string[]): Promise<readonly Marked[]> {
  const described: TopicInfo[] = [];
  await concurrently(markedAmong((await topicsOf(client)).values(), patterns), async ({ name }) => {
    const topic = await client.admin.describeTopic(name).catch(ignoring('TOPIC_NOT_FOUND'));
    if (topic !== undefined) described.push(topic);
  });
  return markedAmong(described, patterns);
}

/** The tail of a partition, by a linearizable read. */
export async function tailOf(client: Client, topic: string, partition: number): Promise<number> {
  return (await client.topic(topic).tail(partition)).offset;
}

/** False if a switch to streams is unfinished, or a lagging or damaged replica may have reported too low a start. */
export function hasFinalStreamsFrom({ partitions }: TopicInfo): boolean {
  return partitions.every(({ isStreamsFromFinal }) => isStreamsFromFinal !== false);
}

/** The tails of all partitions of the topics, by topic. */
export function tailsOf(client: Client, topics: readonly TopicInfo[]): Promise<ReadonlyMap<string, number[]>> {
  return offsetsOf(client, topics, 'offset');
}

/** The first offsets of all partitions of the topics, by topic. */
export function startsOf(client: Client, topics: readonly TopicInfo[]): Promise<ReadonlyMap<string, number[]>> {
  return offsetsOf(client, topics, 'earliest');
}

async function offsetsOf(
  client: Client,
  topics: readonly TopicInfo[],
  field: 'offset' | 'earliest',
): Promise<ReadonlyMap<string, number[]>> {
  const offsets = new Map(topics.map(({ name, partitions }) => [name, partitions.map(() => 0)]));
  const places = topics.flatMap(({ name, partitions }) => partitions.map(({ partition }) => ({ name, partition })));
  await concurrently(places, async ({ name, partition }) => {
    offsets.get(name)![partition] = (await client.topic(name).tail(partition))[field];
  });
  return offsets;
}
