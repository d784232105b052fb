/**
 * Functions on memberships, and the steps of a change (joint consensus, paper section 6, thesis 4.3). membership-log.ts
 * keeps the one in force; reconfiguration.ts decides when a leader may change it.
 */
import type { Membership, NodeId } from './types.ts';

/** The membership at the end of a change. */
export interface MembershipTarget {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
}

/** Whether the node is a voter, in either set of a joint membership. */
export function isVoter(membership: Membership, node: NodeId): boolean {
  return membership.voters.includes(node) || membership.votersOutgoing.includes(node);
}

/** Whether the node is a voter or a learner. */
export function isMember(membership: Membership, node: NodeId): boolean {
  return isVoter(membership, node) || membership.learners.includes(node);
}

/** Whether there are two sets of voters, during a change from one to the other. */
export function isJoint(membership: Membership): boolean {
  return membership.votersOutgoing.length > 0;
}

/** All members but `self`, each once, in the order of the lists. */
export function peersOf(membership: Membership, self: NodeId): NodeId[] {
  const members = [...membership.voters, ...membership.votersOutgoing, ...membership.learners];
  return [...new Set(members)].filter((node) => node !== self);
}

/**
 * The membership in the first entry of a change. Learners do not count, so they change in one step. When the set of
 * voters changes, by one node or by many, decisions need both sets until leaveJoint() is appended.
 */
export function stepTowards(from: Membership, { voters, learners }: MembershipTarget): Membership {
  return { voters, votersOutgoing: isSameSet(from.voters, voters) ? [] : from.voters, learners };
}

/** The membership in the second entry of a change, without the outgoing voters. */
export function leaveJoint({ voters, learners }: Membership): Membership {
  return { voters, votersOutgoing: [], learners };
}

export function isSameMembership(a: Membership, b: Membership): boolean {
  // Identical objects are by far the most common case, since memberships are compared before every Ready.
  if (a === b) return true;
  return (
    isSameSet(a.voters, b.voters) && isSameSet(a.votersOutgoing, b.votersOutgoing) && isSameSet(a.learners, b.learners)
  );
}

function isSameSet(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((node) => b.includes(node));
}

/** Whether this is the joint membership of a change that increases the number of voters. */
export function isGrowing(membership: Membership): boolean {
  return isJoint(membership) && membership.voters.length > membership.votersOutgoing.length;
}
