/**
 * Reads all segments of this node again and again, one partition after the other, at a limited number of bytes
 * per second (storage/log/scrub.ts). Damage that it finds is repaired from peers by the next run of maintenance.ts.
 */
import type { Env } from '../base/env.ts';
import type { Metrics } from '../base/metrics.ts';
import { sleep } from '../base/sleep.ts';
import type { Partition } from '../partition/index.ts';

export interface ScrubberParts {
  readonly env: Env;
  readonly metrics: Metrics;
  readonly host: { open(): Iterable<Pick<Partition, 'groupId' | 'scrub' | 'isClosed'>> };
  readonly scrub: ScrubOptions;
}

export interface ScrubOptions {
  /** Shortest time between the starts of two rounds. 0: no scrubbing. */
  readonly periodMs: number;
  /** The read rate for all partitions of the node together. */
  readonly bytesPerSecond: number;
}

/**
 * A node that has just started has more urgent work. The delay is short, so that a node that restarts often is scrubbed
 * too.
 */
const FIRST_ROUND_MS = 60_000;

export class Scrubber {
  readonly #parts: ScrubberParts;
  /** The monotonic time at which the next round is due. */
  #dueMs: number;
  #isRunning = false;

  constructor(parts: ScrubberParts) {
    this.#parts = parts;
    const { env, scrub } = parts;
    this.#dueMs = env.clock.monotonicMs() + Math.min(FIRST_ROUND_MS, scrub.periodMs);
  }

  tick(): void {
    const { env, scrub } = this.#parts;
    const nowMs = env.clock.monotonicMs();
    if (scrub.periodMs === 0 || this.#isRunning || nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + scrub.periodMs;
    this.#isRunning = true;
    void this.#round().finally(() => {
      this.#isRunning = false;
    });
  }

  async #round(): Promise<void> {
    const { env, metrics, host } = this.#parts;
    const startedMs = env.clock.monotonicMs();
    let damages = 0;
    // The list is copied: partitions that open during the round belong to the next one.
    for (const partition of [...host.open()]) {
      if (partition.isClosed) continue;
      try {
        const found = await partition.scrub((bytes) => this.#pace(bytes));
        if (found > 0) metrics.add('logdrive_scrub_damage_total', found);
        damages += found;
      } catch (error) {
        // The partition was closed during the read. In any other case its disk cannot be read, and the others are
        // scrubbed.
        if (partition.isClosed) continue;
        env.logger.error({ group: partition.groupId, err: error }, 'scrubbing a partition failed');
      }
    }
    const tookMs = Math.round(env.clock.monotonicMs() - startedMs);
    metrics.set('logdrive_scrub_last_round_time_seconds', env.clock.nowMs() / 1_000);
    env.logger.info({ tookMs, damages }, 'scrubbed all segments');
  }

  /** Waits for the time that these bytes take at the allowed rate, at least until the end of this event-loop tick. */
  #pace(bytes: number): Promise<void> {
    const { env, metrics, scrub } = this.#parts;
    metrics.add('logdrive_scrub_bytes_total', bytes);
    return sleep(env.timers, (1_000 * bytes) / scrub.bytesPerSecond);
  }
}
