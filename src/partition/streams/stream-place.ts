/**
 * Where the streams of a topic lie: a reader finds a stream by the hash of its name, so a record of it in any other
 * partition would be in no stream.
 */
import { partitionOfKey } from '../../protocol/index.ts';
import { isStreamName, visitWhole } from './stream-records.ts';

/** How long a replica refuses misplaced records after it has learned of a key check. */
export const KEY_CHECK_MS = 60_000;

/** A partition of a topic with streams. */
export interface StreamPlace {
  readonly partition: number;
  /** How many the topic has. */
  readonly partitions: number;
}

export interface Misplaced {
  readonly kind: 'misplaced';
  /** Which records of the batch, from 0. */
  readonly at: readonly number[];
  /** Where the first one belongs. */
  readonly partition: number;
}

/** The records whose streams lie in other partitions. Undefined: there are none. */
export function misplacedIn(batch: Uint8Array, { partition, partitions }: StreamPlace): Misplaced | undefined {
  if (partitions === 1) return undefined;
  const at: number[] = [];
  let [index, first] = [0, 0];
  // Nothing of a batch that cannot be read is in a stream.
  const isWhole = visitWhole(batch, ({ key }) => {
    const right = key === undefined || !isStreamName(key) ? partition : partitionOfKey(key, partitions);
    if (right !== partition) {
      if (at.length === 0) first = right;
      at.push(index);
    }
    index += 1;
  });
  return !isWhole || at.length === 0 ? undefined : { kind: 'misplaced', at, partition: first };
}
