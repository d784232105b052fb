/** Asks all partitions of a queue for their state, and deletes a queue that none of them has used. */

import { askAll } from '../../../broker/leaders/leader-requests.ts';
import { expectCurrentCatalog } from '../../../broker/nodes/catalog-sync.ts';
import type { AnswerOf } from '../../../cluster/index.ts';
import type { CatalogPartition } from '../../../machines/index.ts';
import { isBeingRestored } from '../../../protocol/restores.ts';
import type { QueueCalls } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { flushHistory } from '../history/finished-jobs.ts';
import { queueIn } from '../settings/settings.ts';
import { queueVersionOf } from '../settings/versions.ts';
import type { QueueLog, QueuePartition } from './queue-log.ts';

/**
 * Deletes an expired queue, unless any partition has used it after `sinceMs`.
 * @param log The caller's log, which ends before another queue of this name is created.
 */
export async function deleteIfUnused(
  context: QueueContext,
  { topicId, name: queue }: QueuePartition,
  log: Pick<QueueLog, 'isEnded' | 'isDemoted'>,
  sinceMs: number,
): Promise<void> {
  const { env, host, topics } = context;
  const topic = host.catalog.topicById(topicId);
  const { expirySetAtMs = 0 } = queueIn(topic, queue) ?? {};
  if (topic === undefined || expirySetAtMs > sinceMs) return;
  // No worker can use the queue before its restore has ended.
  if (isBeingRestored(topic) || (topic.writableAtMs ?? 0) > sinceMs) return;
  // This node may lack a demotion that keeps the workers away.
  await expectCurrentCatalog(context);
  if (log.isDemoted) return;
  await flushHistory(context, topic, queue);
  const answers = await describeAll(context, topic.partitions, queue);
  const isUnused = answers.every(({ workers, usedAtMs }) => workers.length === 0 && usedAtMs <= sinceMs);
  if (!isUnused || log.isEnded) return;
  // The period may have been changed or removed while the partitions were asked.
  const command = { kind: 'delete-queue', topic: topic.name, name: queue } as const;
  if ((await topics.change(command, undefined, queueVersionOf(topic, queue))) !== 'done') return;
  env.logger.info({ topic: topic.name, queue }, 'deleting a queue that had no workers for expiresAfterMs');
}

export async function describeAll(
  { env, ask }: QueueContext,
  partitions: readonly CatalogPartition[],
  queue: string,
): Promise<readonly AnswerOf<'describe-queue', QueueCalls>[]> {
  const { answers } = await askAll(partitions, env, false, async ({ groupId }, deadlineMs) => {
    return (await ask(groupId, 'describe-queue', { groupId, queue }, deadlineMs)).head;
  });
  return answers;
}
