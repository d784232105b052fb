/**
 * Enforces the setting `topics.protected`. The node that receives a deletion checks it. The catalog never does, because
 * its replicas must agree even if their settings differ.
 */

import { parseCopyCondition } from '../broker/copies/mirrored-topic.ts';
import { expectCurrentCatalog } from '../broker/nodes/catalog-sync.ts';
import { isCovered, LogError } from '../protocol/index.ts';
import { isBeingRestored } from '../protocol/restores.ts';
import type { ApiContext } from './context.ts';

/**
 * Restores and mirrors replace their own copies, which they name in `ifCopy`. They also turn an empty topic into a copy
 * before they replace it. An operator may abandon an unfinished restore.
 * @param ifCopy The condition of the request, which the guard has checked.
 * @throws LogError FORBIDDEN
 */
export async function expectDeletable(context: ApiContext, names: readonly string[], ifCopy?: string): Promise<void> {
  const { options, host, nodeId } = context;
  const covered = names.filter((name) => isCovered(options.protectedTopics, name));
  if (covered.length === 0) return;
  // A stale catalog could lack the topic or its promotion.
  await expectCurrentCatalog(context);
  for (const name of covered) {
    const topic = host.catalog.topic(name);
    if (topic === undefined || isBeingRestored(topic)) continue;
    const isCopy = topic.mirror !== undefined && topic.mirror.isPromoted !== true;
    if (isCopy && ifCopy !== undefined && parseCopyCondition(ifCopy).topicId === topic.id) continue;
    const advice = `To delete it, remove it from the setting topics.protected of node ${nodeId}, and restart that node.`;
    throw new LogError('FORBIDDEN', `Topic "${name}" is protected, so nothing was deleted. ${advice}`, {
      details: { topic: name },
    });
  }
}
