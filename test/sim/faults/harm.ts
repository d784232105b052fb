/**
 * Decides which disk may be damaged. The cluster survives any damage on a minority of a group's replicas. So each run
 * has one unlucky machine, and a second one for groups of five voters. Only losses that leave no evidence, which are
 * ignored flushes and a disk that is set back, wait until every other replica holds the data (isRedundant()).
 */
import type { EntryHeader, Log } from '../../../storage/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { GroupView, View } from '../invariants/view.ts';

export class Harm {
  /** The machine whose disk may lose or damage acknowledged data. */
  readonly unlucky: string;
  /** One of three nodes is being removed, which its groups may not show yet. */
  isShrinkingToTwo = false;
  #second: string | undefined;
  readonly #view: View;
  readonly #isMember: (node: string) => boolean;

  constructor(unlucky: string, view: View, isMember: (node: string) => boolean) {
    this.unlucky = unlucky;
    this.#view = view;
    this.#isMember = isMember;
  }

  groups(): number[] {
    return [...this.#view.groups.keys()];
  }

  /** The machines whose disks may be damaged. */
  minority(nodeIds: readonly string[]): string[] {
    if (nodeIds.length < 5) return [this.unlucky];
    this.#second ??= nodeIds.find((id) => id !== this.unlucky)!;
    return [this.unlucky, this.#second];
  }

  /** The machine for the next damage. */
  victim(nodeIds: readonly string[], random: Prng): string {
    const [, second] = this.minority(nodeIds);
    if (second === undefined || !nodeIds.includes(second) || this.spareGroups(second).length === 0) return this.unlucky;
    return random.pick([this.unlucky, second]);
  }

  /** Groups that can lose the unlucky machine's replica, and also the one on `node`. */
  spareGroups(node: string = this.unlucky): number[] {
    if (this.isShrinkingToTwo) return [];
    const losses = node === this.unlucky ? 1 : 2;
    return [...this.#view.groups.values()].filter((group) => this.#keepsMajority(group, losses)).map(({ id }) => id);
  }

  /** Records that a fault may have destroyed entries that were durable on this replica. */
  noteDamage(node: string, groupId: number): void {
    const group = this.#view.groups.get(groupId);
    const replica = group?.replicas.get(node);
    if (replica !== undefined) group?.damaged.add(replica);
  }

  /**
   * Whether an entry for the unlucky machine may be forged: its group can lose that replica, which is undamaged so far.
   */
  mayForgeEntry(groupId: number): boolean {
    const group = this.#view.groups.get(groupId);
    const own = group?.replicas.get(this.unlucky);
    if (group === undefined || own === undefined || own.observed.log.damage.length > 0) return false;
    return own.core?.isRejoining === false && !this.isShrinkingToTwo && this.#isSpare(group);
  }

  /** Whether the entry is the next one in its log, and all other replicas hold it and the one after it, committed. */
  canSpareEntry(groupId: number, index: number, previousIndex: number): boolean {
    const group = this.#view.groups.get(groupId)!;
    const own = group.replicas.get(this.unlucky)!;
    const others = [...group.replicas.values()].filter((other) => other !== own && this.#isMember(other.node));
    const isAhead = others.every(({ durableIndex, observed: { log } }) => durableIndex > index && holds(group, log));
    // A truncation in the same message would also remove the record of the forged entry.
    return own.observed.log.lastIndex === previousIndex && index < group.commit && isAhead;
  }

  /** Records the forged entry that the machine receives. */
  expectForgery(groupId: number, forged: EntryHeader): void {
    this.#view.expectForgery(this.unlucky, groupId, forged);
  }

  /** Whether the group can lose one replica, and holds no forged entry. */
  #isSpare(group: GroupView): boolean {
    return !this.#view.hasForgedEntry(this.unlucky, group.id) && this.#keepsMajority(group, 1);
  }

  /**
   * Whether a majority remains without any `losses` replicas, for every membership that one has appended. While two
   * voters are replaced by two others, three machines hold the log; the loss of one that belongs to both pairs, or of
   * the new one, is the loss of a majority.
   */
  #keepsMajority({ id, replicas }: GroupView, losses: number): boolean {
    const present = [...replicas.values()].filter(({ node }) => this.#isMember(node));
    const memberships = present.flatMap(({ membership }) => membership ?? []);
    // Lost machines stay voters until the catalog has moved their replicas.
    const isLeft = (voters: readonly string[]): boolean =>
      (voters.filter((voter) => present.some(({ node }) => node === voter)).length - losses) * 2 > voters.length;
    return (
      !this.#view.reducedGroups.has(id) &&
      present.length >= 3 &&
      memberships.every(
        ({ voters, votersOutgoing }) => isLeft(voters) && (votersOutgoing.length === 0 || isLeft(votersOutgoing)),
      )
    );
  }

  /** The durable term and vote of each group on this machine. */
  hardStates(node: string): unknown[] {
    return [...this.#view.groups.values()].map(({ id, replicas }) => [id, replicas.get(node)?.hardState]);
  }

  /** Whether all groups can lose their replica on this machine. */
  isSpare(node: string): boolean {
    return [...this.#view.groups.values()].every((group) => !group.replicas.has(node) || this.#isSpare(group));
  }

  /**
   * Whether every other replica also holds everything that this machine acknowledged, and a majority remains without
   * it.
   */
  isRedundant(node: string): boolean {
    for (const group of this.#view.groups.values()) {
      const { replicas } = group;
      const own = replicas.get(node);
      if (own === undefined) continue;
      if (!this.#isSpare(group)) return false;
      const others = [...replicas.values()].filter((replica) => replica !== own && this.#isMember(replica.node));
      const { log } = own.observed;
      const last = log.lastIndex;
      const term = log.termAt(last);
      for (const other of others) {
        const theirs = other.observed.log;
        const holds = theirs.base.index > last || theirs.termAt(last) === term;
        if (other.durableIndex < last || !holds) return false;
      }
    }
    return true;
  }
}

/** Whether the log holds the last entry that is known to be committed. */
function holds({ commit, commitTerm }: GroupView, log: Log): boolean {
  return log.lastIndex < commit || log.base.index > commit || log.termAt(commit) === commitTerm;
}
