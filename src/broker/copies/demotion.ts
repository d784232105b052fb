/**
 * Demotes a topic, so that another cluster can take over from a state that no longer changes.
 *
 *   1. A catalog entry refuses appends, trims, work on queues, and new delayed and prepared records. It suspends
 *      retention and the senders of delayed records and dead letters (delivery.ts).
 *   2. The homes of transactions finish the commits that read or write the topic, and begin no further ones.
 *   3. The leader of each partition commits an entry after it has applied the catalog entry, as in a promotion. The
 *      tails are final from here on.
 *   4. The leaders of `.later` finish the writes that they have admitted, and complete or abort each batch in flight.
 *      Every delayed record is then either in the topic or pending, and never both. The API runs this step.
 *
 * After a crash the topic stays demoted, and a repeated call runs the remaining steps. A transaction that was prepared
 * earlier can still be committed, because its database has decided already. Its records wait like other due records.
 */

import { type Demotion, type FieldsOf, LogError } from '../../protocol/index.ts';
import { failAsUnknown } from '../leaders/leader-requests.ts';
import type { CatalogHooks } from '../topics/topic-changes.ts';
import type { PromotionParts } from './promotion.ts';

const REASONS: readonly Demotion['reason'][] = ['switch', 'failback', 'restore'];

/** Runs steps 1 to 3, or reinstates the topic. */
export async function setDemotion(
  parts: PromotionParts,
  fields: FieldsOf<'setDemotion'>,
  features: readonly CatalogHooks[],
): Promise<void> {
  const { topic, topicId, epoch } = fields;
  const demotion = demotionOf(fields);
  const command = { kind: 'set-demotion', topicId, epoch, demotion, atMs: parts.nowMs() } as const;
  const outcome = parts.topic().id === topicId ? await parts.change(command) : 'not-found';
  const options = { details: { topic } };
  if (outcome === 'not-found') throw new LogError('TOPIC_NOT_FOUND', `Topic "${topic}" was deleted.`, options);
  if (outcome === 'invalid') throw new LogError('INVALID', `Topic "${topic}" is internal, and never demoted.`, options);
  if (outcome === 'changed') {
    throw new LogError('VERSION_CONFLICT', `Topic "${topic}" was demoted, reinstated or promoted meanwhile.`, options);
  }
  if (demotion === undefined) return;
  for (const feature of features) await feature.afterDemotion?.(parts.topic()).catch(failAsUnknown);
  await Promise.all(parts.topic().partitions.map(({ groupId }) => parts.finalTail(groupId))).catch(failAsUnknown);
}

function demotionOf({ reason: given, clusterId }: FieldsOf<'setDemotion'>): Demotion | undefined {
  if (given === undefined && clusterId === undefined) return undefined;
  const reason = REASONS.find((known) => known === given);
  if (reason !== undefined && clusterId !== undefined) return { reason, clusterId };
  throw new LogError('INVALID', `A demotion needs clusterId and one of the reasons ${REASONS.join(', ')}.`);
}
