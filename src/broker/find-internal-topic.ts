/**
 * An internal topic is created at its first use, so without it there is no transaction, delayed record or group. But a
 * node that has just joined, or is cut off, may only not know of it yet, and must not answer that there is nothing.
 */
import { onLogError } from '../base/background.ts';
import { CATALOG_GROUP, type CatalogTopic } from '../machines/index.ts';
import { waitApplied } from '../node/index.ts';
import type { Context } from './feature.ts';

const CONFIRM_MS = 1_000;

/**
 * @param isPartial The caller accepts an incomplete answer, so this node's catalog is enough.
 * @returns undefined if the topic does not exist.
 * @throws LogError NO_LEADER if this node lacks the topic and cannot catch up with the catalog.
 */
export async function findInternalTopic(
  { env, host, routes, levels }: Pick<Context, 'env' | 'host' | 'routes' | 'levels'>,
  name: string,
  isPartial = false,
): Promise<CatalogTopic | undefined> {
  routes.expectMember();
  if (isPartial || host.catalog.topic(name) !== undefined) return host.catalog.topic(name);
  const read = await levels.requestReadIndex(CATALOG_GROUP, CONFIRM_MS).catch(onLogError(() => undefined));
  const catalog = host.get(CATALOG_GROUP);
  if (read !== undefined && catalog !== undefined) {
    await waitApplied(env.timers, catalog, read.index, CONFIRM_MS);
    if (catalog.reads.appliedIndex >= read.index) return host.catalog.topic(name);
  }
  throw routes.noLeader('This node cannot confirm that its catalog is up to date.');
}
