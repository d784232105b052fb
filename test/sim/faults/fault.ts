/**
 * One kind of fault. Each kind uses a random stream of its own, so leaving one out does not change the times of the
 * others. This makes it possible to shrink a failing seed.
 */
import type { Prng } from '../../raft/support/prng.ts';
import type { SimCluster, SimNode } from '../world/cluster.ts';
import type { Harm } from './harm.ts';

export interface FaultWorld {
  readonly cluster: SimCluster;
  readonly harm: Harm;
  readonly nodeIds: readonly string[];
  readonly clientNames: readonly string[];
  /** The oracles of this run rely on the wall clocks, so no fault may move one. */
  readonly needsClocks: boolean;
  /** Runs `act` later, unless the faults have ended by then. Healing undoes what is left. */
  later(ms: number, act: () => void): void;
}

export interface Fault {
  readonly name: string;
  /** Applies the fault once. Returns false if there was nothing to apply it to. */
  strike(world: FaultWorld, random: Prng): boolean;
  /** Average time between two faults of this kind, ms. */
  readonly everyMs: number;
}

/** Sets the error of a node's wall clock, and lets the oracles know. */
export function jumpClock({ scheduler }: SimCluster, { faults, process }: SimNode, skewMs: number): void {
  faults.wallSkewMs = skewMs;
  if (process !== undefined) process.wallSkewMs = skewMs;
  scheduler.hasClockJumped = true;
  scheduler.aheadMs = Math.max(scheduler.aheadMs, skewMs);
}

/** A random duration, mostly short and sometimes long, ms. */
export function awhile(random: Prng): number {
  return random.chance(0.7) ? 20 + random.below(400) : 300 + random.below(2_000);
}
