/**
 * Limits how many partitions of a node start to campaign in one tick. An election costs as much as dozens of appends.
 * When a node that led hundreds of partitions stops, or only pauses, all its followers would campaign at once, delay
 * each other, and time out again. A partition that is refused tries again at the next tick, and may have found its
 * leader by then.
 *
 * The partition that has waited longest comes first. Otherwise hundreds of partitions without a majority, which
 * campaign in vain, would take every slot from a partition that is ticked after them.
 */

/** This allows a thousand campaigns per second, which is more than a node can complete. */
const CAMPAIGNS_A_TICK = 10;

export class ElectionLimit {
  /** Campaigns that any group may still start in this tick. */
  #left = 0;
  /** Groups that were refused, longest first, as long as they try again. */
  readonly #waiting = new Set<number>();
  /** The first of the waiting groups: each may start one campaign in this tick. */
  readonly #reserved = new Set<number>();
  /** Groups that were refused in this tick. */
  readonly #refused = new Set<number>();

  tick(): void {
    for (const group of this.#waiting) if (!this.#refused.has(group)) this.#waiting.delete(group);
    for (const group of this.#refused) this.#waiting.add(group);
    this.#refused.clear();
    this.#reserved.clear();
    for (const group of this.#waiting) {
      if (this.#reserved.size === CAMPAIGNS_A_TICK) break;
      this.#reserved.add(group);
    }
    this.#left = CAMPAIGNS_A_TICK - this.#reserved.size;
  }

  /** Whether the group may start to campaign in this tick. */
  take(group: number): boolean {
    if (this.#reserved.delete(group)) return true;
    if (this.#left === 0) {
      this.#refused.add(group);
      return false;
    }
    this.#left -= 1;
    return true;
  }
}
