/**
 * Clients know topics by name. In a recreated topic, a batch or an offset of an earlier transaction would look like a
 * new one. So an epoch that has used a deleted topic gets no further partition.
 */
import type { Context } from '../../broker/feature.ts';
import { floorKeyOf, isSame, type Producer, type ProducerRequest, topicIdIn } from './machine/index.ts';

type Catalog = Context['host']['catalog'];
type ContentRequest = Extract<ProducerRequest, { readonly kind: 'stage' | 'claim' }>;

/** The catalog must have the topics of the request, and so knows of the deletion of their predecessors. */
export function mayBeRecreated(catalog: Catalog, producer: Producer | undefined, request: ContentRequest): boolean {
  if (producer === undefined || !isSame(producer, request)) return false;
  if (producer.isFirst && producer.phase === 'open') return false;
  if (request.kind === 'stage') return !producer.lastParts.has(request.target) && hasDeletedTarget(catalog, producer);
  const isKnown = request.claim.rows.every((row) => producer.floors.has(floorKeyOf(request.claim, row)));
  return !isKnown && hasDeletedInput(catalog, producer);
}

export function hasUsedDeletedTopic(catalog: Catalog, producer: Producer | undefined): boolean {
  return producer !== undefined && (hasDeletedTarget(catalog, producer) || hasDeletedInput(catalog, producer));
}

function hasDeletedTarget(catalog: Catalog, { lastParts }: Producer): boolean {
  return [...lastParts.keys()].some((target) => catalog.isDeleted(target));
}

function hasDeletedInput(catalog: Catalog, { floors }: Producer): boolean {
  return [...floors.keys()].some((key) => catalog.topicById(topicIdIn(key)) === undefined);
}
