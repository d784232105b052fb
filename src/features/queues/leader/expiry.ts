/**
 * A queue with `expiresAfterMs` is deleted when it has had no worker for that long. The leader of each partition
 * records use in its log, so that the time survives an election. The leader of the first partition asks the others
 * before it deletes the queue. That takes time, so the queue's jobs end where its period has run out.
 */
import type { RemovalClock } from '../../../broker/nodes/removal-clock.ts';

export interface ExpiryParts {
  readonly clock: RemovalClock;
  /** The offset of the partition's next record. */
  tail(): number;
  /** Records in the log that the queue is in use now. */
  noteUse(): Promise<unknown>;
  /** Deletes the queue, unless it was used or its period was set after `sinceMs`. Only the first partition has it. */
  end: ((sinceMs: number) => Promise<unknown>) | undefined;
}

export interface Use {
  readonly expiresAfterMs: number | undefined;
  readonly isUsed: boolean;
  /** The last recorded use, in ms since the epoch; 0: none. */
  readonly usedAtMs: number;
}

/** Use is recorded this many times per period, and at least once per PAUSE_MS_MAX. */
const NOTES_PER_PERIOD = 10;
const PAUSE_MS_MAX = 60_000;
/** How long workers have to find a new leader. They could not use the queue while it had none. */
const RECONNECT_MS = 60_000;

export class Expiry {
  readonly #parts: ExpiryParts;
  readonly #startedMs: number;
  /** The setting at the last tick. Undefined before the first tick. */
  #last: Pick<Use, 'expiresAfterMs'> | undefined;
  /** Whether the queue was used since its use was last recorded. */
  #mustNote = false;
  /** The last use that this leader saw. Monotonic, so that a jump of the wall clock does not shorten the period. */
  #usedMs = Number.NEGATIVE_INFINITY;
  /** The tail at the last tick before the period ran out. */
  #tailInPeriod: number;
  #isBusy = false;
  #nextMs = 0;

  constructor(parts: ExpiryParts) {
    this.#parts = parts;
    this.#startedMs = parts.clock.monotonicMs();
    this.#tailInPeriod = parts.tail();
  }

  /** The offset from which jobs may have been enqueued after the period ran out. Undefined if it has not run out. */
  tailAtExpiry(usedAtMs: number): number | undefined {
    const { clock } = this.#parts;
    const periodMs = this.#last?.expiresAfterMs;
    if (periodMs === undefined || this.#mustNote || usedAtMs === 0) return undefined;
    const idleMs = Math.min(clock.monotonicMs() - this.#usedMs, clock.nowMs() - usedAtMs);
    return idleMs < periodMs ? undefined : this.#tailInPeriod;
  }

  /** To be called for each request of a worker, which may come and leave between two ticks. */
  use(): void {
    this.#mustNote = true;
  }

  /** To be called every TICK_MS. @returns the work that was started, if any. */
  tick({ expiresAfterMs, isUsed, usedAtMs }: Use): Promise<void> | undefined {
    const { clock, end } = this.#parts;
    const nowMs = clock.monotonicMs();
    // The period starts again with each change of the setting.
    const isChanged = this.#last !== undefined && this.#last.expiresAfterMs !== expiresAfterMs;
    this.#last = { expiresAfterMs };
    if (isChanged) this.#nextMs = 0;
    if (isChanged || isUsed) this.use();
    if (this.tailAtExpiry(usedAtMs) === undefined) this.#tailInPeriod = this.#parts.tail();
    if (expiresAfterMs === undefined || this.#isBusy || nowMs < this.#nextMs) return undefined;
    if (this.#mustNote || usedAtMs === 0) return this.#run(() => this.#note(), expiresAfterMs);
    const isTooEarly =
      nowMs - this.#usedMs < expiresAfterMs || nowMs - this.#startedMs < Math.min(expiresAfterMs, RECONNECT_MS);
    if (end === undefined || isTooEarly || !clock.isExpired(expiresAfterMs, usedAtMs)) return undefined;
    return this.#run(() => end(clock.nowMs() - expiresAfterMs), expiresAfterMs);
  }

  async #note(): Promise<void> {
    this.#mustNote = false;
    this.#usedMs = this.#parts.clock.monotonicMs();
    try {
      await this.#parts.noteUse();
    } catch (error) {
      this.#mustNote = true;
      throw error;
    }
  }

  async #run(work: () => Promise<unknown>, periodMs: number): Promise<void> {
    this.#isBusy = true;
    this.#nextMs = this.#parts.clock.monotonicMs() + Math.min(periodMs / NOTES_PER_PERIOD, PAUSE_MS_MAX);
    await work().finally(() => {
      this.#isBusy = false;
    });
  }
}
