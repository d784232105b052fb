/**
 * Partitions that could take no records a moment ago. Records without a key may go to any partition, so they avoid
 * these for a while. Then the next one finds out whether there is a leader again.
 */
import type { Clock } from '../../base/env.ts';
import type { LogError } from '../../protocol/index.ts';
import type { PartitionRef } from '../connection/topic-directory.ts';

const AVOIDED_MS = 5_000;
/** Partitions that one batch is sent to in turn. */
const PLACES_MAX = 3;

export class LeaderlessPartitions {
  readonly #clock: Clock;
  /** By topic id and partition: until when. Monotonic. */
  readonly #avoided = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add({ topicId, partition }: PartitionRef): void {
    const key = `${topicId}/${partition}`;
    // Again at the end: the map is in the order of time.
    this.#avoided.delete(key);
    this.#avoided.set(key, this.#clock.monotonicMs() + AVOIDED_MS);
  }

  get isEmpty(): boolean {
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

  /** Where to send a batch that may go to any of `count` partitions: to the next one when it finds no leader. */
  placesFrom(first: number, count: number, topicId: number): readonly number[] {
    const good: number[] = [];
    const avoided: number[] = [];
    for (let i = 0; i < count && good.length < PLACES_MAX; i++) {
      const partition = (first + i) % count;
      (this.has(topicId, partition) ? avoided : good).push(partition);
    }
    return [...good, ...avoided].slice(0, PLACES_MAX);
  }
}

/** Whether only this partition refuses the records, and surely has not appended them. */
export function isWithoutLeader({ code, outcome }: LogError): boolean {
  return outcome === 'none' && (code === 'NO_LEADER' || code === 'STORAGE_FULL' || code === 'STORAGE_CORRUPT');
}
