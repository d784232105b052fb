/**
 * Holds back the added partitions of an event stream until the records that preceded them are sent, so that each key
 * keeps its order. The rule is that of client/consumer/growth-gate.ts: a partition waits only for partitions with lower
 * numbers. It waits before its first read, so it holds no memory meanwhile.
 */
import type { Timers } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import type { Growth } from '../../protocol/index.ts';
import type { Followed } from './record-events.ts';

const CHECK_MS = 250;

export class AddedPartitions {
  readonly #timers: Timers;
  readonly #followed: readonly Followed[];
  readonly #findGrowths: () => Promise<readonly Growth[]>;
  #growths: readonly Growth[];
  /** The next check, which all waiting partitions share. */
  #check: Promise<void> | undefined;

  /** @param followed All partitions of the topic, in order. */
  constructor(
    timers: Timers,
    followed: readonly Followed[],
    growths: readonly Growth[],
    findGrowths: () => Promise<readonly Growth[]>,
  ) {
    this.#timers = timers;
    this.#followed = followed;
    this.#growths = growths;
    this.#findGrowths = findGrowths;
  }

  holds({ partition }: Followed): boolean {
    const growth = this.#growths.findLast(({ from }) => from <= partition);
    if (growth === undefined) return false;
    const isBehind = (earlier: Followed): boolean =>
      earlier.next < Math.min(earlier.end, growth.tails?.[earlier.partition] ?? Number.POSITIVE_INFINITY);
    return this.#followed.slice(0, growth.from).some(isBehind);
  }

  /** Resolves when holds() may have changed. @throws LogError if the topic can no longer be read. */
  nextCheck(): Promise<void> {
    this.#check ??= sleep(this.#timers, CHECK_MS).then(async () => {
      this.#growths = await this.#findGrowths();
      this.#check = undefined;
    });
    return this.#check;
  }
}
