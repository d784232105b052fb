/** What a bulk load changes in a node, at the scale of the simulator's small entries. */
import type { Clock } from '../../../src/base/env.ts';
import { BulkWindow } from '../../../storage/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { MachineFaults } from './machine-faults.ts';

/** Real groups change their lane at most once a second. */
const FAST_LANE_CHANCE = 0.2;
/** The throughput of a healthy volume, and those of throttled ones. The clients of a run write more than the latter. */
const BYTES_PER_MS = 2_000;
const THROTTLED_BYTES_PER_MS = [4, 16];
const THROTTLED_CHANCE = 0.5;

export class BulkLoad {
  readonly effects = { 'frame waited': 0, 'fast lane': 0 };
  readonly #unitBytes: number;
  readonly #random: Prng;

  constructor(unitBytes: number, random: Prng) {
    this.#unitBytes = unitBytes;
    this.#random = random;
  }

  windowFor(clock: Clock): BulkWindow {
    const { effects } = this;
    class CountingWindow extends BulkWindow {
      override run<T>(bytes: number, write: () => Promise<T>): Promise<T> {
        const arrivedMs = clock.monotonicMs();
        return super.run(bytes, () => {
          if (clock.monotonicMs() > arrivedMs) effects['frame waited'] += 1;
          return write();
        });
      }
    }
    return new CountingWindow(clock, this.#unitBytes);
  }

  /** Makes the time of a flush depend on its size, and may throttle one volume. */
  begin(machines: readonly MachineFaults[]): void {
    const random = this.#random;
    this.endThrottling(machines);
    if (random.chance(THROTTLED_CHANCE)) random.pick(machines).bytesPerMs = random.pick(THROTTLED_BYTES_PER_MS);
  }

  endThrottling(machines: readonly MachineFaults[]): void {
    for (const machine of machines) machine.bytesPerMs = BYTES_PER_MS;
  }

  takesFastLane(): boolean {
    const isTaken = this.#random.chance(FAST_LANE_CHANCE);
    if (isTaken) this.effects['fast lane'] += 1;
    return isTaken;
  }
}
