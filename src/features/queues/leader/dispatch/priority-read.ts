/**
 * Reads jobs in the order of their priorities. Workers start the jobs of a response from first to last, and the last
 * ones are left out if the response is full.
 */
import type { OffsetRange } from '../../machine/index.ts';
import type { RangeRead, RangeReader } from './range-reader.ts';

export interface PrioritizedRange extends OffsetRange {
  readonly priority?: number;
}

export function byPriority<Range extends PrioritizedRange>(ranges: readonly Range[]): readonly Range[] {
  return ranges.toSorted((a, b) => (b.priority ?? 0) - (a.priority ?? 0) || a.first - b.first);
}

/** Like RangeReader.read(), for ranges in any order. It takes one pass over the log for each ascending run. */
export function readInOrder(reader: RangeReader, ranges: readonly OffsetRange[], bytesMax: number): Promise<RangeRead> {
  const runs: OffsetRange[][] = [];
  for (const [at, range] of ranges.entries()) {
    if (at === 0 || range.first < ranges[at - 1]!.first) runs.push([range]);
    else runs.at(-1)!.push(range);
  }
  return runs.length > 1 ? readRuns(reader, runs, bytesMax) : reader.read(ranges, bytesMax);
}

async function readRuns(reader: RangeReader, runs: readonly OffsetRange[][], bytesMax: number): Promise<RangeRead> {
  const reads: RangeRead[] = [];
  let bytes = 0;
  let isFull = false;
  for (const run of runs) {
    const read = await reader.read(run, bytesMax - bytes);
    const size = read.batches.reduce((sum, batch) => sum + batch.length, 0);
    // Only the first batch of a response may exceed the limit.
    const fits = bytes === 0 || bytes + size <= bytesMax;
    if (fits) reads.push(read);
    bytes += size;
    isFull = read.isFull || !fits || (bytes >= bytesMax && run !== runs.at(-1));
    if (isFull) break;
  }
  return {
    batches: reads.flatMap(({ batches }) => batches),
    ranges: reads.flatMap(({ ranges }) => ranges),
    isFull,
    erased: reads.flatMap(({ erased }) => erased),
    unavailable: reads.flatMap(({ unavailable }) => unavailable),
    gaps: reads.flatMap(({ gaps }) => gaps),
  };
}
