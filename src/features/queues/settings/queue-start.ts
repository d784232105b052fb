/**
 * Where a new queue starts. Without `from`, it continues after a deleted queue of its name, or else starts at the first
 * record. It is refused if that could repeat finished jobs, or run a job without its name.
 *
 * A queue that starts at 'latest' treats the records before its start like settled jobs. They never were its jobs, so
 * the permission `work` must not reveal them. The queue's state has no start offset, but its id is the log index at
 * which it was opened.
 */
import { unreadable } from '../../../broker/reads/stored-records.ts';
import type { AnswerOf } from '../../../cluster/index.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import { followsLoss, isFinishedState, LogError, STREAMS_PER_PAGE_MAX, stepsTopicOf } from '../../../protocol/index.ts';
import type { InspectedJob, QueueCalls } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { findJobOfStream } from '../jobs/job-ids.ts';
import type { PartitionLeader } from '../leader/partition-leader.ts';
import { queueIn } from './settings.ts';

/**
 * What a partition knows before a queue is created: whether it has the end of a deleted queue of that name or of any
 * name, whether it has no records, and whether the queue would get named jobs from before the last growth.
 */
type PartitionStart = AnswerOf<'close-queue', QueueCalls>;

/** Checks a new queue without `from`. @throws LogError INVALID */
export function expectSafeStart(topic: CatalogTopic, queue: string, partitions: readonly PartitionStart[]): void {
  const risk = riskOfStart(topic, queue, partitions);
  if (risk === undefined) return;
  const advice =
    "To create it, pass from: 'latest', which skips the existing records, or from: 'earliest' to run them.";
  const what = `Queue "${queue}" of topic "${topic.name}" was not created: ${risk}.`;
  throw new LogError('INVALID', `${what} ${advice}`, { details: { topic: topic.name } });
}

function riskOfStart(topic: CatalogTopic, queue: string, partitions: readonly PartitionStart[]): string | undefined {
  const { name, queues = [], hasDeletedQueues = false, timelines = [] } = topic;
  const continues = partitions.some(({ hasEnd }) => hasEnd);
  // client.queue() names its queue after the topic, and expects it to be the only one.
  const isOnlyQueue = queue === name;
  const other = queues.find((existing) => existing.name !== queue);
  if (isOnlyQueue && !continues && other !== undefined) {
    const handle = `client.topic('${name}', json()).queue('${other.name}')`;
    return `it would repeat every job of queue "${other.name}", whose handle is ${handle}`;
  }
  // Releases before 0.12.0 stored no ends, and backups and mirrors may leave out those of a topic without queues.
  // Beside the queues that a copy has brought, another name is a new queue.
  const wasCopied = queues.length === 0 && timelines.slice(1).some((timeline) => !followsLoss(timeline));
  const mayLackEnd = hasDeletedQueues && (isOnlyQueue || !partitions.some(({ hasAnyEnd }) => hasAnyEnd));
  if ((continues || wasCopied || mayLackEnd) && partitions.some(({ hasEnd, isEmpty }) => !hasEnd && !isEmpty)) {
    const whose = wasCopied ? 'a queue from before the restore or promotion' : 'a deleted queue';
    return `it could repeat the finished and canceled jobs of ${whose}`;
  }
  if (partitions.some(({ hasMovedNames }) => hasMovedNames)) {
    return 'the jobs from before the topic gained partitions would run without their names';
  }
  return undefined;
}

/** Returns the warnings for a new queue with `from: 'earliest'`. Call it before a worker can store new steps. */
export async function warningsOfRewind(
  context: QueueContext,
  topic: CatalogTopic,
  queue: string,
  partitions: readonly PartitionStart[],
): Promise<readonly string[]> {
  const warnings: string[] = [];
  if (partitions.some((partition) => partition.hasMovedNames)) {
    warnings.push('a new queue runs the jobs from before its topic gained partitions without their names');
  }
  if (await mayHaveEarlierSteps(context, topic, queue)) {
    warnings.push('the jobs of a recreated queue skip the steps, if any, that the deleted queue has stored for them');
  }
  return warnings;
}

/** Only the newest streams are searched, because a history can have millions. A failed search counts as a find. */
async function mayHaveEarlierSteps(
  { host, streams }: QueueContext,
  topic: CatalogTopic,
  queue: string,
): Promise<boolean> {
  const steps = host.catalog.topic(stepsTopicOf(topic.name));
  if (topic.hasDeletedQueues !== true || steps?.streams !== true) return false;
  const page = await streams.listStreams({ topic: steps.name, max: STREAMS_PER_PAGE_MAX }).catch(() => undefined);
  if (page === undefined) return true;
  return page.streams.some(({ stream }) => {
    const [owner, id = ''] = stream.split('/', 2);
    return owner === queue && findJobOfStream(host.catalog, topic, id) !== undefined;
  });
}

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
