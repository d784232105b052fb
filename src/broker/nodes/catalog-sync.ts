/** Brings this node's replica of the catalog up to date, for a request whose answer a stale catalog could change. */
import { sleep } from '../../base/sleep.ts';
import { withDeadline } from '../../base/waits.ts';
import type { CatalogPeers, NodeContext, ReadLevels } from '../../node/index.ts';
import { LogError } from '../../protocol/index.ts';

export interface CatalogContext extends Pick<NodeContext, 'env' | 'host' | 'routes'> {
  readonly levels: ReadLevels;
}

/** The reason that a request is given when catchUp() has failed. */
export const UNCONFIRMED = 'This node cannot confirm that its catalog is up to date.';

/** Time limit of the confirmation. */
const CONFIRM_MS = 1_000;
/** Delay after a leader that could not answer. */
const RETRY_MS = 50;

/**
 * Retries until the time limit, because the catalog's leader may die or change during a request.
 * @returns whether the catalog now has every change that was committed before the call.
 */
export async function catchUp({ env, routes, levels }: CatalogContext): Promise<boolean> {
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

/** Like catchUp(), but does not wait for a leader that is known to be unreachable. */
export async function catchUpIfReachable(
  context: CatalogContext & { readonly catalogPeers: CatalogPeers },
): Promise<boolean> {
  return !context.catalogPeers.isLeaderUnreachable && (await catchUp(context));
}

/** Waits until this node's catalog has every change that was committed before. @throws LogError NO_LEADER */
export async function expectCurrentCatalog(context: CatalogContext): Promise<void> {
  if (!(await catchUp(context))) throw context.routes.noLeader(UNCONFIRMED);
}
