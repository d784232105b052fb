/**
 * Clients treat some errors as final that come from this node's replica of the catalog, such as TOPIC_NOT_FOUND. But
 * that replica may lag: the client may have created the topic or received a permission through another node. So before
 * it sends such an error, this node catches up with the catalog, and retries the request if anything has changed.
 * The same holds for a request that another node forwards here. If this node cannot catch up, it still refuses the
 * request, but with a retriable error wherever a final one would end a producer, worker or subscription for good.
 */
import { sleep } from '../base/sleep.ts';
import type { Context } from '../broker/feature.ts';
import { withDeadline } from '../node/index.ts';
import { type ErrorCode, LogError } from '../protocol/index.ts';

export type LatestCatalogParts = Pick<Context, 'env' | 'host' | 'routes' | 'levels'>;

/** Time limit of the confirmation. */
const CONFIRM_MS = 1_000;
/** Delay after a leader that could not answer. */
const RETRY_MS = 50;
/** The refusals that end a producer, worker or subscription. */
const FATAL: readonly ErrorCode[] = ['TOPIC_NOT_FOUND', 'PARTITION_NOT_FOUND', 'QUEUE_NOT_FOUND', 'FORBIDDEN'];
/** The refusals that fail only one administrative call. */
const ADMINISTRATIVE: readonly ErrorCode[] = ['QUEUE_EXISTS', 'GROUP_NOT_FOUND', 'NODE_NOT_FOUND', 'NOT_FOUND'];

export class LatestCatalog {
  readonly #parts: LatestCatalogParts;

  constructor(parts: LatestCatalogParts) {
    this.#parts = parts;
  }

  /**
   * Runs a request, and retries it once if a stale catalog refused it.
   * @param mayBeOld Whether a stale catalog can cause the error.
   * @throws LogError NO_LEADER instead of a fatal refusal that the catalog's leader cannot confirm.
   */
  async confirmed<T>(request: () => T | Promise<T>, mayBeOld: (error: unknown) => boolean = isFromCatalog): Promise<T> {
    const { host, routes } = this.#parts;
    const { version } = host.catalog;
    try {
      return await request();
    } catch (error) {
      if (!mayBeOld(error)) throw error;
      const isCurrent = await this.catchUp();
      try {
        if (host.catalog.version === version) throw error;
        return await request();
      } catch (refusal) {
        if (isCurrent || !isFatal(refusal)) throw refusal;
        throw routes.noLeader(`This node's catalog may be out of date, and says: ${refusal.message}`);
      }
    }
  }

  /**
   * Catches up before a permission check that a stale catalog could pass, which confirmed() would never notice.
   * @throws LogError NO_LEADER
   */
  async expectCurrent(): Promise<void> {
    if (!(await this.catchUp())) throw this.uncheckedPermission();
  }

  /** The retriable error for a permission that cannot be checked, because catchUp() has failed. */
  uncheckedPermission(): LogError {
    return this.#parts.routes.noLeader("This node's catalog may be out of date, and a permission depends on it.");
  }

  /**
   * Retries until the time limit, because the catalog's leader may die or change during a request.
   * @returns whether the catalog now has every change that was committed before the call.
   */
  async catchUp(): Promise<boolean> {
    const { env, routes, levels } = this.#parts;
    const late = (): LogError => routes.noLeader('The catalog has no leader.');
    const deadlineMs = env.clock.monotonicMs() + CONFIRM_MS;
    const leftMs = (): number => Math.max(1, deadlineMs - env.clock.monotonicMs());
    for (;;) {
      try {
        await withDeadline(env.timers, leftMs(), levels.catchUpWithCatalog(), late);
        return true;
      } catch (error) {
        if (!LogError.is(error)) throw error;
        env.logger.debug({ err: error }, 'could not catch up with the leader of the catalog');
      }
      if (leftMs() <= RETRY_MS) return false;
      await sleep(env.timers, RETRY_MS);
    }
  }
}

/** Whether the error is in FATAL, or is an INVALID about a topic property, such as streams. */
function isFatal(error: unknown): error is LogError {
  if (!LogError.is(error) || error.outcome !== 'none') return false;
  return FATAL.includes(error.code) || (error.code === 'INVALID' && error.details.topic !== undefined);
}

/** Whether a stale catalog can cause the error. */
function isFromCatalog(error: unknown): boolean {
  return (LogError.is(error) && error.outcome === 'none' && ADMINISTRATIVE.includes(error.code)) || isFatal(error);
}
