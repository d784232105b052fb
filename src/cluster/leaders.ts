/**
 * The leader of each group, as far as this node knows: from its own replicas, and for groups that it does not host from
 * the status of other nodes. The highest term wins. A leader that is gone is replaced by the next report.
 */
import type { NodeId } from '../partition/index.ts';

export interface Leadership {
  readonly term: number;
  /** The leader; undefined when the group is known to have none at the moment. */
  readonly leader: NodeId | undefined;
}

interface Waiting {
  /** The request is woken by any leader except this one. */
  readonly not: NodeId | undefined;
  readonly wake: () => void;
}

export class Leaders {
  readonly #known = new Map<number, Leadership>();
  /**
   * The waiting requests by group, so that a new leader wakes only the requests of its group. Admission bounds their
   * number: each one belongs to an append or another operation in progress.
   */
  readonly #waiting = new Map<number, Set<Waiting>>();
  /** The last term in which this node's replica of a group had a leader. */
  readonly #ledTerms = new Map<number, number>();

  get(groupId: number): Leadership | undefined {
    return this.#known.get(groupId);
  }

  /** The groups that `node` leads. */
  ledBy(node: NodeId): { readonly groupId: number; readonly term: number }[] {
    const led: { groupId: number; term: number }[] = [];
    for (const [groupId, { term, leader }] of this.#known) if (leader === node) led.push({ groupId, term });
    return led;
  }

  /** Ignores older terms, and in the same term a report without a leader: that node does not know the leader yet. */
  learn(groupId: number, news: Leadership): void {
    const known = this.#known.get(groupId);
    if (
      known !== undefined &&
      (news.term < known.term || (news.term === known.term && news.leader === undefined && known.leader !== undefined))
    )
      return;
    this.#known.set(groupId, news);
    if (news.leader !== undefined) this.#wake(groupId, news.leader);
  }

  /** Notes that this node's replica has a leader in `term`. @returns whether it had one in another term before. */
  replicaLed(groupId: number, term: number): boolean {
    const before = this.#ledTerms.get(groupId) ?? term;
    this.#ledTerms.set(groupId, term);
    return before !== term;
  }

  /** `node` is gone or no longer leads: the group has no known leader until the next report. */
  lost(groupId: number, node: NodeId): void {
    const known = this.#known.get(groupId);
    if (known?.leader === node) this.#known.set(groupId, { term: known.term, leader: undefined });
  }

  /** Forgets deleted groups. Their ids are never used again. */
  forgetIf(isGone: (groupId: number) => boolean): void {
    for (const groupId of this.#known.keys()) if (isGone(groupId)) this.#known.delete(groupId);
    for (const groupId of this.#ledTerms.keys()) if (isGone(groupId)) this.#ledTerms.delete(groupId);
  }

  /** Calls `wake` once a leader of the group is learned that is not `not`; the returned function stops waiting. */
  whenLedByOther(groupId: number, not: NodeId | undefined, wake: () => void): () => void {
    const waiting: Waiting = { not, wake };
    const others = this.#waiting.get(groupId) ?? new Set();
    this.#waiting.set(groupId, others);
    others.add(waiting);
    return () => this.#stopWaiting(groupId, waiting);
  }

  #stopWaiting(groupId: number, waiting: Waiting): void {
    const others = this.#waiting.get(groupId);
    if (others?.delete(waiting) === true && others.size === 0) this.#waiting.delete(groupId);
  }

  #wake(groupId: number, leader: NodeId): void {
    for (const waiting of this.#waiting.get(groupId) ?? []) {
      if (waiting.not === leader) continue;
      this.#stopWaiting(groupId, waiting);
      waiting.wake();
    }
  }
}
