/**
 * Clients treat some errors as final that come from this node's replica of the catalog, such as TOPIC_NOT_FOUND. But
 * that replica may lag: the client may have created the topic or received a permission through another node. So before
 * it sends such an error, this node catches up with the catalog, and retries the request if anything has changed.
 * The same holds for a request that another node forwards here.
 */
import type { Context } from '../broker/feature.ts';
import { withDeadline } from '../node/index.ts';
import { type ErrorCode, LogError } from '../protocol/index.ts';

export type LatestCatalogParts = Pick<Context, 'env' | 'host' | 'routes' | 'levels'>;

/** Time limit of the confirmation. Without a majority, the refusal is sent after it. */
const CONFIRM_MS = 1_000;
const FROM_CATALOG: ReadonlySet<ErrorCode> = new Set([
  'TOPIC_NOT_FOUND',
  'PARTITION_NOT_FOUND',
  'QUEUE_NOT_FOUND',
  'QUEUE_EXISTS',
  'GROUP_NOT_FOUND',
  'NODE_NOT_FOUND',
  'NOT_FOUND',
  'FORBIDDEN',
]);

export class LatestCatalog {
  readonly #parts: LatestCatalogParts;

  constructor(parts: LatestCatalogParts) {
    this.#parts = parts;
  }

  /**
   * Runs a request, and retries it once if a stale catalog refused it.
   * @param mayBeOld Whether a stale catalog can cause the error.
   */
  async confirmed<T>(request: () => T | Promise<T>, mayBeOld: (error: unknown) => boolean = isFromCatalog): Promise<T> {
    const { version } = this.#parts.host.catalog;
    try {
      return await request();
    } catch (error) {
      if (!mayBeOld(error) || !(await this.#hasNews(version))) throw error;
      return await request();
    }
  }

  async #hasNews(version: number): Promise<boolean> {
    const { env, host, routes, levels } = this.#parts;
    const late = (): LogError => routes.noLeader('The catalog has no leader.');
    try {
      await withDeadline(env.timers, CONFIRM_MS, levels.catchUpWithCatalog(), late);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      env.logger.debug({ err: error }, 'a refusal could not be confirmed by the leader of the catalog');
    }
    return host.catalog.version !== version;
  }
}

/** Whether a stale catalog can cause the error. That includes INVALID about a topic property, such as streams. */
function isFromCatalog(error: unknown): boolean {
  if (!LogError.is(error) || error.outcome !== 'none') return false;
  return FROM_CATALOG.has(error.code) || (error.code === 'INVALID' && error.details.topic !== undefined);
}
