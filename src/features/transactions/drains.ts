/** Makes a change of a topic wait for its transactions in all homes. target-gate.ts has the argument. */
import type { Context } from '../../broker/feature.ts';
import { askAll } from '../../broker/leaders/leader-requests.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { LogError } from '../../protocol/index.ts';
import type { HomeCalls } from './home-calls.ts';
import type { DrainPurpose } from './target-gate.ts';

/**
 * This node has applied the change, so homes that it does not know were created after the change.
 * @throws LogError NOT_YET, NO_LEADER
 */
export async function drainTopic(
  { host, env }: Context,
  homes: HomeCalls,
  { id: topicId, name }: CatalogTopic,
  drainFor: DrainPurpose,
): Promise<void> {
  const { partitions = [] } = host.catalog.topic(homes.topic.name) ?? {};
  const { answers } = await askAll(partitions, env, false, ({ groupId, partition }, deadlineMs) =>
    homes.requests.send(groupId, 'drain', { partition, topicId, drainFor }, deadlineMs),
  );
  if (answers.every(({ head }) => head.isDrained)) return;
  const what = `Topic "${name}" has transactions that have not ended. See logdrive transaction ls.`;
  throw new LogError('NOT_YET', what, { details: { topic: name } });
}

/** Clears the flag of a target. The flag stays if a transaction uses the topic meanwhile, and then refuses streams. */
export async function clearTarget(context: Context, homes: HomeCalls, name: string): Promise<void> {
  const { routes, topics } = context;
  const { id: topicId, transactionTarget } = routes.topic({ name });
  if (transactionTarget === undefined) return;
  await topics.change({ kind: 'drain-target', topicId });
  const topic = routes.topic({ id: topicId });
  const { drainIndex } = topic.transactionTarget ?? {};
  if (drainIndex === undefined) return;
  await drainTopic(context, homes, topic, 'streams');
  await topics.change({ kind: 'clear-target', topicId, drainIndex });
}
