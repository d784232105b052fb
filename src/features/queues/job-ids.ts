/** Maps between the ids of jobs and their offsets, through the timelines of their topic. */
import type { Catalog, CatalogTopic } from '../../machines/index.ts';
import {
  followsLoss,
  historyOf,
  type JobSource,
  jobIdOf,
  LogError,
  type Timeline,
  timelineAt,
  timelinesIn,
} from '../../protocol/index.ts';

export interface JobPosition {
  readonly partition: number;
  readonly offset: number;
}

export function jobSourceOf({ id: topicId, timelines }: CatalogTopic, partition: number): JobSource {
  return { topicId, partition, timelines: timelines && timelinesIn(timelines, partition) };
}

export function jobIdAt(topic: CatalogTopic, partition: number, offset: number): string {
  return jobIdOf({ offset, headers: [] }, jobSourceOf(topic, partition));
}

/**
 * Returns the partition and offset of a job id. Returns undefined if the id is malformed, belongs to another topic, or
 * names a job that was lost before a later timeline, whose offset now holds another job.
 */
export function findJob(
  { clusterId }: Pick<Catalog, 'clusterId'>,
  topic: CatalogTopic,
  id: string,
): JobPosition | undefined {
  const [number, partition, offset] = /^(\d{1,16})-(\d{1,9})-(\d{1,16})$/.exec(id)?.slice(1).map(Number) ?? [];
  if (partition === undefined || offset === undefined || partition >= topic.partitions.length) return undefined;
  if (!Number.isSafeInteger(offset)) return undefined;
  const history = topic.timelines ?? historyOf({ id: topic.id }, clusterId);
  const timeline = timelineAt(history, partition, offset);
  if (timeline.number === number) return { partition, offset };
  // Workers before 0.4.0 use the topic id for every job. It is ambiguous if another cluster has used it as a number, or
  // if this one may have given the same id to a lost job.
  const isAmbiguous = (one: Timeline): boolean =>
    (one.number === number && one.clusterId !== clusterId) ||
    (history[0]!.number === number && followsLoss(one) && (one.firstOffsets[partition] ?? 0) <= offset);
  return number === topic.id && !history.some(isAmbiguous) ? { partition, offset } : undefined;
}

/** Like findJob(). @throws LogError INVALID */
export function expectJob(catalog: Pick<Catalog, 'clusterId'>, topic: CatalogTopic, id: string): JobPosition {
  const job = findJob(catalog, topic, id);
  if (job !== undefined) return job;
  throw new LogError('INVALID', `Topic "${topic.name}" has no job of this id. The ids are in the list of jobs.`);
}

/** Removes the leading zeros that findJob() accepts, because the names of a job's streams contain its id. */
export function canonicalJobId(id: string): string {
  return id.replace(/\b0+(?=\d)/g, '');
}

/** The ids under which a job may be answered: its own, and the one that workers before 0.4.0 know it by. */
export function answeredIdsAt(
  catalog: Pick<Catalog, 'clusterId'>,
  topic: CatalogTopic,
  partition: number,
  offset: number,
): readonly string[] {
  const [own, local] = [jobIdAt(topic, partition, offset), `${topic.id}-${partition}-${offset}`];
  return local === own || findJob(catalog, topic, local) === undefined ? [own] : [own, local];
}

/** Whether an id begins with the number of one of the topic's timelines, even if its job was lost. */
export function isOfHistory({ timelines = [] }: CatalogTopic, id: string): boolean {
  return timelines.some(({ number }) => id.startsWith(`${number}-`));
}
