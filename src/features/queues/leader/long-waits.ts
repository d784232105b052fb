/**
 * Completes the names that a job waits for, if they do not fit into the reason of its settlement. Its worker has stored
 * them with its steps. If they cannot be read, the job keeps the worker's delay, and then checks for answers itself.
 */
import { onLogError } from '../../../base/background.ts';
import { withDeadline } from '../../../node/index.ts';
import { type JobSettlement, LogError, REASON_CHARS_MAX } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { jobIdAt } from '../job-ids.ts';
import { readOpenWaits } from '../job-timeline.ts';
import { offsetsOf } from '../machine/index.ts';
import { awaitedIn } from './awaited-names.ts';
import type { QueuePartition } from './queue-log.ts';
import type { NamedSettlement } from './settlements.ts';

/** Limit for the names of one job, which stay in the state of its queue. */
const NAMES_BYTES_MAX = 64 * 1024;

export function hasCutNames({ how, reason = '', isUntilAnswered }: JobSettlement): boolean {
  return how === 'return' && reason.length >= REASON_CHARS_MAX && !isUntilAnswered && awaitedIn(reason).length > 0;
}

/** @param withinMs Time limit of all reads. The worker's request also renews its leases. */
export async function withAllNames(
  context: QueueContext,
  { topicId, partition, name: queue }: QueuePartition,
  settlements: readonly JobSettlement[],
  withinMs: number,
): Promise<readonly NamedSettlement[]> {
  const { clock, timers, logger } = context.env;
  const topic = context.host.catalog.topicById(topicId);
  const untilMs = clock.monotonicMs() + withinMs;
  const namesOf = async (offset: number): Promise<readonly string[]> => {
    const leftMs = Math.floor(untilMs - clock.monotonicMs());
    if (topic === undefined || leftMs <= 0) return [];
    const reading = readOpenWaits(context, topic.name, queue, jobIdAt(topic, partition, offset));
    return await withDeadline(timers, leftMs, reading, () => new LogError('TIMEOUT')).catch(
      onLogError((error) => {
        logger.debug({ err: error, offset }, 'the open waits of a job could not be read');
        return [];
      }),
    );
  };
  const completed: NamedSettlement[] = settlements.filter((jobs) => !hasCutNames(jobs));
  for (const jobs of settlements.filter(hasCutNames)) {
    for (const offset of offsetsOf([jobs])) {
      const names = await namesOf(offset);
      const fits = Buffer.byteLength(names.join()) <= NAMES_BYTES_MAX;
      const isComplete = fits && awaitedIn(jobs.reason).every((name) => names.includes(name));
      completed.push({ ...jobs, first: offset, last: offset, ...(isComplete && { names, isUntilAnswered: true }) });
    }
  }
  return completed;
}
