/**
 * Backups, restores and mirrors assume that a cluster is at LEVEL_MIN or higher, and check that before they change
 * anything. A connection proves only what its node supports: nodes of the previous release can still hold a lower
 * level.
 */
import type { Env } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import type { Client } from '../../client/index.ts';
import { LEVEL_MIN } from '../../protocol/feature-level.ts';
import { LogError } from '../../protocol/index.ts';
import { Lookups } from './lookups.ts';
import { isRefusal } from './refusal.ts';

/** A cluster that has just started gets this many pauses to commit its level. */
const PAUSES_MAX = 20;
const PAUSE_MS = 100;

/**
 * Every user may make these requests, and a cluster that passes the check needs no majority for it.
 * @param role The name of the cluster in messages.
 * @throws LogError UNSUPPORTED if the level is too low, or NO_LEADER if the cluster cannot confirm a low level.
 */
export async function expectLevelMin(
  { timers }: Pick<Env, 'timers'>,
  client: Client,
  role: 'cluster' | 'source' | 'target',
): Promise<void> {
  for (let pauses = 0; ; pauses += 1) {
    const { featureLevel = 0 } = await client.admin.cluster();
    if (featureLevel >= LEVEL_MIN) return;
    const what = `The ${role} is at feature level ${featureLevel}, and this command needs level ${LEVEL_MIN}.`;
    if (pauses === PAUSES_MAX) {
      const step = 'Remove any featureLevelMax from its nodes, and run `logdrive cluster upgrade` there.';
      throw new LogError('UNSUPPORTED', `${what} ${step}`, { outcome: 'none' });
    }
    if (pauses === 0) await awaitCatalog(client, what);
    await sleep(timers, PAUSE_MS);
  }
}

/** A node that has just started reports a low level until it has caught up with the catalog. */
async function awaitCatalog(client: Client, what: string): Promise<void> {
  try {
    await new Lookups(client).run('listTopics', {});
  } catch (cause) {
    if (!isRefusal(cause, 'NO_LEADER')) throw cause;
    const step = 'Start a majority of its nodes, and run `logdrive cluster upgrade` there if the level stays that low.';
    throw new LogError('NO_LEADER', `${what} ${step} ${cause.message}`, { outcome: 'none', cause });
  }
}
