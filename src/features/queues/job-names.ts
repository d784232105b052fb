/** Finds a job by its name, on any node. The name is a stream, and its last named record is the job. */
import { expectCurrentCatalog } from '../../broker/catalog-sync.ts';
import { withoutEffect } from '../../broker/fetch.ts';
import { keyOfName } from '../../broker/job-record.ts';
import { REQUEST_MS } from '../../broker/leader-requests.ts';
import { withoutStreams } from '../../broker/produce.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { LogError, NAMES_LEVEL, partitionOfKey } from '../../protocol/index.ts';
import type { QueueContext } from './context.ts';
import { jobIdAt } from './job-ids.ts';

/** Whether the cluster can have named and delayed jobs. This node may have missed the rise of the level. */
export async function hasNamesLevel(context: QueueContext): Promise<boolean> {
  if (context.host.catalog.level < NAMES_LEVEL) await expectCurrentCatalog(context);
  return context.host.catalog.level >= NAMES_LEVEL;
}

/** Returns the id of the job with this name, if there is one. */
export async function findJobNamed(
  context: QueueContext,
  topic: CatalogTopic,
  name: string,
): Promise<string | undefined> {
  if (topic.streams !== true) throw withoutStreams(topic.name);
  const { groupId, partition } = topic.partitions[partitionOfKey(keyOfName(name), topic.partitions.length)]!;
  if (!(await hasNamesLevel(context))) return undefined;
  const deadlineMs = context.env.clock.monotonicMs() + REQUEST_MS;
  const { head } = await withoutEffect(context.ask(groupId, 'find-name', { groupId, jobName: name }, deadlineMs));
  return head.offset === undefined ? undefined : jobIdAt(topic, partition, head.offset);
}

/** Like findJobNamed(). @throws LogError NOT_FOUND */
export async function jobNamed(context: QueueContext, topic: CatalogTopic, name: string): Promise<string> {
  const id = await findJobNamed(context, topic, name);
  if (id !== undefined) return id;
  const what = `Topic "${topic.name}" has no job named ${JSON.stringify(name)}.`;
  throw new LogError('NOT_FOUND', what, { details: { topic: topic.name } });
}
