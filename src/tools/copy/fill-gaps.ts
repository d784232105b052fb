/**
 * Fills the gaps that compaction, or the erasing of deleted streams, left in the offsets of a backup. An append gives
 * each record the next offset, so a restore must append a record for every missing one, which changes nothing for
 * readers and is removed later.
 */
import { randomUUID } from 'node:crypto';
import { crc32c } from '../../../storage/index.ts';
import {
  BATCH_OVERHEAD_BYTES,
  BATCH_RECORDS_MAX,
  type DecodedRecord,
  decodeRecords,
  MARKER_HEADER,
  type NewRecord,
  patchBatch,
  RecordBatchBuilder,
  readBatchHeader,
  recordBytes,
} from '../../protocol/index.ts';

/** Size of a new batch, unless a single record is larger. */
const BATCH_BYTES = 64 * 1024;
const NO_BYTES = new Uint8Array(0);
const [ERASED, DELETE] = [Buffer.from('erased'), Buffer.from('delete')];

/** Creates the filler record for an offset that has no record. */
export type Filler = (next: Pick<DecodedRecord, 'key' | 'timestampMs'>, isLast: boolean) => NewRecord;

/**
 * Fills a gap in a compacted topic with tombstones for the key of the next record. That key has no older record, and
 * the next compaction removes the tombstones.
 */
export const tombstones: Filler = ({ key, timestampMs }) => ({ key, value: NO_BYTES, isNull: true, timestampMs });

/**
 * Fills a gap in a topic with streams. The filler records form a stream of their own, which is deleted at the end of
 * the gap, so they are erased again.
 */
export function erasedAs(name: string): Filler {
  const key = Buffer.from(name);
  return ({ timestampMs }, isLast) => {
    const headers = [{ key: MARKER_HEADER, value: isLast ? DELETE : ERASED }];
    return { key, value: NO_BYTES, headers, timestampMs };
  };
}

/** This filler uses a different stream name for each restore. */
export const erasedRecords: Filler = erasedAs(`erased-${randomUUID()}`);

/** Fills a gap with tombstones for a key that has no other records. Use it for a copy that may end within a gap. */
export function emptyAs(name: string): Filler {
  const key = Buffer.from(name);
  return ({ timestampMs }) => ({ key, value: NO_BYTES, timestampMs });
}

/**
 * The records of `batches` from offset `from` on, with one record at each offset. Batches without gaps stay unchanged.
 * @param batches The batches, in offset order.
 */
export async function* fillGaps(
  batches: AsyncIterable<Uint8Array>,
  from: number,
  missing: Filler,
): AsyncGenerator<Uint8Array> {
  const filler = new GapFiller(from);
  for await (const batch of batches) {
    const { baseOffset, recordCount, lastOffsetDelta } = readBatchHeader(batch);
    if (baseOffset === filler.nextOffset && recordCount === lastOffsetDelta + 1) {
      const before = filler.take();
      if (before !== undefined) yield before;
      yield batch;
      filler.nextOffset += recordCount;
      continue;
    }
    for (const record of decodeRecords(batch, from)) {
      while (filler.nextOffset <= record.offset) {
        const left = record.offset - filler.nextOffset;
        const full = filler.add(left > 0 ? missing(record, left === 1) : record);
        if (full !== undefined) yield full;
      }
    }
  }
  const last = filler.take();
  if (last !== undefined) yield last;
}

/** Yields a filler record for each offset of a gap that no record follows yet. */
export function* fillGap(from: number, to: number, missing: Filler, timestampMs: number): Generator<Uint8Array> {
  const filler = new GapFiller(from);
  while (filler.nextOffset < to) {
    const full = filler.add(missing({ key: undefined, timestampMs }, filler.nextOffset === to - 1));
    if (full !== undefined) yield full;
  }
  yield filler.take()!;
}

/** Builds new batches, one at a time. */
class GapFiller {
  nextOffset: number;
  #builder: RecordBatchBuilder | undefined;

  constructor(nextOffset: number) {
    this.nextOffset = nextOffset;
  }

  /** Adds a record at the next offset. Returns the previous batch if it is full. */
  add(record: NewRecord): Uint8Array | undefined {
    let full: Uint8Array | undefined;
    if (this.#builder?.tryAdd(record, 0) !== true) {
      full = this.take();
      const bytesMax = Math.max(BATCH_BYTES, BATCH_OVERHEAD_BYTES + recordBytes(record));
      this.#builder = new RecordBatchBuilder({ bytesMax, recordsMax: BATCH_RECORDS_MAX, isStored: true });
      this.#builder.tryAdd(record, 0);
    }
    this.nextOffset += 1;
    return full;
  }

  /** Returns the current batch, if there is one, and starts a new one. */
  take(): Uint8Array | undefined {
    const builder = this.#builder;
    if (builder === undefined) return undefined;
    this.#builder = undefined;
    const batch = builder.build(crc32c);
    patchBatch(batch, this.nextOffset - builder.recordCount, 0);
    return batch;
  }
}
