/**
 * Limits the rate of all snapshots, and of all entries for learners, that leave a node, so that filling a replica does
 * not slow down the others.
 */
import type { Clock } from '../../base/env.ts';

/** A chunk occupies the bulk connection for a millisecond or two, and entries wait no longer than that. */
export const SNAPSHOT_CHUNK_BYTES: number = 256 * 1024;

export class SnapshotPace {
  /** Larger snapshots are sent in chunks of this size. */
  readonly chunkBytes: number;
  readonly #bytesPerSecond: () => number;
  readonly #clock: Clock;
  /** Monotonic time at which the bytes sent so far have used up their share. */
  #freeAtMs = 0;

  constructor(bytesPerSecond: () => number, clock: Clock, chunkBytes: number = SNAPSHOT_CHUNK_BYTES) {
    this.chunkBytes = chunkBytes;
    this.#bytesPerSecond = bytesPerSecond;
    this.#clock = clock;
  }

  /** How long `bytes` have to wait. From then on they count as sent. */
  delayMs(bytes: number): number {
    const nowMs = this.#clock.monotonicMs();
    const startMs = Math.max(nowMs, this.#freeAtMs);
    this.#freeAtMs = startMs + (bytes * 1_000) / this.#bytesPerSecond();
    return startMs - nowMs;
  }
}
