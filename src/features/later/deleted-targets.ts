/**
 * Keeps a node from acknowledging delayed or prepared records whose topic is deleted. A node that was cut off chooses
 * their partitions with an outdated catalog, and the records reach `.later` when its links return. It hears of the
 * newer catalog before any response over those links, so it checks again before it answers.
 */
import type { Context } from '../../broker/feature.ts';
import { failAsUnknown } from '../../broker/leaders/leader-requests.ts';
import { LogError } from '../../protocol/index.ts';

/**
 * @param targets The Raft groups of the partitions that the stored records are for.
 * @throws LogError TOPIC_NOT_FOUND, NO_LEADER, with the outcome 'unknown': the records may have been delivered.
 */
export async function expectTargetsExist(
  { host, lag }: Pick<Context, 'host' | 'lag'>,
  targets: readonly number[],
): Promise<void> {
  await lag.wait().catch(failAsUnknown);
  if (!targets.some((target) => host.catalog.isDeleted(target))) return;
  throw new LogError('TOPIC_NOT_FOUND', 'The topic of these records was deleted.', { outcome: 'unknown' });
}
