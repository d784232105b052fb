/**
 * A gap is a range of offsets without a record for Kafka's consumers: compaction has removed them, or they are stream
 * markers. A filler moves most clients past a gap. KafkaJS ignores fillers and Sarama may advance by one offset only,
 * so a connection remembers the last gap of each partition, and a fetch from within that gap reads from its end.
 */
import type { LedPartition } from '../../../api/index.ts';
import type { Crc32c } from '../../../protocol/index.ts';
import { commitMarker, emptyBatch } from './batches.ts';

/** kafka-go rewinds to offset 1 after a batch without records. Its readers stay below this version (KIP-392). */
const EMPTY_BATCHES_VERSION = 11;

export type PartitionLog = NonNullable<LedPartition['log']>;

export interface Gap {
  readonly start: number;
  /** The first offset after the gap. */
  readonly end: number;
}

export class Gaps {
  readonly #last = new WeakMap<PartitionLog, Gap>();

  remember(log: PartitionLog, gap: Gap): void {
    this.#last.set(log, gap);
  }

  /** Returns the end of the known gap that contains `offset`, or else `offset`. */
  skip(log: PartitionLog, offset: number): number {
    const gap = this.#last.get(log);
    return gap !== undefined && gap.start <= offset && offset < gap.end && gap.end <= log.tail ? gap.end : offset;
  }
}

/** A batch that moves a consumer from the start of a gap to its end, and shows it no record. */
export function fillerOf({ start, end }: Gap, fetchVersion: number, crc32c: Crc32c): Uint8Array {
  if (fetchVersion >= EMPTY_BATCHES_VERSION || start === 0) return emptyBatch(end - 1, crc32c);
  // kafka-go delivers a commit marker as a record, unless the marker lies below the offset that it has asked for.
  return commitMarker(start - 1, end - 1, crc32c);
}
