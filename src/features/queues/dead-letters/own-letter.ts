/** After an accepted loss in a dead-letter topic, a job can name an offset that now holds the letter of another job. */
import type { Catalog } from '../../../machines/index.ts';
import { type DecodedRecord, followsLoss, NEVER, readDeadLetter } from '../../../protocol/index.ts';
import type { DeadLetterRef } from '../machine/index.ts';

/** The Raft group of a job's partition, and the offset of the job. */
export interface JobRef {
  readonly group: number;
  readonly offset: number;
}

/**
 * Whether the record at `copy` is the dead letter of a job. The queue is not compared, because a redrive can move a job
 * to another queue. Only reused offsets are checked, because a record that was appended again has an earlier job's id.
 */
export function isLetterOf(catalog: Catalog, job: JobRef, copy: DeadLetterRef, letter: DecodedRecord): boolean {
  if (!mayBeReused(catalog, copy)) return true;
  const about = readDeadLetter(letter);
  if (about === undefined || about.topic !== catalog.topicOfGroup(job.group)?.name) return false;
  return about.origin.endsWith(`-${catalog.partitionOf(job.group)?.partition}-${job.offset}`);
}

export function mayBeReused(catalog: Catalog, { group, offset }: DeadLetterRef): boolean {
  const timelines = catalog.topicOfGroup(group)?.timelines;
  if (timelines === undefined) return false;
  const { partition } = catalog.partitionOf(group)!;
  return timelines.some((one) => followsLoss(one) && (one.firstOffsets[partition] ?? NEVER) <= offset);
}
