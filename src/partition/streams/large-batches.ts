/**
 * Producers put the records of thousands of streams into one large batch. To check and search all of it for each of
 * them would take milliseconds. So a batch that was read once is remembered in parts, with a checksum for each, and
 * further reads fetch only the parts with their records.
 */
import {
  crc32c,
  isStorageError,
  type Log,
  type Offset,
  type PayloadLocation,
  StorageError,
} from '../../../storage/index.ts';
import {
  BATCH_OVERHEAD_BYTES,
  correctBatchHeader,
  hasPlainRecords,
  partsOf,
  readBatchHeader,
} from '../../protocol/index.ts';
import type { ReadBatch } from '../state/read-cache.ts';

/** Smaller batches are read as a whole. */
const BATCH_BYTES_MIN = 64 * 1024;
const PART_BYTES = 16 * 1024;
/** The limit on remembered batches. Each takes at most about 2 KB. */
const BATCHES_MAX = 2_048;
/** Words for each part: its first offset, where it begins and ends, its records, and its checksum. */
const WORDS = 5;

interface LargeBatch {
  readonly first: Offset;
  readonly nextOffset: Offset;
  readonly appendTimeMs: number;
  readonly location: PayloadLocation;
  readonly head: Uint8Array;
  readonly parts: Uint32Array;
}

export class LargeBatches {
  readonly #log: Pick<Log, 'locatePayload' | 'readUnchecked'>;
  /** The remembered batches, sorted by offset. */
  #batches: LargeBatch[] = [];

  constructor(log: Pick<Log, 'locatePayload' | 'readUnchecked'>) {
    this.#log = log;
  }

  /** Remembers a batch that was read and checked. */
  async learn(batch: Uint8Array, appendTimeMs: number): Promise<void> {
    if (batch.length < BATCH_BYTES_MIN || !hasPlainRecords(batch)) return;
    const { baseOffset: first, lastOffsetDelta } = readBatchHeader(batch);
    const location = await this.#log.locatePayload(first);
    if (location === undefined || this.#find(first) !== undefined) return;
    const parts = partsOf(batch, PART_BYTES).flatMap(({ offset, start, end, recordCount }) => {
      return [offset - first, start, end, recordCount, crc32c(batch.subarray(start, end))];
    });
    const head = batch.slice(0, BATCH_OVERHEAD_BYTES);
    const known = { first, nextOffset: first + lastOffsetDelta + 1, appendTimeMs, location, head };
    if (this.#batches.length >= BATCHES_MAX) this.#batches = [];
    this.#batches.splice(this.#below(first), 0, { ...known, parts: Uint32Array.from(parts) });
  }

  /**
   * Reads those parts of the batch with the first offset that contain any of the offsets. Returns undefined if the
   * batch is not known, or has changed.
   */
  async read(offsets: readonly Offset[]): Promise<ReadBatch | undefined> {
    const known = this.#find(offsets[0]!);
    if (known === undefined) return undefined;
    const { first, nextOffset, appendTimeMs, location, head, parts } = known;
    const found: Uint8Array[] = [];
    let [recordCount, next] = [0, 0];
    for (let at = 0; at < parts.length && next < offsets.length; at += WORDS) {
      const end = first + (parts[at + WORDS] ?? nextOffset - first);
      if (offsets[next]! >= end) continue;
      while (next < offsets.length && offsets[next]! < end) next += 1;
      const part = new Uint8Array(parts[at + 2]! - parts[at + 1]!);
      if (!(await this.#fill(location, parts[at + 1]!, part)) || crc32c(part) !== parts[at + 4]) {
        // Erasing rewrites files, and damage is found and repaired where whole batches are read.
        this.#batches = this.#batches.filter((other) => other !== known);
        return undefined;
      }
      found.push(part);
      recordCount += parts[at + 3]!;
    }
    return { batch: batchOfParts(head, found, recordCount), appendTimeMs, nextOffset };
  }

  async #fill(location: PayloadLocation, start: number, into: Uint8Array): Promise<boolean> {
    try {
      await this.#log.readUnchecked(location, start, into);
      return true;
    } catch (error) {
      if (!(error instanceof StorageError) || isStorageError(error, 'CLOSED')) throw error;
      return false;
    }
  }

  #find(offset: Offset): LargeBatch | undefined {
    const batch = this.#batches[this.#below(offset + 1) - 1];
    return batch !== undefined && offset < batch.nextOffset ? batch : undefined;
  }

  /** Returns how many of the batches begin below an offset. */
  #below(offset: Offset): number {
    let [low, high] = [0, this.#batches.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#batches[middle]!.first < offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/**
 * Builds a batch from some parts of another one, whose other records look as if compaction had removed them.
 * @param head The first BATCH_OVERHEAD_BYTES of the other batch.
 */
function batchOfParts(head: Uint8Array, parts: readonly Uint8Array[], recordCount: number): Uint8Array {
  const bytes = parts.reduce((sum, part) => sum + part.length, 0);
  const batch = new Uint8Array(BATCH_OVERHEAD_BYTES + bytes);
  batch.set(head);
  let at = BATCH_OVERHEAD_BYTES;
  for (const part of parts) {
    batch.set(part, at);
    at += part.length;
  }
  // The whole batch's latest timestamp is an upper bound for the parts.
  const { maxTimestampMs } = readBatchHeader(head);
  correctBatchHeader(batch, { recordCount, maxTimestampMs }, crc32c);
  return batch;
}
