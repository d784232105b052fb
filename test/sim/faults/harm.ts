/**
 * Decides which replica may be damaged: any, as long as those with unrepaired damage stay a minority of their group.
 * Only losses that leave no evidence, which are ignored flushes and a disk that is set back, wait until every other
 * replica holds the data (isRedundant()).
 */
import { CATALOG_GROUP } from '../../../src/machines/catalog/catalog.ts';
import type { EntryHeader, Log } from '../../../storage/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { GroupView, View } from '../invariants/view.ts';

export class Harm {
  /** The machine that disk faults aim at. repairs.ts moves it. */
  unlucky: string;
  readonly effects = { 'replica repaired': 0, 'damage moved after a repair': 0 };
  /** One of three nodes is being removed, which its groups may not show yet. */
  isShrinkingToTwo = false;
  #second: string | undefined;
  /** Unrepaired damage by group and node, with the group's commit index at that time. */
  readonly #unrepaired = new Map<number, Map<string, number>>();
  /** By group: the node that was repaired since the last damage. */
  readonly #repaired = new Map<number, string>();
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

  /** The machines that disk faults aim at. */
  minority(nodeIds: readonly string[]): string[] {
    if (nodeIds.length < 5) return [this.unlucky];
    if (this.#second === undefined || this.#second === this.unlucky)
      this.#second = nodeIds.find((id) => id !== this.unlucky)!;
    return [this.unlucky, this.#second];
  }

  /** The machine for the next damage. */
  victim(nodeIds: readonly string[], random: Prng): string {
    const [, second] = this.minority(nodeIds);
    if (second === undefined || !nodeIds.includes(second) || this.spareGroups(second).length === 0) return this.unlucky;
    return random.pick([this.unlucky, second]);
  }

  /** Groups that can lose their replica on this machine. */
  spareGroups(node: string = this.unlucky): number[] {
    if (this.isShrinkingToTwo || !this.#isMember(node)) return [];
    return [...this.#view.groups.values()].filter((group) => this.#keepsMajority(group, node)).map(({ id }) => id);
  }

  /** Records that a fault may have destroyed entries that were durable on this replica. */
  noteDamage(node: string, groupId: number): void {
    const group = this.#view.groups.get(groupId);
    const replica = group?.replicas.get(node);
    if (replica !== undefined) group?.damaged.add(replica);
    this.#awaitRepair(node, groupId);
  }

  /** Records that all logs of this machine may have lost entries without evidence. */
  noteSilentLoss(node: string): void {
    for (const groupId of this.groups()) if (this.hasReplica(node, groupId)) this.#awaitRepair(node, groupId);
  }

  #awaitRepair(node: string, groupId: number): void {
    const nodes = this.#unrepaired.get(groupId) ?? new Map<string, number>();
    this.#unrepaired.set(groupId, nodes.set(node, this.#view.groups.get(groupId)?.commit ?? 0));
    if ((this.#repaired.get(groupId) ?? node) !== node) this.effects['damage moved after a repair'] += 1;
    this.#repaired.delete(groupId);
  }

  noteRepair(node: string, groupId: number): void {
    this.#unrepaired.get(groupId)?.delete(node);
    this.#repaired.set(groupId, node);
    this.effects['replica repaired'] += 1;
  }

  /** Groups with unrepaired damage on this machine. */
  damagedGroups(node: string): number[] {
    return this.groups().filter((groupId) => this.#unrepaired.get(groupId)?.has(node));
  }

  /** Machines with unrepaired damage in this group. */
  damagedNodes(groupId: number): string[] {
    return [...(this.#unrepaired.get(groupId)?.keys() ?? [])].filter(this.#isMember);
  }

  hasReplica(node: string, groupId: number): boolean {
    return this.#view.groups.get(groupId)?.replicas.has(node) === true;
  }

  /** Whether the group has left this machine. A lost replica has no log either, but the catalog still lists it. */
  hasLeft(node: string, groupId: number): boolean {
    if (groupId === CATALOG_GROUP || this.hasReplica(node, groupId)) return false;
    return this.#view.catalog.holdersOf(groupId)?.includes(node) !== true;
  }

  /** Whether a damaged replica has caught up, votes in full and knows of no damage. */
  hasRecovered(node: string, groupId: number): boolean {
    const replica = this.#view.groups.get(groupId)?.replicas.get(node);
    if (replica?.core?.isRejoining !== false || this.#view.hasForgedEntry(node, groupId)) return false;
    const { log } = replica.observed;
    const hasCaughtUp = Math.min(replica.commit, replica.durableIndex) >= this.#unrepaired.get(groupId)!.get(node)!;
    return hasCaughtUp && log.damage.length === 0 && !log.isEndInDoubt;
  }

  /**
   * Whether an entry for the unlucky machine may be forged: its group can lose that replica, which is undamaged so far.
   */
  mayForgeEntry(groupId: number): boolean {
    const group = this.#view.groups.get(groupId);
    const own = group?.replicas.get(this.unlucky);
    if (group === undefined || own === undefined || own.observed.log.damage.length > 0) return false;
    return own.core?.isRejoining === false && !this.isShrinkingToTwo && this.#isSpare(group, this.unlucky);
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
    this.#awaitRepair(this.unlucky, groupId);
  }

  /** Whether the group can lose its replica on this machine, and holds no forged entry. */
  #isSpare(group: GroupView, node: string): boolean {
    const isForged = this.damagedNodes(group.id).some((other) => this.#view.hasForgedEntry(other, group.id));
    return !isForged && this.#keepsMajority(group, node);
  }

  /**
   * Whether a majority remains without `victim` and the damaged replicas, for every membership in use. While two
   * voters are replaced by two others, three machines hold the log; the loss of one that belongs to both pairs, or of
   * the new one, is the loss of a majority.
   */
  #keepsMajority({ id, replicas }: GroupView, victim: string): boolean {
    const losses = new Set([victim, ...this.damagedNodes(id)]).size;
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
    return [...this.#view.groups.values()].every((group) => !group.replicas.has(node) || this.#isSpare(group, node));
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
      if (!this.#isSpare(group, node)) return false;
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
