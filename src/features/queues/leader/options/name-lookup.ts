/** Answers a lookup by name, on the leader of the partition. */
import { expectLeading } from '../../../../broker/leaders/leader-requests.ts';
import type { AnswerOf, CallOf } from '../../../../cluster/index.ts';
import { LogError } from '../../../../protocol/index.ts';
import type { QueueCalls } from '../../calls.ts';
import type { QueueContext } from '../../context.ts';
import { findInStream } from '../../earlier/stream-names/index.ts';
import type { JobName } from '../../jobs/job-names.ts';
import { storedOptionsOf } from '../../stored-options.ts';
import { type NamesLeader, namedRecordOf, nameIdOf, readJobRecord } from './named-records.ts';

export async function findName(
  context: QueueContext,
  leader: NamesLeader,
  { jobName: name, jobKey, isInTableOnly, runningIn }: CallOf<'find-name', QueueCalls>,
): Promise<AnswerOf<'find-name', QueueCalls>> {
  const { log, admission } = leader;
  const job = { name, key: jobKey === undefined ? undefined : Buffer.from(jobKey, 'base64') };
  // A deposed leader would name a job that has been replaced.
  await expectLeading(log);
  await admission.reach(log.reads.tail);
  // The stream forgets a carried job. In the table, a redriven job takes the name back from a later one that has ended.
  const holder = admission.findLatest(job.key, name);
  const mayBeInStream = isInTableOnly !== true && (holder === undefined || holder.isNameKey === true);
  const inStream = mayBeInStream ? await findInStream(context, leader, name) : undefined;
  const offset = holder === undefined ? inStream : Math.max(holder.offset, inStream ?? 0);
  if (offset === undefined || runningIn === undefined) return { offset };
  return { offset, running: await findPredecessors(context, leader, runningIn, job, offset) };
}

/** Returns the replaced jobs of a name that the queue still has, because they were running. */
async function findPredecessors(
  { host }: QueueContext,
  leader: NamesLeader,
  queueName: string,
  job: JobName,
  latest: number,
): Promise<readonly number[]> {
  const topic = host.catalog.topicOfGroup(leader.groupId);
  if (topic === undefined) throw new LogError('NOT_LEADER');
  const queue = leader.machine.get(queueName);
  const found: number[] = [];
  for (const offset of [...(queue?.replaced ?? [])]) {
    if (offset >= latest || queue?.find(offset) === undefined) continue;
    const record = await readJobRecord(leader, offset);
    if (record && namedRecordOf(record, storedOptionsOf(topic, record))?.id === nameIdOf(job)) found.push(offset);
  }
  return found;
}
