/**
 * Limits the rate of all snapshots, and of all entries for learners, that leave a node, so that filling a replica does
 * not slow down the others.
 */
import type { Clock } from '../../base/env.ts';

/** A chunk occupies the bulk connection for a millisecond or two, and entries wait no longer than that. */
export const SNAPSHOT_CHUNK_BYTES: number = 256 * 1024;

/** A waiting sender checks this often whether the rate has changed, and whether it still has to wait. */
export const PACE_CHECK_MS = 100;

/** Returns how long to sleep before calling it again, or 0 when the reserved bytes may be sent. */
export type Reservation = () => number;

/** The queue is measured in bytes, not in time, so that a new rate also applies to the senders that already wait. */
export class SnapshotPace {
  /** Larger snapshots are sent in chunks of this size. */
  readonly chunkBytes: number;
  readonly #bytesPerSecond: () => number;
  readonly #clock: Clock;
  /** Total of all reservations. */
  #reservedBytes = 0;
  /** The part of that total which the rate had allowed at the last update, with the time and the rate of the update. */
  #allowed = { bytes: 0, atMs: 0, bytesPerMs: 0 };

  constructor(bytesPerSecond: () => number, clock: Clock, chunkBytes: number = SNAPSHOT_CHUNK_BYTES) {
    this.chunkBytes = chunkBytes;
    this.#bytesPerSecond = bytesPerSecond;
    this.#clock = clock;
  }

  /** Queues `bytes` after all earlier reservations. They count as sent even if the caller gives up. */
  reserve(bytes: number): Reservation {
    this.#update();
    const position = this.#reservedBytes;
    this.#reservedBytes += bytes;
    return () => {
      this.#update();
      const leftMs = (position - this.#allowed.bytes) / this.#allowed.bytesPerMs;
      return leftMs < 1 ? 0 : Math.min(leftMs, PACE_CHECK_MS);
    };
  }

  #update(): void {
    const { bytes, atMs, bytesPerMs } = this.#allowed;
    const nowMs = this.#clock.monotonicMs();
    // The rate may be infinite, and must not be multiplied by 0.
    const earnedBytes = nowMs > atMs ? (nowMs - atMs) * bytesPerMs : 0;
    this.#allowed = {
      bytes: Math.min(this.#reservedBytes, bytes + earnedBytes),
      atMs: nowMs,
      bytesPerMs: this.#bytesPerSecond() / 1_000,
    };
  }
}
