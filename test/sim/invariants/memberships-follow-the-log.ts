/**
 * The current membership belongs to an entry of the log: when that entry is truncated, its membership ends, and one
 * entry means the same membership on every replica. A snapshot carries the membership that was committed at its index.
 * A new voter holds the committed entries, except for those in flight. Source: Raft thesis 4.2.1.
 */
import type { Membership } from '../../../src/raft/index.ts';
import { type GroupView, type Invariant, type ReplicaView, Violation } from './view.ts';

interface MembershipOf {
  readonly index: number;
  /** Undefined if the entry is no longer in the log. */
  readonly term: number | undefined;
  readonly membership: Membership;
}

export function membershipsFollowTheLog(): Invariant {
  /** The membership at the last check and its entry, by replica. */
  const inForce = new WeakMap<ReplicaView, MembershipOf>();
  /** The first membership seen for each entry, by group. */
  const known = new WeakMap<GroupView, Map<string, string>>();
  return {
    stepped(group, replica, { memberships: { effective: membership, effectiveIndex: index }, log }) {
      const where = (): string => `group ${group.id}: the membership of ${index} is in force on ${replica.node}`;
      if (index > log.lastIndex) throw new Violation(`${where()}, which has no such entry`);
      const term = index > log.base.index ? log.termAt(index) : undefined;
      const before = inForce.get(replica);
      if (before?.index === index && before.term === term && before.membership === membership) return;
      inForce.set(replica, { index, term, membership });
      if (term === undefined) return;
      // An entry may replace a truncated one in a single step, and both may be memberships.
      const isReplaced = before?.index === index && before.term !== undefined && before.term !== term;
      if (isReplaced && before.membership === membership)
        throw new Violation(`${where()} since its term was ${before.term}, and ${index} is of term ${term}`);
      const entries = known.get(group) ?? new Map<string, string>();
      known.set(group, entries);
      const entry = `${index} of term ${term}`;
      const first = entries.get(entry);
      if (first === undefined) entries.set(entry, textOf(membership));
      else if (first !== textOf(membership))
        throw new Violation(`${where()} as ${textOf(membership)}, and ${entry} has put ${first} in force elsewhere`);
    },
  };
}

export function snapshotsCarryTheirMembership(): Invariant {
  /** Committed memberships by group. */
  const committed = new Map<number, { readonly index: number; readonly membership: Membership }[]>();
  /** The first membership of each group. */
  const first = new Map<number, Membership>();
  return {
    applied({ id }, { kind, index }, { membership }) {
      if (kind !== 'membership' || membership === undefined) return;
      const known = committed.get(id) ?? [];
      committed.set(id, known);
      if (index > (known.at(-1)?.index ?? 0)) known.push({ index, membership });
    },
    stepped({ id }, _replica, { options }) {
      if (!first.has(id)) first.set(id, options.membership);
    },
    offering({ id }, { node }, { snapshot, membership }) {
      const entry = committed.get(id)?.findLast(({ index }) => index <= snapshot.index);
      const due = entry?.membership ?? first.get(id);
      if (due === undefined || textOf(due) === textOf(membership)) return;
      throw new Violation(
        `group ${id}: ${node} offers the state as of ${snapshot.index} with ${textOf(membership)}, ` +
          `and ${textOf(due)} was committed then`,
      );
    },
  };
}

export function newVotersAreUpToDate(): Invariant {
  /** The last durable entry, by group and node. */
  const durable = new Map<string, number>();
  const reached = ({ id, replicas }: GroupView, node: string): number =>
    Math.max(durable.get(`${id}/${node}`) ?? 0, replicas.get(node)?.durableIndex ?? 0);
  return {
    removing(node, groupId) {
      durable.delete(`${groupId}/${node}`);
    },
    flushed({ id }, { node }, { index }) {
      const key = `${id}/${node}`;
      durable.set(key, Math.max(durable.get(key) ?? 0, index));
    },
    stepped(group, replica, { memberships: { effective: membership }, leading, commit, options }) {
      const before = replica.membership;
      if (leading === undefined || before === undefined || before === membership) return;
      // It may lack a few entries, or those that this leader has committed in the last election timeout.
      const { older = commit } = leading.commitMarks;
      const neededIndex = Math.min(commit - options.learnerLagMax, Math.max(older, leading.firstIndex));
      for (const node of membership.voters) {
        if (before.voters.includes(node) || before.votersOutgoing.includes(node)) continue;
        if (reached(group, node) >= neededIndex) continue;
        throw new Violation(
          `group ${group.id}: ${node} becomes a voter at commit ${commit}, ` +
            `and holds no more than ${reached(group, node)}`,
        );
      }
    },
  };
}

function textOf({ voters, votersOutgoing, learners }: Membership): string {
  return JSON.stringify([voters, votersOutgoing, learners].map((nodes) => [...nodes].sort()));
}
