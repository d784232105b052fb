/** A node's part of the check whether nodes can be stopped: the state of its replicas and of their followers. */

import { FAR_BEHIND_MS } from '../../base/replica-limits.ts';
import { sleep } from '../../base/sleep.ts';
import type { NodeContext } from '../../node/index.ts';
import type { Partition } from '../../partition/index.ts';
import type { LedGroup, NodeStates } from './calls.ts';

export interface OwnStatesParts extends Pick<NodeContext, 'nodeId' | 'env' | 'host' | 'peers'> {
  isDraining(): boolean;
}

const POLL_MS = 20;

/**
 * A follower is up to date if it stores, within FAR_BEHIND_MS, everything that is committed now. This rule needs no
 * wall clock, and a steady load cannot keep a healthy follower from meeting it.
 */
export async function ownStates(parts: OwnStatesParts, without: readonly string[]): Promise<NodeStates> {
  const { nodeId, env, host, peers } = parts;
  const commits = new Map<Partition, number>();
  for (const partition of host.open()) if (partition.isReadyLeader) commits.set(partition, partition.status.commit);
  const isUpToDate = (partition: Partition, node: string): boolean =>
    node === nodeId || partition.isInStep(node, commits.get(partition));
  const isAwaited = (node: string): boolean => peers.isUp(node) && !without.includes(node);
  const isPending = (partition: Partition): boolean =>
    partition.isReadyLeader &&
    partition.membership.voters.some((node) => isAwaited(node) && !isUpToDate(partition, node));
  const deadlineMs = env.clock.monotonicMs() + FAR_BEHIND_MS;
  let pending = [...commits.keys()].filter(isPending);
  while (pending.length > 0 && env.clock.monotonicMs() < deadlineMs) {
    await sleep(env.timers, POLL_MS);
    pending = pending.filter(isPending);
  }
  const ledOf = (partition: Partition): LedGroup => {
    const { voters, votersOutgoing } = partition.membership.current;
    const upToDate = [...new Set([...voters, ...votersOutgoing])].filter((node) => isUpToDate(partition, node));
    return { voters, votersOutgoing, upToDate };
  };
  const states = Array.from(host.open(), (partition) => ({
    groupId: partition.groupId,
    term: partition.term,
    fault: faultOf(parts, partition),
    led: partition.isReadyLeader ? ledOf(partition) : undefined,
  }));
  const linked = peers.list.filter(({ isUp }) => isUp).map(({ id }) => id);
  const lost = host.lostEntries.filter((one) => one.lost.unreachable.length === 0).map(({ groupId }) => groupId);
  return { states, linked, lost, broken: host.broken };
}

/** Returns what the leader cannot see, or not while the partition is idle. */
function faultOf({ host, isDraining }: OwnStatesParts, { status, rejoining }: Partition): string | undefined {
  if (isDraining()) return 'is shutting down';
  if (status.rejoining !== undefined) return 'has no vote until it has rejoined';
  if (rejoining.isInDoubt) return 'has no full vote until the end of its log is confirmed';
  if (status.damage.length > 0) return 'has damaged entries';
  if (host.diskHealth.isFull) return 'has a full disk';
  if (host.diskHealth.isOutOfFiles) return 'has too many open files';
  return host.diskHealth.flushes.isStalled ? 'has a stalled disk' : undefined;
}
