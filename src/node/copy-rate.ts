/**
 * The rate at which a node sends snapshots and entries for learners. A balancing run is not urgent, so unless it has a
 * rate of its own, it yields to the clients: it slows down while the timers of the node fire late, and speeds up to the
 * configured limit while they are on time. Outside a run the limit applies, because a partition may lack a replica.
 * It also applies while a node is being removed: the run waits then, and the copies may replace those of a dead node.
 */
import type { Env } from '../base/env.ts';
import type { Catalog } from '../machines/index.ts';

const PROBE_MS = 10;
/** A probe that fires this late shows that requests wait for the processor too. */
const LATE_MS = 4;
/** Probing ends when nothing was copied for this long. */
const IDLE_MS = 1_000;
/** The smallest fraction of the limit, at which a run also starts. */
const SHARE_MIN = 1 / 32;
/** The share doubles in about 50 punctual probes, and halves with each late one. */
const GROWTH = 1.014;

export class CopyRate {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #limit: () => number;
  #share = SHARE_MIN;
  /** When the share was last used, by the monotonic clock. Undefined while no probe is pending. */
  #usedAtMs: number | undefined;

  constructor(env: Pick<Env, 'clock' | 'timers'>, limitBytesPerSecond: () => number) {
    this.#env = env;
    this.#limit = limitBytesPerSecond;
  }

  bytesPerSecond({ balance: run, nodes }: Pick<Catalog, 'balance' | 'nodes'>): number {
    if (run === undefined) return this.#limit();
    if (run.bytesPerSecond !== undefined) return run.bytesPerSecond;
    if (nodes.some(({ state }) => state === 'leaving')) return this.#limit();
    if (this.#usedAtMs === undefined) this.#probe();
    this.#usedAtMs = this.#env.clock.monotonicMs();
    return this.#share * this.#limit();
  }

  #probe(): void {
    const { clock, timers } = this.#env;
    const dueMs = clock.monotonicMs() + PROBE_MS;
    timers.after(PROBE_MS, () => {
      const nowMs = clock.monotonicMs();
      const share = nowMs - dueMs > LATE_MS ? this.#share / 2 : this.#share * GROWTH;
      this.#share = Math.min(1, Math.max(SHARE_MIN, share));
      if (nowMs - this.#usedAtMs! < IDLE_MS) this.#probe();
      else this.#usedAtMs = undefined;
    });
  }
}
