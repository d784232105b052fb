/**
 * Membership changes, the leader's side (paper section 6, thesis 4.3): one change at a time, by joint consensus.
 *
 *   C_old --propose--> C_old,new --committed by both majorities--> C_new appended --committed--> done
 *
 * The second step happens by itself: the leader that commits the joint entry appends C_new, whether it proposed the
 * change or found it in its log. A leader that is not a voter of C_new leads until C_new is committed, without counting
 * itself, and then steps down.
 */
import { strict as assert } from 'node:assert';
import {
  isJoint,
  isSameMembership,
  isVoter,
  leaveJoint,
  type MembershipTarget,
  peersOf,
  stepTowards,
} from './membership.ts';
import { Progress } from './progress.ts';
import { noteActivity } from './quiescence.ts';
import { type Leading, type RaftState, send } from './state.ts';
import type { ByteCount, Membership, NodeId, ProposeMembershipResult } from './types.ts';

type Refusal = Extract<ProposeMembershipResult, { kind: 'refused' }>;

/** Appends the first entry of a change. The limit of uncommitted bytes does not apply: the entry is small and rare, and
 *  may be what a group needs that has reached the limit. */
export function proposeMembership(
  state: RaftState,
  target: MembershipTarget,
  bytes: ByteCount,
): ProposeMembershipResult {
  const refusal = refusalOf(state, target);
  if (refusal !== undefined) return refusal;
  const membership = stepTowards(state.memberships.effective, target);
  const index = appendMembership(state, membership, bytes);
  return { kind: 'accepted', term: state.term, index, membership };
}

function refusalOf(state: RaftState, target: MembershipTarget): Refusal | undefined {
  const { leading, memberships, commit, mayAppend, options } = state;
  const { effective, effectiveIndex } = memberships;
  if (leading === undefined) return refused('not-leader');
  if (!mayAppend) return refused('full');
  if (leading.transfer !== undefined) return refused('transferring');
  // Until it has committed an entry of its own term, a leader cannot know which changes its predecessors made.
  if (commit < leading.firstIndex) return refused('not-ready');
  if (isJoint(effective) || effectiveIndex > commit) return refused('change-in-flight');
  const nodes = [...target.voters, ...target.learners];
  if (target.voters.length === 0 || new Set(nodes).size !== nodes.length) return refused('invalid');
  const next = stepTowards(effective, target);
  if (isSameMembership(next, effective)) return refused('unchanged');
  const behind = target.voters.find((node) => !isVoter(effective, node) && !isInStep(state, leading, node));
  if (behind !== undefined) return { kind: 'refused', reason: 'learner-behind', node: behind };
  // The change can only commit with a majority of these nodes, and a rejoining node waits for a commit itself.
  const ready = target.voters.filter((node) => node === options.id || isInStep(state, leading, node));
  return isJoint(next) && ready.length * 2 <= target.voters.length ? refused('no-majority') : undefined;
}

function refused(reason: Exclude<Refusal['reason'], 'learner-behind'>): Refusal {
  return { kind: 'refused', reason };
}

/**
 * Whether the node is up to date, except for entries in flight: as a voter it would delay commits for no longer than an
 * election timeout (thesis 4.2.1). It may lack the most recent entries, which are thousands under steady load, or
 * a few entries that fit into one message. Their number alone says little, because an entry may have megabytes.
 */
export function isInStep({ options, commit }: RaftState, leading: Leading, node: NodeId): boolean {
  const progress = leading.progress.get(node);
  if (progress?.state !== 'replicate' || progress.isLost) return false;
  const { older = Number.POSITIVE_INFINITY } = leading.commitMarks;
  if (progress.countedMatch >= Math.min(older, commit)) return true;
  const isRestInFlight = progress.next > commit && progress.inflightBytes <= options.appendBytesMax;
  return isRestInFlight && commit - progress.countedMatch <= options.learnerLagMax;
}

function appendMembership(state: RaftState, membership: Membership, bytes: ByteCount): number {
  const { leading, log, memberships } = state;
  assert.ok(leading !== undefined, 'only a leader appends a membership');
  const index = log.lastIndex + 1;
  noteActivity(state);
  // The membership takes effect now, as on every node that appends this entry.
  memberships.append(index, membership);
  trackMembers(state);
  log.append(state.term, index);
  leading.uncommitted.add(index, bytes);
  return index;
}

/**
 * Keeps one Progress for each other member. A new member is probed at the end of the log. Must run before the entry
 * with the new membership is appended, or that entry would not be sent to it.
 */
export function trackMembers({ leading, log, memberships, options }: RaftState): void {
  assert.ok(leading !== undefined, 'only a leader tracks its members');
  const peers = peersOf(memberships.effective, options.id);
  for (const peer of leading.progress.keys()) if (!peers.includes(peer)) leading.progress.delete(peer);
  for (const peer of peers) {
    if (!leading.progress.has(peer)) leading.progress.set(peer, new Progress(peer, log.lastIndex + 1, options));
  }
}

/** Called when the commit index moved or the log accepts entries again. The other nodes may commit the first entry of a
 *  change while the leader's own disk is full. The second one then waits for space here, or for the next leader. */
export function continueChange(state: RaftState): void {
  const { leading, memberships, commit, options, mayAppend } = state;
  const { effective, effectiveIndex } = memberships;
  if (leading === undefined || effectiveIndex > commit || !isJoint(effective)) return;
  if (!mayAppend) return;
  const membership = leaveJoint(effective);
  const index = appendMembership(state, membership, options.noopBytes);
  state.outbox.own.push({ index, membership });
}

/** Whether this leader was removed, and its removal is committed (paper section 6). */
export function isRemovedLeader({ memberships, commit, options }: RaftState): boolean {
  const { effective, effectiveIndex } = memberships;
  return effectiveIndex <= commit && !isVoter(effective, options.id);
}

/** Requests that an up-to-date voter campaigns at once, so that the group need not wait for a timeout. */
export function startSuccessorCampaign(state: RaftState): void {
  const { leading, log, memberships, options, term } = state;
  for (const { peer, countedMatch } of leading?.progress.values() ?? []) {
    if (countedMatch !== log.lastIndex || !memberships.effective.voters.includes(peer)) continue;
    send(state, { kind: 'timeout-now', from: options.id, to: peer, term });
    return;
  }
}
