/**
 * An elected node is named as the leader before its first entry is committed, and its features begin to lead only then.
 * A client that was just sent to this node need not be sent away meanwhile. KafkaJS would not repeat its offsets.
 */
import { sleep } from '../../base/sleep.ts';
import { LogError } from '../../protocol/index.ts';
import { LEADER_WAIT_MS, type LeaderRequestsParts } from './leader-requests.ts';

const POLL_MS = 10;

/**
 * Waits while this node leads a Raft group, and its feature has not begun to lead.
 * @throws LogError NOT_LEADER if the caller has gone, because its request could otherwise overtake a newer one.
 */
export async function awaitTakeover(
  { env, routes, nodeId }: Pick<LeaderRequestsParts, 'env' | 'routes' | 'nodeId'>,
  groupId: number,
  hasBegun: () => boolean,
  signal?: AbortSignal,
): Promise<void> {
  const deadlineMs = env.clock.monotonicMs() + LEADER_WAIT_MS;
  while (!hasBegun() && routes.leader(groupId) === nodeId && env.clock.monotonicMs() < deadlineMs) {
    await sleep(env.timers, POLL_MS);
    if (signal?.aborted === true) throw new LogError('NOT_LEADER');
  }
}
