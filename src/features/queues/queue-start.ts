/**
 * A queue that starts at 'latest' treats the records before its start like settled jobs. They never were its jobs, so
 * the permission `work` must not reveal them. The queue's state has no start offset, but its id is the log index at
 * which it was opened.
 */
import { unreadable } from '../../broker/stored-records.ts';
import { isFinishedState, LogError } from '../../protocol/index.ts';
import type { InspectedJob } from './calls.ts';
import type { QueueContext } from './context.ts';
import type { PartitionLeader } from './leader/partition-leader.ts';
import { queueIn } from './settings.ts';

/** Leaves out the finished jobs whose records precede such a queue in the log. */
export async function withoutEarlierRecords(
  { host }: Pick<QueueContext, 'host'>,
  { groupId, machine }: Pick<PartitionLeader, 'groupId' | 'machine'>,
  name: string,
  jobs: readonly InspectedJob[],
): Promise<readonly InspectedJob[]> {
  const topic = host.catalog.topicOfGroup(groupId);
  const [queue, state, reads] = [queueIn(topic, name), machine.get(name), host.get(groupId)?.reads];
  if (queue === undefined || state === undefined || reads === undefined) throw new LogError('NOT_LEADER');
  const { partition } = topic!.partitions.find((other) => other.groupId === groupId)!;
  // All records of a partition that was added later are jobs.
  if (queue.from !== 'latest' || partition >= (queue.originalPartitions ?? queue.partitions)) return jobs;
  const isAfterStart = async (offset: number): Promise<boolean> => {
    const outcome = await reads.indexOf(offset);
    // There is no record left to reveal.
    if (outcome.kind === 'trimmed') return state.outcomes.isTracked;
    if (outcome.kind !== 'index') throw unreadable(offset, outcome.kind);
    return outcome.index > state.id;
  };
  const kept: InspectedJob[] = [];
  for (const job of jobs)
    if (!isFinishedState(job.state) || job.outcome !== undefined || (await isAfterStart(job.offset))) kept.push(job);
  return kept;
}
