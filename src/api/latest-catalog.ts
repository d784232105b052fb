/**
 * Clients treat some errors as final that come from this node's replica of the catalog, such as TOPIC_NOT_FOUND. But
 * that replica may lag: the client may have created the topic or received a permission through another node. So before
 * it sends such an error, this node catches up with the catalog, and retries the request if anything has changed.
 * The same holds for a request that another node forwards here. If this node cannot catch up, it still refuses the
 * request, but with a retriable error wherever a final one would end a producer, worker or subscription for good.
 */
import { type CatalogContext, catchUp } from '../broker/nodes/catalog-sync.ts';
import { type ErrorCode, LogError } from '../protocol/index.ts';

/** The refusals that end a producer, worker or subscription. */
const FATAL: readonly ErrorCode[] = ['TOPIC_NOT_FOUND', 'PARTITION_NOT_FOUND', 'QUEUE_NOT_FOUND', 'FORBIDDEN'];
/** These are fatal too if they name a topic: they depend on its properties, such as streams or timelines. */
const FATAL_FOR_TOPIC: readonly ErrorCode[] = ['INVALID', 'STALE_TOKEN'];
/** The refusals that fail only one administrative call. */
const ADMINISTRATIVE: readonly ErrorCode[] = ['QUEUE_EXISTS', 'GROUP_NOT_FOUND', 'NODE_NOT_FOUND', 'NOT_FOUND'];

export class LatestCatalog {
  readonly #context: CatalogContext;

  constructor(context: CatalogContext) {
    this.#context = context;
  }

  /**
   * Runs a request, and retries it once if a stale catalog refused it.
   * @param mayBeOld Whether a stale catalog can cause the error.
   * @throws LogError NO_LEADER instead of a fatal refusal that the catalog's leader cannot confirm.
   */
  confirmed<T>(request: () => T | Promise<T>, mayBeOld: (error: unknown) => boolean = isFromCatalog): Promise<T> {
    const { version } = this.#context.host.catalog;
    const onError = (error: unknown): Promise<T> =>
      mayBeOld(error) ? this.#retry(request, version, error) : Promise.reject(error);
    try {
      return Promise.resolve(request()).catch(onError);
    } catch (error) {
      return onError(error);
    }
  }

  /** @param version The version of the catalog with which the request began. */
  async #retry<T>(request: () => T | Promise<T>, version: number, error: unknown): Promise<T> {
    const { host, routes } = this.#context;
    const isCurrent = await catchUp(this.#context);
    try {
      if (host.catalog.version === version) throw error;
      return await request();
    } catch (refusal) {
      if (isCurrent || !isFatal(refusal)) throw refusal;
      throw routes.noLeader(`This node's catalog may be out of date, and says: ${refusal.message}`);
    }
  }
}

function isFatal(error: unknown): error is LogError {
  if (!LogError.is(error) || error.outcome !== 'none') return false;
  return FATAL.includes(error.code) || (FATAL_FOR_TOPIC.includes(error.code) && error.details.topic !== undefined);
}

/** Whether a stale catalog can cause the error. */
function isFromCatalog(error: unknown): boolean {
  return (LogError.is(error) && error.outcome === 'none' && ADMINISTRATIVE.includes(error.code)) || isFatal(error);
}
