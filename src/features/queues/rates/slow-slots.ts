/**
 * Allocates the time slots of a rate below one job per second, on the leader of the queue's first partition. A slot is
 * never promised in advance: a partition asks when it has both a job and a worker, and is told to wait or to start.
 *
 * Crash argument: a slot is granted only after its `slot` command is committed. The next leader waits one interval from
 * the time of that command, so a crash can lose a slot, but never repeats one. The return of an unused
 * slot is not stored, so a crash can lose that slot too.
 */
import type { Clock } from '../../../base/env.ts';
import type { Slots } from './rate.ts';

/** How long a free slot is kept for each partition that has waited longer. */
const TURN_MS = 250;
/** The longest pause between two requests of a partition, within which it notices a new rate. */
export const ASK_AGAIN_MS = 1_000;

export class SlowSlots {
  readonly #clock: Clock;
  readonly #store: () => Promise<number>;
  /** The partitions that have asked in vain, the first one first. */
  #waiting: number[] = [];
  /** When the last slot was granted, on the monotonic clock. */
  #grantedMs: number;
  /** The last slot, and the value of `#grantedMs` before it. */
  #last: { readonly slot: number; readonly previousMs: number } | undefined;
  /** When a partition first asked for the slot that is free now. */
  #offeredMs: number | undefined;

  /** @param storedMs See Pace.slotMs. @param store Commits the command `slot`, and returns its log index. */
  constructor(clock: Clock, storedMs: number, store: () => Promise<number>) {
    this.#clock = clock;
    this.#store = store;
    const ageMs = storedMs === 0 ? Number.POSITIVE_INFINITY : Math.max(0, clock.nowMs() - storedMs);
    this.#grantedMs = clock.monotonicMs() - ageMs;
  }

  /** @throws LogError if the slot cannot be stored. */
  async allocate(ratePerSecond: number, partition: number): Promise<Slots> {
    const nowMs = this.#clock.monotonicMs();
    if (!this.#waiting.includes(partition)) this.#waiting.push(partition);
    const turn = this.#waiting.indexOf(partition);
    const freeMs = this.#grantedMs + 1_000 / ratePerSecond;
    this.#offeredMs = nowMs < freeMs ? undefined : (this.#offeredMs ?? nowMs);
    const waitMs = (this.#offeredMs ?? freeMs) + turn * TURN_MS - nowMs;
    if (waitMs > 0) return { count: 0, waitMs: Math.min(waitMs, ASK_AGAIN_MS) };
    // The partitions before this one have let their turns pass.
    this.#waiting = this.#waiting.slice(turn + 1);
    this.#offeredMs = undefined;
    this.#last = undefined;
    const previousMs = this.#grantedMs;
    // The interval begins after the commit, however long that takes.
    this.#grantedMs = Number.POSITIVE_INFINITY;
    try {
      this.#last = { slot: await this.#store(), previousMs };
      return { count: 1, waitMs: 0, slot: this.#last.slot };
    } finally {
      this.#grantedMs = this.#clock.monotonicMs();
    }
  }

  /** Frees a slot that no job has used, unless a later one was granted. */
  release(slot: number): void {
    if (this.#last?.slot === slot) this.#grantedMs = this.#last.previousMs;
  }
}
