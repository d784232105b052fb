/** Finds a job by its name and key, on any node. The key, or else the name, selects the leader that knows it. */
import { fromBase64 } from '../../../base/record-json.ts';
import { REQUEST_MS } from '../../../broker/leaders/leader-requests.ts';
import { withoutEffect } from '../../../broker/reads/without-effect.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import { checkedJobName, LogError, partitionOfKey, routingKeyOf, textProblem } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { jobIdAt } from './job-ids.ts';

export interface JobName {
  readonly name: string;
  readonly key?: Uint8Array | undefined;
}

interface KeyFields {
  readonly key?: string | undefined;
  readonly keyBase64?: string | undefined;
}

/** Returns the name in the fields of an operation, or undefined if they give an id. @throws LogError INVALID */
export function jobNameIn(name: string | undefined, { key: text, keyBase64 }: KeyFields): JobName | undefined {
  if (text !== undefined && keyBase64 !== undefined) throw new LogError('INVALID', 'Give either key or keyBase64.');
  const problem = text === undefined ? undefined : textProblem(text);
  if (problem !== undefined) throw new LogError('INVALID', `The key of a job ${problem}.`);
  const ofText = text === undefined ? undefined : Buffer.from(text);
  const key = keyBase64 === undefined ? ofText : fromBase64(keyBase64, 'keyBase64');
  if (name !== undefined) return { name: checkedJobName(name, key), key };
  if (key !== undefined) throw new LogError('INVALID', 'A key selects a job only together with its name.');
  return undefined;
}

/**
 * Returns the id of the latest job with this name, or none.
 * @param queue Adds the ids of the replaced jobs of that name that are still running in this queue.
 */
export async function findJobsNamed(
  context: QueueContext,
  topic: CatalogTopic,
  job: JobName,
  queue?: string,
): Promise<readonly string[]> {
  const { name: jobName, key } = job;
  const isInTableOnly = topic.streams !== true || key !== undefined;
  const { groupId, partition } = topic.partitions[partitionOfKey(routingKeyOf(job)!, topic.partitions.length)]!;
  const call = {
    groupId,
    jobName,
    jobKey: key && Buffer.from(key).toString('base64'),
    isInTableOnly,
    runningIn: queue,
  };
  const deadlineMs = context.env.clock.monotonicMs() + REQUEST_MS;
  const { offset, running = [] } = (await withoutEffect(context.ask(groupId, 'find-name', call, deadlineMs))).head;
  return offset === undefined ? [] : [offset, ...running].map((one) => jobIdAt(topic, partition, one));
}

/** Returns the id of the latest job with this name, if there is one. */
export async function findJobNamed(
  context: QueueContext,
  topic: CatalogTopic,
  job: JobName,
): Promise<string | undefined> {
  return (await findJobsNamed(context, topic, job))[0];
}

/** Like findJobNamed(). @throws LogError NOT_FOUND */
export async function jobNamed(context: QueueContext, topic: CatalogTopic, job: JobName): Promise<string> {
  const id = await findJobNamed(context, topic, job);
  if (id !== undefined) return id;
  const which = job.key !== undefined ? ' with this key' : topic.hasJobOptions === true ? ' without a key' : '';
  const what = `Topic "${topic.name}" has no job named ${JSON.stringify(job.name)}${which}.`;
  throw new LogError('NOT_FOUND', what, { details: { topic: topic.name } });
}

/** Returns the id of the job that an operation gives by its id, or with `byName` by its name. */
export async function jobIdIn(
  context: QueueContext,
  topic: CatalogTopic,
  fields: KeyFields & { readonly job: string; readonly byName?: boolean | undefined },
): Promise<string> {
  const name = jobNameIn(fields.byName === true ? fields.job : undefined, fields);
  return name === undefined ? fields.job : await jobNamed(context, topic, name);
}

/** The refusal of a single job. @param outcome `unknown` if the request has used its producer's sequence number. */
export function nameTaken(name: string, id: string, outcome: LogError['outcome'] = 'none'): LogError {
  const what = `Job ${id} has the name ${JSON.stringify(name)}.`;
  return new LogError('VERSION_CONFLICT', what, { outcome, details: { job: id } });
}
