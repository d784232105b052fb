/**
 * A gap is a range of offsets without a record for Kafka's consumers: compaction has removed them, or they are stream
 * markers. A filler moves most clients past a gap. KafkaJS ignores fillers and Sarama may advance by one offset only,
 * so a connection remembers the last gap of each partition, and a fetch from within that gap reads from its end.
 */
import type { PartitionLog } from '../../../api/index.ts';

export interface Gap {
  readonly start: number;
  /** The first offset after the gap. */
  readonly end: number;
}

export class Gaps {
  readonly #last = new WeakMap<object, Gap>();

  remember(log: PartitionLog, gap: Gap): void {
    this.#last.set(log.origin ?? log, gap);
  }

  /** Returns the end of the known gap that contains `offset`, or else `offset`. */
  skip(log: PartitionLog, offset: number): number {
    const gap = this.#last.get(log.origin ?? log);
    return gap !== undefined && gap.start <= offset && offset < gap.end && gap.end <= log.tail ? gap.end : offset;
  }
}
