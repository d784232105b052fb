/**
 * Ticks the open partitions of a node as often as each needs it (raft: TickRate): quiescent ones never, leaders of
 * groups with a node-wide heartbeat once per heartbeat, all others at every tick. With a thousand active groups, most
 * of the cost of a tick is to visit each of them.
 */
import type { TickRate } from '../partition/index.ts';

/** The part of a partition that is needed here. */
export interface Ticked {
  tick(ticks?: number): void;
}

export class TickRates<T extends Ticked> {
  readonly #heartbeatTicks: number;
  readonly #onTicks = new Set<T>();
  readonly #onHeartbeats = new Set<T>();
  #ticks = 0;

  constructor(heartbeatTicks: number) {
    this.#heartbeatTicks = heartbeatTicks;
  }

  /** Ticks since the last common heartbeat. */
  get phase(): number {
    return this.#ticks % this.#heartbeatTicks;
  }

  /** The number of partitions that are not quiescent. */
  get awake(): number {
    return this.#onTicks.size + this.#onHeartbeats.size;
  }

  set(partition: T, pace: TickRate): void {
    this.#onTicks.delete(partition);
    this.#onHeartbeats.delete(partition);
    if (pace === 'ticks') this.#onTicks.add(partition);
    else if (pace === 'heartbeats') this.#onHeartbeats.add(partition);
  }

  /** Counts ticks during which all partitions were quiescent. */
  skip(ticks: number): void {
    this.#ticks += ticks;
  }

  tick(): void {
    this.#ticks += 1;
    if (this.phase === 0) for (const partition of this.#onHeartbeats) partition.tick(this.#heartbeatTicks);
    for (const partition of this.#onTicks) partition.tick();
  }
}
