/** Maps between the ids of jobs and their offsets, through the timelines of their topic. */
import type { Catalog, CatalogTopic } from '../../../machines/index.ts';
import {
  followsLoss,
  historyOf,
  type JobSource,
  jobIdOf,
  LogError,
  timelineAt,
  timelinesIn,
} from '../../../protocol/index.ts';

type Cluster = Pick<Catalog, 'clusterId'>;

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
export function findJob(catalog: Cluster, topic: CatalogTopic, id: string): JobPosition | undefined {
  const job = findJobOfStream(catalog, topic, id);
  return job === undefined || mayNameLostJob(topic, id, job) ? undefined : job;
}

/**
 * Like findJob(), for the id under which a worker keeps steps and reads answers. It also accepts an id that a lost job
 * shares with a new one, because releases before 0.4.0 have stored steps and answers under such ids.
 */
export function findJobOfStream({ clusterId }: Cluster, topic: CatalogTopic, id: string): JobPosition | undefined {
  const [number, partition, offset] = /^(\d{1,16})-(\d{1,9})-(\d{1,16})$/.exec(id)?.slice(1).map(Number) ?? [];
  if (partition === undefined || offset === undefined || partition >= topic.partitions.length) return undefined;
  if (!Number.isSafeInteger(offset)) return undefined;
  const history = topic.timelines ?? historyOf({ id: topic.id }, clusterId);
  // Those releases used the topic id for every job. It is ambiguous if another cluster has used it as a number.
  const isTopicId = number === topic.id && !history.some((one) => one.number === number && one.clusterId !== clusterId);
  return isTopicId || timelineAt(history, partition, offset).number === number ? { partition, offset } : undefined;
}

/** Whether the id is of the topic's first timeline, which an accepted loss has ended at or before the job. */
function mayNameLostJob({ timelines = [] }: CatalogTopic, id: string, { partition, offset }: JobPosition): boolean {
  if (timelines.length === 0 || timelines[0]!.number !== Number.parseInt(id, 10)) return false;
  return timelines.slice(1).some((one) => followsLoss(one) && (one.firstOffsets[partition] ?? 0) <= offset);
}

/** @throws LogError INVALID unless `find` knows the id. */
export function expectJob(
  catalog: Cluster,
  topic: CatalogTopic,
  id: string,
  find: typeof findJob = findJob,
): JobPosition {
  const job = find(catalog, topic, id);
  if (job !== undefined) return job;
  throw new LogError('INVALID', `Topic "${topic.name}" has no job of this id. The ids are in the list of jobs.`);
}

/** Removes the leading zeros that findJob() accepts, because the names of a job's streams contain its id. */
export function canonicalJobId(id: string): string {
  return id.replace(/\b0+(?=\d)/g, '');
}

/** The ids under which a job may be answered: its own, and the one that releases before 0.4.0 gave it. */
export function answeredIdsAt(
  catalog: Cluster,
  topic: CatalogTopic,
  partition: number,
  offset: number,
): readonly string[] {
  const [own, local] = [jobIdAt(topic, partition, offset), `${topic.id}-${partition}-${offset}`];
  return local === own || findJobOfStream(catalog, topic, local) === undefined ? [own] : [own, local];
}

/** Whether an id begins with the number of one of the topic's timelines, even if its job was lost. */
export function isOfHistory({ timelines = [] }: CatalogTopic, id: string): boolean {
  return timelines.some(({ number }) => id.startsWith(`${number}-`));
}
