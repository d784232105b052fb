/**
 * Turns the applied entries of one log into pages of batches. A reader gets a compressed batch only if it has named the
 * codec. All other readers share one expansion, and the limit of their page counts the expanded bytes.
 */
import { isStorageError, type LogEntry, type Offset } from '../../storage/index.ts';
import { codecIn } from '../protocol/compressed-batch.ts';
import { hasLostRecords, isCompressed, plainOf } from './compressed-entries.ts';
import type { TailCache } from './state/tail-cache.ts';

/** Codec 0 needs no bit in `codecs`. That bit makes the limit of a page count all batches with their plain size. */
export const PLAIN_LIMIT = 1;

export interface Page {
  readonly kind: 'batches';
  /**
   * Whole batches; the first one may begin below the requested offset. They must not be changed. Empty when compaction
   * left no record between the requested offset and the high watermark.
   */
  readonly batches: readonly Uint8Array[];
  /** When the leader appended each of them, in ms since the epoch. */
  readonly appendTimes: readonly number[];
  /** Where the next read begins: after the last batch, and after a hole that compaction left there. */
  readonly nextOffset: Offset;
  /** Compaction may have removed records between the requested offset and nextOffset. */
  readonly isCompacted: boolean;
  /** By how much the batches are smaller than their plain forms. Absent: 0. */
  readonly savedBytes?: number | undefined;
}

export class Pages {
  readonly #cache: Pick<TailCache, 'rewrites' | 'budget'>;
  /** The codec and the compression ratio of the last batch that was read. The codec 0 has the ratio 1. */
  #codec = 0;
  #ratio = 1;

  constructor(cache: Pick<TailCache, 'rewrites' | 'budget'>) {
    this.#cache = cache;
  }

  /** Estimates how many stored bytes fill a page, so that a read from disk asks for no more than it can return. */
  storedBytesFor(bytesMax: number, codecs: number): number {
    return countsAsStored(codecs, this.#codec) ? bytesMax : Math.ceil(bytesMax / this.#ratio);
  }

  /**
   * Returns undefined if no entry is a batch.
   * @param codecs Bit n is set if the reader accepts batches with codec n.
   * @throws StorageError CORRUPT if the first batch cannot be expanded. A later such batch ends the page.
   */
  of(entries: readonly LogEntry[], bytesMax: number, codecs: number): Page | undefined {
    const batches: Uint8Array[] = [];
    const appendTimes: number[] = [];
    let nextOffset: Offset | undefined;
    let isCompacted = false;
    let bytes = 0;
    let savedBytes: number | undefined;
    for (const entry of entries) {
      const { header, payload } = entry;
      if (header.kind !== 'batch') continue;
      this.#codec = isCompressed(entry) ? codecIn(payload) : 0;
      this.#ratio = this.#codec === 0 ? 1 : header.payloadBytes / payload.length;
      const isAccepted = accepts(codecs, this.#codec);
      bytes += countsAsStored(codecs, this.#codec) ? payload.length : header.payloadBytes;
      if (payload.length > 0) {
        if (bytes > bytesMax && batches.length > 0) break;
        try {
          batches.push(isAccepted ? payload : this.#expanded(entry));
        } catch (error) {
          if (batches.length > 0 && isStorageError(error, 'CORRUPT')) break;
          throw error;
        }
        appendTimes.push(header.appendTimeMs);
      }
      if (isAccepted && this.#codec !== 0) savedBytes = (savedBytes ?? 0) + header.payloadBytes - payload.length;
      isCompacted ||= hasLostRecords(entry);
      nextOffset = header.baseOffset + header.recordCount;
    }
    if (nextOffset === undefined) return undefined;
    return { kind: 'batches', batches, appendTimes, nextOffset, isCompacted, savedBytes };
  }

  /** An entry that has lost records is not compressed, so the cache never brings erased records back. */
  #expanded(entry: LogEntry): Uint8Array {
    const { expansions } = this.#cache.budget;
    const { baseOffset, recordCount, appendTimeMs } = entry.header;
    const known = expansions.get(this.#cache, baseOffset);
    if (known !== undefined) return known.batch;
    const batch = plainOf(entry);
    const read = { batch, baseOffset, nextOffset: baseOffset + recordCount, appendTimeMs };
    expansions.add(this.#cache, read, batch.buffer.byteLength);
    return batch;
  }
}

function countsAsStored(codecs: number, codec: number): boolean {
  return codec === 0 || (accepts(codecs, codec) && (codecs & PLAIN_LIMIT) === 0);
}

function accepts(codecs: number, codec: number): boolean {
  return codec === 0 || (codecs & (1 << codec)) !== 0;
}
