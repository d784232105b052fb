/**
 * Reads a small partition before its turn (turns.ts). Most partitions of a cluster, and nearly all of an increment,
 * need only this read. A large partition gets none, because its responses would delay the partition that has its turn.
 *
 * If records may have been removed, an early read counts only if it has reached the tail. It then answers every read of
 * the partition, so the order that save-compacted.ts needs does not matter.
 */
import { type Client, LogError } from '../../client/index.ts';
import type { PartitionInfo } from '../../protocol/index.ts';
import { type BatchRead, readFrom } from '../copy/read-batches.ts';
import { mayHaveGaps, type SavedTopic } from './format.ts';
import { nextOffsetOf } from './save-partition.ts';

/** A partition is small if the estimated size of its unsaved records is at most this. */
const SMALL_BYTES = 256 * 1024;
/** The size limit of an early read, which leaves room for an estimate that is too low. */
const EARLY_BYTES_MAX = 2 * SMALL_BYTES;

/** The offsets of a partition that the backup lacks. */
export interface Unsaved {
  readonly from: number;
  readonly to: number;
}

export interface EarlyRead extends BatchRead {
  readonly from: number;
}

/** @returns undefined if the partition must be read during its turn. That read also reports any error of this one. */
export async function readEarly(
  client: Client,
  planned: SavedTopic,
  info: PartitionInfo | undefined,
  { from, to }: Unsaved,
): Promise<EarlyRead | undefined> {
  if (from >= to || info?.storedBytes === undefined) return undefined;
  const { partition, storedBytes, archived, earliest, tail } = info;
  const share = (to - from) / Math.max(1, tail - earliest);
  if ((storedBytes + (archived?.bytes ?? 0)) * Math.min(1, share) > SMALL_BYTES) return undefined;
  try {
    const read = await readFrom(client.topic(planned.name), partition, from, planned.id, EARLY_BYTES_MAX);
    if (LogError.is(read) || (mayHaveGaps(planned) && read.nextOffset < Math.max(to, read.tail))) return undefined;
    return { ...read, from };
  } catch (error) {
    if (!LogError.is(error)) throw error;
    return undefined;
  }
}

/** The result of a read from an offset, if the early read has covered that offset. */
export function partOf(early: EarlyRead | undefined, offset: number): BatchRead | undefined {
  if (early === undefined || offset < early.from || offset >= early.nextOffset) return undefined;
  return { ...early, batches: early.batches.filter(({ bytes }) => nextOffsetOf(bytes) > offset) };
}
