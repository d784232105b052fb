/** What a restore can take from the archive of one topic. This only reads the store, and needs no cluster. */
import { countOf } from '../../base/format.ts';
import { mapBounded } from '../../base/map-bounded.ts';
import type { Store } from '../../base/store.ts';
import { UsageError } from '../../base/usage-error.ts';
import { LogError } from '../../protocol/index.ts';
import { type Conflict, findConflicts, type IndexedObject } from './conflicts.ts';
import { type FoundObject, type FoundPartition, gapsOf, indexOf, type OffsetRange, unlessLost } from './contents.ts';

export interface SurveyOptions {
  readonly topic: string;
  /** Selects one of several topics that had the name. */
  readonly topicId?: number | undefined;
  /** The names of the objects to ignore. */
  readonly without: readonly string[];
}

export interface SurveyedPartition extends FoundPartition {
  readonly partition: number;
  readonly objects: readonly IndexedObject[];
  /** The offsets of the range that no object with an intact index has. */
  readonly gaps: readonly OffsetRange[];
  /** The names of the objects whose index is damaged, or that were deleted after the listing. */
  readonly damaged: readonly string[];
  readonly conflicts: readonly Conflict[];
}

export interface TopicSurvey {
  readonly topic: string;
  readonly topicId: number;
  /** The partitions that have objects, in the order of their numbers. */
  readonly partitions: readonly SurveyedPartition[];
  /** The lowest number of partitions that the topic can have had. */
  readonly partitionsMin: number;
}

/**
 * Reads the index of each object of the topic, and the records that several objects have.
 * @param all The partitions of the store.
 * @throws LogError NOT_FOUND; UsageError if the options select no single topic; StoreError
 */
export async function surveyTopic(
  store: Store,
  all: readonly FoundPartition[],
  options: SurveyOptions,
): Promise<TopicSurvey> {
  const { topic } = options;
  const topicId = topicIdIn(all, topic, options.topicId);
  if (topicId === undefined) {
    const title = options.topicId === undefined ? topic : `${topic} with id ${options.topicId}`;
    throw new LogError('NOT_FOUND', `${store.location} has no records of topic ${title}.`);
  }
  const logs = all.filter((log) => log.topicId === topicId);
  const without = new Set(options.without);
  const names = new Set(logs.flatMap(({ objects }) => objects.map(({ name }) => name)));
  const unknown = options.without.find((name) => !names.has(name));
  if (unknown !== undefined) throw new UsageError(`--without: ${topic} has no object ${unknown}`);
  const objectsOf = (log: FoundPartition): FoundObject[] => log.objects.filter(({ name }) => !without.has(name));
  const nameless = logs.filter(({ head }) => head === undefined).flatMap(objectsOf);
  if (nameless.length > 0) {
    const what = `The partition of ${countOf(nameless.length, 'damaged object')} of ${topic} is unknown`;
    const flags = nameless.map(({ name }) => `\n  --without ${name}`).join('');
    throw new Error(`${what}. Restore the objects in the store, or give up their records with:${flags}`);
  }
  const partitionsMin = logs.reduce((max, { head }) => Math.max(max, (head?.partition ?? 0) + 1), 0);
  const partitions: SurveyedPartition[] = [];
  for (let partition = 0; partition < partitionsMin; partition++) {
    // A catalog that has lost entries may have given a partition a second log.
    const objects = logs.filter(({ head }) => head?.partition === partition).flatMap(objectsOf);
    objects.sort((a, b) => a.firstOffset - b.firstOffset);
    if (objects.length > 0) partitions.push(await surveyPartition(store, topic, partition, objects));
  }
  return { topic, topicId, partitions, partitionsMin };
}

/** @returns undefined if no such topic has objects. @throws UsageError if several topics have the name. */
export function topicIdIn(all: readonly FoundPartition[], topic: string, wanted?: number): number | undefined {
  const named = all.filter(({ head, topicId }) => head?.topic === topic && (wanted ?? topicId) === topicId);
  const ids = [...new Set(named.map(({ topicId }) => topicId))];
  if (ids.length > 1) throw new UsageError(`several topics were named ${topic}: add --topic-id ${ids.join(' or ')}`);
  return ids[0];
}

/** The size in a log of the records from an offset on. Records that several objects have count once. */
export function entryBytesFrom({ objects }: SurveyedPartition, from: number): number {
  let bytes = 0;
  let next = from;
  for (const { firstOffset, nextOffset, entryBytes } of objects) {
    if (nextOffset <= next) continue;
    bytes += (entryBytes * (nextOffset - Math.max(next, firstOffset))) / (nextOffset - firstOffset);
    next = nextOffset;
  }
  return Math.ceil(bytes);
}

async function surveyPartition(
  store: Store,
  topic: string,
  partition: number,
  found: readonly FoundObject[],
): Promise<SurveyedPartition> {
  const { groupId, topicId, firstOffset } = found[0]!;
  const range = { firstOffset, nextOffset: found.reduce((max, { nextOffset }) => Math.max(max, nextOffset), 0) };
  const objects = await mapBounded(found, (object) => withIndex(store, object).catch(unlessLost));
  const intact = new Set(objects.map(({ name }) => name));
  return {
    groupId,
    topicId,
    head: { topic, partition },
    partition,
    ...range,
    objects,
    gaps: gapsOf(range, objects),
    damaged: found.map(({ name }) => name).filter((name) => !intact.has(name)),
    conflicts: await findConflicts(store, objects),
  };
}

async function withIndex(store: Store, object: FoundObject): Promise<IndexedObject> {
  const { blocks } = await indexOf(store, object);
  return {
    ...object,
    entryBytes: blocks.reduce((sum, { entryBytes }) => sum + entryBytes, 0),
    earlyAppendTimeMs: blocks[0]!.lastAppendTimeMs,
    lastAppendTimeMs: blocks.at(-1)!.lastAppendTimeMs,
  };
}
