/**
 * Reads with a limit on the number of records. A full page for a single record would waste disk reads, traffic between
 * nodes and the user's quota.
 */
import { crc32c } from '../../partition/index.ts';
import { type KeyedRecord, LogError, readBatchHeader, seenIn, visitKeys } from '../../protocol/index.ts';
import { thinBatch } from '../../protocol/thin-batch.ts';
import type { ReadRequest, ReadResult } from '../api.ts';

/** The size of the first read, which is usually enough for a few records. */
const FIRST_BYTES = 64 * 1024;

export async function readFew(
  read: (request: ReadRequest) => Promise<ReadResult>,
  request: ReadRequest,
  recordsMax: number,
): Promise<ReadResult> {
  const first = await read({ ...request, bytesMax: Math.min(request.bytesMax, FIRST_BYTES) });
  const { page, left } = firstRecords(first, recordsMax);
  const bytesLeft = request.bytesMax - first.batches.reduce((sum, { byteLength }) => sum + byteLength, 0);
  const mayHaveMore = first.batches.length > 0 && first.nextOffset < first.tail;
  if (left === 0 || bytesLeft <= 0 || !mayHaveMore) return page;
  try {
    const start = { kind: 'offset', offset: first.nextOffset } as const;
    const { token: _, ...rest } = request;
    const more = await read({ ...rest, start, seen: seenIn(first), level: 'any', bytesMax: bytesLeft, waitMs: 0 });
    // Another replica may lag behind the first one.
    if (more.node !== page.node) return page;
    const { batches, appendTimes, compacted, ...second } = firstRecords(more, left).page;
    return {
      // The tail and the stamp come from the second read.
      ...second,
      fromOffset: page.fromOffset,
      level: page.level,
      batches: [...page.batches, ...batches],
      appendTimes: page.appendTimes && appendTimes && [...page.appendTimes, ...appendTimes],
      compacted: page.compacted || compacted,
    };
  } catch (error) {
    // The caller's next read reports the error.
    if (LogError.is(error)) return page;
    throw error;
  }
}

/** Cuts a result to `max` records. `left` is how many more records would fit. */
function firstRecords(result: ReadResult, max: number): { readonly page: ReadResult; readonly left: number } {
  const { fromOffset, appendTimes } = result;
  const batches: Uint8Array[] = [];
  const times: number[] = [];
  let [left, next] = [max, undefined as number | undefined];
  for (const [at, batch] of result.batches.entries()) {
    const { baseOffset, recordCount } = readBatchHeader(batch);
    if (baseOffset >= fromOffset && recordCount <= left) {
      // The whole batch is wanted, so its records are not decoded.
      batches.push(batch);
      times.push(appendTimes?.[at] ?? 0);
      left -= recordCount;
      continue;
    }
    const offsets = offsetsFrom(fromOffset, batch);
    next = offsets?.[left];
    const end = next ?? Number.POSITIVE_INFINITY;
    const isWanted = ({ offset }: KeyedRecord): boolean => offset >= fromOffset && offset < end;
    const part = offsets === undefined ? batch : thinBatch(batch, isWanted, crc32c);
    if (part.length > 0) {
      batches.push(part);
      times.push(appendTimes?.[at] ?? 0);
    }
    if (next !== undefined) break;
    left -= offsets?.length ?? 0;
  }
  const page = { ...result, batches, appendTimes: appendTimes && times, nextOffset: next ?? result.nextOffset };
  return { page, left: next === undefined ? left : 0 };
}

/** Returns the offsets of the records of a batch, or undefined if the batch cannot be decoded. */
function offsetsFrom(first: number, batch: Uint8Array): readonly number[] | undefined {
  const offsets: number[] = [];
  try {
    visitKeys(batch, ({ offset }) => {
      if (offset >= first) offsets.push(offset);
    });
    return offsets;
  } catch (error) {
    if (LogError.is(error)) return undefined;
    throw error;
  }
}
