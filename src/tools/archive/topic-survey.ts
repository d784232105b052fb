/** What a restore can take from the archive of one topic. This only reads the store, and needs no cluster. */

import type { ObjectHead, ObjectIndex } from '../../../storage/archive/index.ts';
import { countOf } from '../../base/format.ts';
import { mapBounded, REQUESTS_AT_ONCE } from '../../base/map-bounded.ts';
import { Semaphore } from '../../base/semaphore.ts';
import type { Store } from '../../base/store.ts';
import { UsageError } from '../../base/usage-error.ts';
import { type ArchivedTopic, decodeArchivedTopic, isNewer } from '../../protocol/archived-topic.ts';
import { followsLoss, LogError, NEVER, type Timeline } from '../../protocol/index.ts';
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

/** An object that describes its topic. */
interface Upload {
  readonly partition: number;
  readonly nextOffset: number;
  /** The numbers of the timelines that the topic had then. */
  readonly timelines: readonly number[];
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
  const uploads: Upload[] = [];
  const readIndexed = async (object: FoundObject): Promise<IndexedObject> => {
    const { head, blocks } = await indexOf(store, object);
    const own = head.description === undefined ? undefined : decodeArchivedTopic(head.description);
    if (own !== undefined) {
      if (described === undefined || isNewer(own, described)) described = own;
      const timelines = own.timelines.map(({ number }) => number);
      uploads.push({ partition: head.partition, nextOffset: object.nextOffset, timelines });
    }
    return indexed(object, blocks);
  };
  const count = logs.reduce((max, { head }) => Math.max(max, (head?.partition ?? 0) + 1), 0);
  const indexReads = new Semaphore(REQUESTS_AT_ONCE);
  // The comparison of overlapping objects has their blocks in memory.
  const comparisons = new Semaphore(COMPARISONS_AT_ONCE);
  const partitions = await mapBounded(new Array(count).keys(), async (partition) => {
    // A catalog that has lost entries may have given a partition a second log.
    const objects = logs.filter(({ head }) => head?.partition === partition).flatMap(objectsOf);
    objects.sort((a, b) => a.firstOffset - b.firstOffset);
    if (objects.length === 0) return undefined;
    const intact = await mapBounded(objects, (object) => indexReads.run(() => readIndexed(object)).catch(unlessLost));
    return await comparisons.run(() => surveyPartition(store, { topic, partition }, objects, intact));
  });
  described &&= { ...described, timelines: withoutUndoneLosses(described.timelines, uploads) };
  const partitionsMin = Math.max(count, described?.partitions ?? 0);
  return { topic, topicId: logs[0]!.topicId, partitions, partitionsMin, described };
}

/**
 * An accepted loss may have taken records that were already uploaded. A restore from their objects returns to the
 * history before that loss. With the timeline of the loss, a cursor from after it would continue in those records.
 * The later losses of that partition are undone too, because they have forked from the history that is given up.
 */
function withoutUndoneLosses(history: readonly Timeline[], uploads: readonly Upload[]): readonly Timeline[] {
  const rewound = new Set<number>();
  return history.filter((timeline) => {
    if (!followsLoss(timeline)) return true;
    const { number, firstOffsets } = timeline;
    const withLostRecords = uploads.filter(
      ({ partition, nextOffset, timelines }) =>
        !timelines.includes(number) && nextOffset > (firstOffsets[partition] ?? NEVER),
    );
    for (const { partition } of withLostRecords) rewound.add(partition);
    return withLostRecords.length === 0 && firstOffsets.some((first, at) => first !== NEVER && !rewound.has(at));
  });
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
  head: ObjectHead,
  found: readonly FoundObject[],
  objects: readonly IndexedObject[],
): Promise<SurveyedPartition> {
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
