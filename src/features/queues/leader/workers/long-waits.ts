/**
 * Completes the names that a job waits for, if they do not fit into the reason of its settlement. Its worker has stored
 * them with its steps. If they cannot be read, the job keeps the worker's delay, and then checks for answers itself.
 */
import { onLogError } from '../../../../base/background.ts';
import { withDeadline } from '../../../../base/waits.ts';
import { LogError } from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import type { DecodedSettlement } from '../../jobs/intents.ts';
import { jobIdAt } from '../../jobs/job-ids.ts';
import { readOpenWaits } from '../../jobs/job-timeline.ts';
import { offsetsOf } from '../../machine/index.ts';
import type { QueuePartition } from '../queue-log.ts';

/** Limit for the names of one job, which stay in the state of its queue. */
const NAMES_BYTES_MAX = 64 * 1024;

export function hasCutNames({ intent }: DecodedSettlement): boolean {
  return intent.kind === 'awaiting' && intent.partialNames !== undefined;
}

/** @param withinMs Time limit of all reads. The worker's request also renews its leases. */
export async function withAllNames(
  context: QueueContext,
  { topicId, partition, name: queue }: QueuePartition,
  settlements: readonly DecodedSettlement[],
  withinMs: number,
): Promise<readonly DecodedSettlement[]> {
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
  const completed = settlements.filter((jobs) => !hasCutNames(jobs));
  for (const { intent, ...jobs } of settlements) {
    if (intent.kind !== 'awaiting' || intent.partialNames === undefined) continue;
    for (const offset of offsetsOf([jobs])) {
      const names = await namesOf(offset);
      const fits = Buffer.byteLength(names.join()) <= NAMES_BYTES_MAX;
      const isComplete = fits && intent.partialNames.every((name) => names.includes(name));
      const named = isComplete ? { ...intent, names, partialNames: undefined, isUntilAnswered: true } : intent;
      completed.push({ ...jobs, first: offset, last: offset, intent: named });
    }
  }
  return completed;
}
