/** What a bulk load changes in a node, at the scale of the simulator's small entries. */
import type { Clock } from '../../../src/base/env.ts';
import { BulkWindow } from '../../../storage/index.ts';
import type { Prng } from '../../raft/support/prng.ts';

/** Real groups change their lane at most once a second. */
const FAST_LANE_CHANCE = 0.2;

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

  takesFastLane(): boolean {
    const isTaken = this.#random.chance(FAST_LANE_CHANCE);
    if (isTaken) this.effects['fast lane'] += 1;
    return isTaken;
  }
}
