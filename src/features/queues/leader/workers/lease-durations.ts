/**
 * The lease durations that the workers of a queue's partition may be relying on. A worker trusts the `holdMs` of a
 * response until it has run out, even if the setting is lowered meanwhile, and even for jobs that it gets later.
 *
 * The longest such duration is stored before any worker learns it, and is lowered only after it has run out. A new
 * leader therefore knows how long to wait, whatever its own catalog says.
 */
import { isSilent } from '../../../../broker/nodes/running-time.ts';

export interface LeaseDurationsParts {
  /** The duration that earlier leaders have stored, or 0. */
  readonly storedMs: number;
  /** The running time of this process. See RunningTime. */
  nowMs(): number;
  store(leaseMs: number): Promise<unknown>;
}

export class LeaseDurations {
  readonly #parts: LeaseDurationsParts;
  /** When each duration was last granted. */
  readonly #grantedMs = new Map<number, number>();
  /** The state has at least this duration, whatever becomes of a pending or failed command. */
  #storedMs: number;
  #storing: Promise<void> | undefined;

  constructor(parts: LeaseDurationsParts) {
    this.#parts = parts;
    this.#storedMs = parts.storedMs;
    this.#grantedMs.set(parts.storedMs, parts.nowMs());
  }

  get longestMs(): number {
    return Math.max(0, ...this.#grantedMs.keys());
  }

  /** @returns a promise if the response must wait until the duration is stored. */
  grant(leaseMs: number): Promise<void> | undefined {
    this.#grantedMs.set(leaseMs, this.#parts.nowMs());
    if (leaseMs <= this.#storedMs) return undefined;
    return this.#storing?.then(() => this.grant(leaseMs)) ?? this.#store(this.longestMs);
  }

  /** @param holdMs The current setting. @returns the work that was started, if any. */
  tick(holdMs: number): Promise<void> | undefined {
    for (const [leaseMs, grantedMs] of this.#grantedMs) {
      if (isSilent(grantedMs, leaseMs, this.#parts.nowMs())) this.#grantedMs.delete(leaseMs);
    }
    const neededMs = Math.max(holdMs, this.longestMs);
    return neededMs < this.#storedMs && this.#storing === undefined ? this.#store(neededMs) : undefined;
  }

  #store(leaseMs: number): Promise<void> {
    this.#storedMs = Math.min(this.#storedMs, leaseMs);
    this.#storing = this.#parts
      .store(leaseMs)
      .then(() => {
        this.#storedMs = leaseMs;
      })
      .finally(() => {
        this.#storing = undefined;
      });
    return this.#storing;
  }
}
