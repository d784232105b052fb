/**
 * Leadership transfer, the leader's side (thesis 3.10): the leader refuses proposals, brings the target up to date,
 * then requests that it campaigns at once. The target's side is in election.ts.
 */
import { isGrowing } from './membership.ts';
import { type RaftState, send } from './state.ts';
import type { NodeId } from './types.ts';

/**
 * Begins a transfer to `peer`. False when this node does not lead, `peer` is not a voter that stays one, or it has not
 * replied lately, and while holdsUpGrowth().
 */
export function transferTo(state: RaftState, peer: NodeId): boolean {
  const { leading, options } = state;
  const progress = leading?.progress.get(peer);
  if (leading === undefined || progress === undefined || !state.memberships.effective.voters.includes(peer))
    return false;
  if (progress.ticksSinceReply >= options.electionTicksMax || progress.isLost) return false;
  if (holdsUpGrowth(state)) return false;
  if (leading.transfer?.to === peer) return true;
  leading.transfer = { to: peer, ticks: 0 };
  maybeTimeoutNow(state, peer);
  return true;
}

/**
 * Whether voters are being added to a group that commits nothing without this node. On a full disk its seal may take
 * any time, during which a successor could not commit its first entry, and so could confirm no read.
 */
function holdsUpGrowth({ memberships: { effective } }: RaftState): boolean {
  return isGrowing(effective) && effective.votersOutgoing.length <= 2;
}

/** Gives up after an election timeout, so that the group does not stay without proposals for a target that cannot
 *  win. */
export function tickTransfer(state: RaftState, ticks: number): void {
  const { leading, options } = state;
  if (leading?.transfer === undefined) return;
  // The first call may bring the ticks of several heartbeats, most of which passed before the transfer began.
  leading.transfer.ticks += leading.transfer.ticks === 0 ? Math.min(ticks, options.heartbeatTicks) : ticks;
  if (leading.transfer.ticks >= options.electionTicksMax) leading.transfer = undefined;
}

/** `peer` replied. If it is the target and holds the whole log, it is requested to campaign. Repeated at each of its
 *  replies, because the message may get lost. */
export function maybeTimeoutNow(state: RaftState, peer: NodeId): void {
  const { leading, log, options, term } = state;
  if (leading?.transfer?.to !== peer || leading.progress.get(peer)?.countedMatch !== log.lastIndex) return;
  send(state, { kind: 'timeout-now', from: options.id, to: peer, term });
}
