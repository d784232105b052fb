/**
 * Partitions that could take no records a moment ago. Records without a key may go to any partition, so they avoid
 * these for a while. Then the next one finds out whether there is a leader again.
 */
import type { Clock } from '../../base/env.ts';
import type { LogError } from '../../protocol/index.ts';
import type { PartitionRef } from '../connection/topic-directory.ts';

const AVOIDED_MS = 5_000;
/** The maximum number of partitions that are tried for one batch. */
const CANDIDATES_MAX = 3;

export class LeaderlessPartitions {
  readonly #clock: Clock;
  /** The monotonic time until which each partition is avoided, by topic id and partition. */
  readonly #avoided = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add({ topicId, partition }: PartitionRef): void {
    const key = `${topicId}/${partition}`;
    // Reinserting the key keeps the map in order of expiry.
    this.#avoided.delete(key);
    this.#avoided.set(key, this.#clock.monotonicMs() + AVOIDED_MS);
  }

  get isEmpty(): boolean {
    if (this.#avoided.size === 0) return true;
    for (const [key, untilMs] of this.#avoided) {
      if (untilMs > this.#clock.monotonicMs()) return false;
      this.#avoided.delete(key);
    }
    return true;
  }

  has(topicId: number, partition: number): boolean {
    if (this.isEmpty) return false;
    return (this.#avoided.get(`${topicId}/${partition}`) ?? 0) > this.#clock.monotonicMs();
  }

  /** The partitions to try, in order, for a batch that may go to any of `count` partitions. */
  candidatesFrom(first: number, count: number, topicId: number): readonly number[] {
    const good: number[] = [];
    const avoided: number[] = [];
    for (let i = 0; i < count && good.length < CANDIDATES_MAX; i++) {
      const partition = (first + i) % count;
      (this.has(topicId, partition) ? avoided : good).push(partition);
    }
    return avoided.length === 0 ? good : [...good, ...avoided].slice(0, CANDIDATES_MAX);
  }
}

/** Whether only this partition refuses the records, and is known not to have appended them. */
export function isWithoutLeader({ code, outcome }: LogError): boolean {
  return outcome === 'none' && (code === 'NO_LEADER' || code === 'STORAGE_FULL' || code === 'STORAGE_CORRUPT');
}
