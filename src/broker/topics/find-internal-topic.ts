/**
 * Finds an internal topic. It is created on first use, so its absence means that there is no transaction, delayed
 * record or group. But a node that has just joined or is partitioned may have a stale catalog, and must not report that
 * nothing exists.
 */
import type { CatalogPartition, CatalogTopic } from '../../machines/index.ts';
import type { InternalTopic } from '../../node/index.ts';
import type { MissingPartition } from '../../protocol/index.ts';
import { type CatalogContext, catchUp, UNCONFIRMED } from '../nodes/catalog-sync.ts';

export interface ListSources {
  readonly sources: readonly CatalogPartition[];
  /** All partitions, if this node cannot tell whether the topic exists. Otherwise empty. */
  readonly unknown: readonly MissingPartition[];
}

/**
 * @returns undefined if the topic does not exist.
 * @throws LogError NO_LEADER if this node lacks the topic and cannot catch up with the catalog.
 */
export async function findInternalTopic(context: CatalogContext, name: string): Promise<CatalogTopic | undefined> {
  if (!(await knowsOf(context, name))) throw context.routes.noLeader(UNCONFIRMED);
  return context.host.catalog.topic(name);
}

/**
 * The partitions of an internal topic that a list has to ask.
 * @param isPartial The caller accepts an answer that names what is missing.
 * @throws LogError as findInternalTopic(), unless the list is partial.
 */
export async function findListSources(
  context: CatalogContext,
  { name, partitions }: Pick<InternalTopic, 'name' | 'partitions'>,
  isPartial: boolean,
): Promise<ListSources> {
  const { host, routes } = context;
  if (await knowsOf(context, name)) return { sources: host.catalog.topic(name)?.partitions ?? [], unknown: [] };
  if (!isPartial) throw routes.noLeader(UNCONFIRMED);
  const unknown = Array.from({ length: partitions }, (_, partition) => ({ partition, reason: UNCONFIRMED }));
  return { sources: [], unknown };
}

/** Whether this node can tell if the topic exists. */
async function knowsOf(context: CatalogContext, name: string): Promise<boolean> {
  const { host, routes } = context;
  routes.expectMember();
  return host.catalog.topic(name) !== undefined || (await catchUp(context));
}
