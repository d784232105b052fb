/**
 * Checks that records are in the partition of their stream. A reader finds a stream by the hash of its name, so a
 * record in any other partition would be in no stream.
 */
import { partitionOfKey } from '../../protocol/index.ts';
import { hasKey, isStreamName, visitWhole } from './stream-records.ts';

/** How long a replica refuses misplaced records after it has learned of a key check. */
export const KEY_CHECK_MS = 60_000;

/** A partition of a topic with streams. */
export interface StreamPlacement {
  readonly partition: number;
  /** The number of partitions of the topic. */
  readonly partitions: number;
}

export interface Misplaced {
  readonly kind: 'misplaced';
  /** The indexes of the misplaced records in the batch. */
  readonly at: readonly number[];
  /** The partition where the first of them belongs. */
  readonly partition: number;
}

/** The records whose streams lie in other partitions. Undefined: there are none. */
export function misplacedIn(batch: Uint8Array, { partition, partitions }: StreamPlacement): Misplaced | undefined {
  if (partitions === 1) return undefined;
  const at: number[] = [];
  let [index, first] = [0, 0];
  /** The key of the previous record, and its partition. */
  let key: Uint8Array | undefined;
  let right = partition;
  // The records of a batch that cannot be decoded are in no stream.
  const isWhole = visitWhole(batch, (record) => {
    if (key === undefined || !hasKey(batch, record, key)) {
      key = record.key;
      right = key === undefined || !isStreamName(key) ? partition : partitionOfKey(key, partitions);
    }
    if (right !== partition) {
      if (at.length === 0) first = right;
      at.push(index);
    }
    index += 1;
  });
  return !isWhole || at.length === 0 ? undefined : { kind: 'misplaced', at, partition: first };
}
