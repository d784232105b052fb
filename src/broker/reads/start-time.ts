/** A start time in the future resolves to the tail, so the records that arrive before that time must be skipped. */
import { readBatchHeader } from '../../protocol/index.ts';
import type { ReadResult } from '../api.ts';

/** The part of a result that was appended at or after a time. Append times never decrease within a partition. */
export function appendedSince(timeMs: number, result: ReadResult): ReadResult {
  const { appendTimes = [], nextOffset } = result;
  const skipped = appendTimes.findLastIndex((appendTime) => appendTime < timeMs) + 1;
  if (skipped === 0) return result;
  const batches = result.batches.slice(skipped);
  const fromOffset = batches[0] === undefined ? nextOffset : readBatchHeader(batches[0]).baseOffset;
  return { ...result, batches, appendTimes: appendTimes.slice(skipped), fromOffset };
}
