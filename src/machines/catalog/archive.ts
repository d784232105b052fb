/**
 * Which topics can have an archive, and how its settings change.
 *
 * Invariant: an archived topic stays archived, and obstacleToArchive() finds nothing for it. The entry that turns the
 * archive on checks that, and so does each entry that would create an obstacle, so no order of requests yields both.
 *
 * Why a crash is harmless: one entry holds the whole change. A replica that has not applied the entry yet follows the
 * earlier settings, under which it also removes only what is archived.
 */
import { type ArchiveChange, type ArchiveSettings, stepsTopicOf } from '../../protocol/index.ts';
import type { CatalogQueue, CatalogTopic } from './types.ts';

export type ArchiveObstacle =
  'internal' | 'compaction' | 'queues' | 'job-options' | 'dead-letters' | 'steps' | 'streams';

/** A topic that exists, or that a command would create. */
export type ArchiveCandidate = Pick<CatalogTopic, 'name'> &
  Partial<Pick<CatalogTopic, 'compaction' | 'queues' | 'hasJobOptions' | 'streams' | 'wasSwitched'>>;

/** Compaction would have to rewrite objects. The leaders of queues scan old records while they dispatch. */
export function obstacleToArchive(
  topic: ArchiveCandidate,
  topics: readonly CatalogTopic[],
): ArchiveObstacle | undefined {
  const { name } = topic;
  if (name.startsWith('.')) return 'internal';
  if (topic.compaction !== undefined) return 'compaction';
  if (topic.queues !== undefined) return 'queues';
  if (topic.hasJobOptions === true) return 'job-options';
  if (topics.some(({ queues }) => queues?.some(({ deadLetters }) => deadLetters === name))) return 'dead-letters';
  if (topics.some((other) => other.queues !== undefined && stepsTopicOf(other.name) === name)) return 'steps';
  // The stream index cannot be built from the archive, nor can streams be erased there.
  return (topic.streams ?? topic.wasSwitched) ? 'streams' : undefined;
}

/** The archived topic that a queue would use for its jobs, its dead letters or its steps, if there is one. */
export function archivedTopicOf(
  topic: string,
  { deadLetters }: Pick<CatalogQueue, 'deadLetters'>,
  catalog: { topic(name: string): CatalogTopic | undefined },
): string | undefined {
  const used = [topic, stepsTopicOf(topic), ...(deadLetters === false ? [] : [deadLetters])];
  return used.find((name) => catalog.topic(name)?.archive !== undefined);
}

/** Returns the changed settings, in the order of the catalog's snapshot. */
export function changedArchive(before: ArchiveSettings | undefined, change: ArchiveChange): ArchiveSettings {
  const { localMs = before?.localMs, localBytes = before?.localBytes, isPaused = before?.isPaused } = change;
  return { ...(localMs && { localMs }), ...(localBytes && { localBytes }), ...(isPaused && { isPaused }) };
}
