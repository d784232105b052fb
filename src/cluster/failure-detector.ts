/**
 * Decides when a peer that sends nothing counts as silent: after the shortest election timeout, or after several times
 * the longest recent pause of its link, whichever is longer. A silent peer wakes all groups that it leads. A false
 * alarm therefore costs up to a thousand elections on a machine that is already busy, and makes the next pause longer.
 * A process that ends closes its links, which the other nodes notice at once.
 */

/** The timeout of a peer, as a multiple of the longest pause. */
const PAUSE_FACTOR = 3;
/** The maximum timeout, as a multiple of ticksMin. Two seconds with the defaults. */
const TIMEOUT_FACTOR_MAX = 10;
/**
 * How long a pause is remembered, as a multiple of ticksMin: between half of this and all of it. 30 seconds with the
 * defaults.
 */
const MEMORY_FACTOR = 150;

interface PauseRecord {
  /** Ticks since the peer's last message. */
  ticks: number;
  /** The number of ticks after which the peer counts as silent. */
  timeoutTicks: number;
  /** The longest pause of the present half of the period, and of the half before. `timeoutTicks` depends on both. */
  longest: number;
  longestBefore: number;
  /** Ticks since the current half of the period began. */
  halfTicks: number;
}

export class FailureDetector {
  readonly #ticksMin: number;
  /** Peers whose link is up. */
  readonly #peers = new Map<string, PauseRecord>();

  constructor(ticksMin: number) {
    this.#ticksMin = ticksMin;
  }

  up(peer: string): void {
    this.#peers.set(peer, { ticks: 0, timeoutTicks: this.#ticksMin, longest: 0, longestBefore: 0, halfTicks: 0 });
  }

  down(peer: string): void {
    this.#peers.delete(peer);
  }

  get peers(): Iterable<string> {
    return this.#peers.keys();
  }

  get hasPeers(): boolean {
    return this.#peers.size > 0;
  }

  isUp(peer: string): boolean {
    return this.#peers.has(peer);
  }

  /** A message arrived. @returns true when the peer counted as silent. */
  received(peer: string): boolean {
    const pauses = this.#peers.get(peer);
    if (pauses === undefined) return false;
    const { ticks, timeoutTicks } = pauses;
    pauses.ticks = 0;
    if (ticks > pauses.longest) {
      pauses.longest = ticks;
      this.#updateTimeout(pauses);
    }
    return ticks >= timeoutTicks;
  }

  /** How many of the next ticks cannot find a peer silent. Infinite without a peer. */
  get idleTicks(): number {
    let idle = Number.POSITIVE_INFINITY;
    // A timeout can fall to its minimum at any tick.
    for (const { ticks } of this.#peers.values()) idle = Math.min(idle, this.#ticksMin - ticks - 1);
    return Math.max(0, idle);
  }

  /** Reports a silent peer repeatedly, because a message in flight may have made a group quiescent after the last
   *  report. */
  tick(onSilent: (peer: string, ticks: number) => void): void {
    for (const [peer, pauses] of this.#peers) {
      pauses.ticks += 1;
      pauses.halfTicks += 1;
      if (2 * pauses.halfTicks >= MEMORY_FACTOR * this.#ticksMin) {
        pauses.halfTicks = 0;
        pauses.longestBefore = pauses.longest;
        pauses.longest = 0;
        this.#updateTimeout(pauses);
      }
      const { ticks, timeoutTicks } = pauses;
      if (ticks >= timeoutTicks && (ticks - timeoutTicks) % this.#ticksMin === 0) onSilent(peer, ticks);
    }
  }

  /** Derives the timeout from the recent pauses. */
  #updateTimeout(pauses: PauseRecord): void {
    const wanted = PAUSE_FACTOR * Math.max(pauses.longest, pauses.longestBefore);
    pauses.timeoutTicks = Math.min(Math.max(wanted, this.#ticksMin), TIMEOUT_FACTOR_MAX * this.#ticksMin);
  }
}
