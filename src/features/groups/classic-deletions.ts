/**
 * The members of a classic group that have read a deleted topic. Clients know topics by name, so such a stale member
 * would read and commit its old offsets in a restored or recreated topic.
 *
 * Invariant: a stale member can commit in, and be assigned, only topics that it had before the deletion. Any other
 * attempt removes the member, whose client then joins as a new member and reads the positions again.
 * Cooperative clients keep their offsets if JoinGroup fails, so once the topic is back, SyncGroup fails instead.
 *
 * The group keeps its positions in the deleted topic until no stale member is left, in memory or in the log. The next
 * coordinator therefore sees the deletion too. It does not know the subscriptions, so it treats all members as stale.
 */
import type { ClassicGroup } from './classic-group.ts';
import type { Member } from './classic-member.ts';
import { ClassicRefusal } from './classic-requests.ts';

const CAUSE = 'a topic was deleted';
/** Time limit for a stale member to join again. Java would retry its commit in the deleted topic for minutes. */
const GRACE_MS = 10_000;

/** @param deletedIds Here and below: the deleted topics in which the group has positions. */
function isStale({ topics, topicIds }: Member, deletedIds: readonly number[]): boolean {
  return deletedIds.some((id) => topics === undefined || topicIds.has(id));
}

/**
 * Asks stale members to join again, before which they can commit in their other topics.
 * @returns whether the group's positions in the deleted topics can be forgotten.
 */
export function drainStaleMembers(group: ClassicGroup, deletedIds: readonly number[]): boolean {
  const stale = group.members.filter((member) => isStale(member, deletedIds));
  if (stale.length === 0) return !group.hasPendingRemovals;
  const absent = stale.filter(({ waiting }) => waiting === undefined);
  if (group.state === 'Stable') group.rebalance(CAUSE);
  else if (group.stateAgeMs >= GRACE_MS && absent.length > 0) group.remove(absent, CAUSE);
  return false;
}

/** The topics of a subscription or commit, with undefined for a missing topic. */
type WantedIds = readonly (number | undefined)[];

function mustBeFenced(member: Member, deletedIds: readonly number[], wantedIds: WantedIds): boolean {
  return isStale(member, deletedIds) && wantedIds.some((id) => id === undefined || !member.topicIds.has(id));
}

/** Returns a joining member's topics. A member that its SyncGroup must fence stays stale. @throws ClassicRefusal */
export function admitTopics(
  group: ClassicGroup,
  member: Member | undefined,
  deletedIds: readonly number[],
  wantedIds: WantedIds,
): Set<number> {
  const existingIds = wantedIds.filter((id) => id !== undefined);
  if (member && mustBeFenced(member, deletedIds, existingIds)) return new Set([...member.topicIds, ...deletedIds]);
  fenceIfStale(group, member, deletedIds, wantedIds);
  return new Set(existingIds);
}

/** @throws ClassicRefusal */
export function fenceIfStale(
  group: ClassicGroup,
  member: Member | undefined,
  deletedIds: readonly number[],
  wantedIds: WantedIds,
): void {
  if (member === undefined || !mustBeFenced(member, deletedIds, wantedIds)) return;
  group.remove([member], CAUSE);
  throw new ClassicRefusal('unknown-member');
}
