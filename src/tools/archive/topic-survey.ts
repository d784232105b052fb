/** What a restore can take from the archive of one topic. This only reads the store, and needs no cluster. */

import type { ObjectHead, ObjectIndex } from '../../../storage/archive/index.ts';
import { Semaphore } from '../../../storage/index.ts';
import { countOf } from '../../base/format.ts';
import { mapBounded, REQUESTS_AT_ONCE } from '../../base/map-bounded.ts';
import type { Store } from '../../base/store.ts';
import { UsageError } from '../../base/usage-error.ts';
import { type ArchivedTopic, decodeArchivedTopic, isNewer } from '../../protocol/archived-topic.ts';
import { LogError, NEVER, type Timeline } from '../../protocol/index.ts';
import { type LostRange, lostRangesOf, offsetsBetween } from '../../protocol/lost-offsets.ts';
import { type Conflict, findConflicts, type IndexedObject } from './conflicts.ts';
import {
  type FoundObject,
  type FoundPartition,
  gapsOf,
  indexOf,
  type ListedPartition,
  type OffsetRange,
  unlessLost,
} from './contents.ts';
import { lookUpTopic, type TopicSelection } from './topic-lookup.ts';

export interface SurveyOptions extends TopicSelection {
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
  /** The offsets that the topic has skipped after a possible loss. Objects cover these, so they are no gaps. */
  readonly lost: readonly LostRange[];
}

export interface TopicSurvey {
  readonly topic: string;
  readonly topicId: number;
  /** The partitions that have objects, in the order of their numbers. */
  readonly partitions: readonly SurveyedPartition[];
  /** The lowest number of partitions that the topic can have had. */
  readonly partitionsMin: number;
  /** The newest description in an object that is not ignored. Undefined if all those objects have version 1. */
  readonly described: ArchivedTopic | undefined;
}

const COMPARISONS_AT_ONCE = 4;

/**
 * Reads the index of each object of the topic, and the records that several objects have.
 * @param listed The partitions of the store.
 * @throws LogError NOT_FOUND; UsageError if the options select no single topic; StoreError
 */
export async function surveyTopic(
  store: Store,
  listed: readonly ListedPartition[],
  options: SurveyOptions,
): Promise<TopicSurvey> {
  const { topic } = options;
  const { partitions: logs } = await lookUpTopic(store, listed, options);
  if (logs.length === 0) {
    const title = options.topicId === undefined ? topic : `${topic} with id ${options.topicId}`;
    throw new LogError('NOT_FOUND', `${store.location} has no records of topic ${title}.`);
  }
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
  let described: ArchivedTopic | undefined;
  const readIndexed = async (object: FoundObject): Promise<IndexedObject> => {
    const { head, blocks } = await indexOf(store, object);
    const own = head.description === undefined ? undefined : decodeArchivedTopic(head.description);
    if (own !== undefined && (described === undefined || isNewer(own, described))) described = own;
    return indexed(object, blocks);
  };
  const count = logs.reduce((max, { head }) => Math.max(max, (head?.partition ?? 0) + 1), 0);
  const indexReads = new Semaphore(REQUESTS_AT_ONCE);
  // The comparison of overlapping objects has their blocks in memory.
  const comparisons = new Semaphore(COMPARISONS_AT_ONCE);
  const surveyed = await mapBounded(new Array(count).keys(), async (partition) => {
    // A catalog that has lost entries may have given a partition a second log.
    const objects = logs.filter(({ head }) => head?.partition === partition).flatMap(objectsOf);
    objects.sort((a, b) => a.firstOffset - b.firstOffset);
    if (objects.length === 0) return undefined;
    const intact = await mapBounded(objects, (object) => indexReads.run(() => readIndexed(object)).catch(unlessLost));
    return await comparisons.run(() => surveyPartition(store, { topic, partition }, objects, intact));
  });
  described &&= { ...described, timelines: described.timelines.map((one) => withoutUndoneLosses(one, surveyed)) };
  const partitions = surveyed.map((one) => ({ ...one, lost: lostRangesOf(described, one.partition) }));
  const partitionsMin = Math.max(count, described?.partitions ?? 0);
  return { topic, topicId: logs[0]!.topicId, partitions, partitionsMin, described };
}

/**
 * An accepted loss may have taken records that were already uploaded. A restore from their objects returns to the
 * history before that loss. With the timeline of the loss, nodes would refuse every read from one of those records.
 */
function withoutUndoneLosses(timeline: Timeline, surveyed: readonly Omit<SurveyedPartition, 'lost'>[]): Timeline {
  const { firstOffsets, resumesAt = 0 } = timeline;
  const isUndone = (first: number, at: number): boolean =>
    surveyed.some(
      ({ partition, objects }) =>
        partition === at && objects.some(({ nextOffset }) => first < nextOffset && nextOffset < resumesAt),
    );
  return { ...timeline, firstOffsets: firstOffsets.map((first, at) => (isUndone(first, at) ? NEVER : first)) };
}

/** The size in a log of the records from an offset on. Records that several objects have count once. */
export function entryBytesFrom({ objects, lost }: SurveyedPartition, from: number): number {
  let bytes = 0;
  let next = from;
  for (const { firstOffset, nextOffset, entryBytes } of objects) {
    if (nextOffset <= next) continue;
    const wanted = offsetsBetween(lost, Math.max(next, firstOffset), nextOffset);
    if (wanted > 0) bytes += (entryBytes * wanted) / offsetsBetween(lost, firstOffset, nextOffset);
    next = nextOffset;
  }
  return Math.ceil(bytes);
}

async function surveyPartition(
  store: Store,
  head: ObjectHead,
  found: readonly FoundObject[],
  objects: readonly IndexedObject[],
): Promise<Omit<SurveyedPartition, 'lost'>> {
  const { groupId, topicId, firstOffset } = found[0]!;
  const range = { firstOffset, nextOffset: found.reduce((max, { nextOffset }) => Math.max(max, nextOffset), 0) };
  const intact = new Set(objects.map(({ name }) => name));
  return {
    groupId,
    topicId,
    head,
    partition: head.partition,
    ...range,
    objects,
    gaps: gapsOf(range, objects),
    damaged: found.map(({ name }) => name).filter((name) => !intact.has(name)),
    conflicts: await findConflicts(store, objects),
  };
}

function indexed(object: FoundObject, blocks: ObjectIndex['blocks']): IndexedObject {
  return {
    ...object,
    entryBytes: blocks.reduce((sum, { entryBytes }) => sum + entryBytes, 0),
    earlyAppendTimeMs: blocks[0]!.lastAppendTimeMs,
    lastAppendTimeMs: blocks.at(-1)!.lastAppendTimeMs,
  };
}
