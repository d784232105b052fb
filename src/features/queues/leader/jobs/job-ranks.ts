/** Selects the jobs of a state by their rank in a partition, from either end, without visiting those in between. */
import { unreadable } from '../../../../broker/reads/stored-records.ts';
import type { Partition } from '../../../../partition/index.ts';
import { type JobState, PARTITIONS_PER_TOPIC_MAX } from '../../../../protocol/index.ts';
import type { UnsettledQuery } from '../../calls.ts';
import type { Place } from '../../pages/merge.ts';
import { counterOf, offsetsIn, type QueueMoment } from './job-state.ts';

/** The key of a job's place, which orders the jobs that were appended in the same millisecond. */
export function placeKeyOf(partition: number, offset: number): number {
  return offset * PARTITIONS_PER_TOPIC_MAX + partition;
}

/** The first offset whose place is not below this one. Trimmed records have the time 0. */
export async function offsetOfPlace(reads: Partition['reads'], partition: number, place: Place): Promise<number> {
  const [timeMs, key] = place;
  const firstAt = async (ms: number): Promise<number> => {
    const found = ms === 0 ? ({ kind: 'offset', offset: 0 } as const) : await reads.offsetOfTime(ms);
    if (found.kind !== 'offset') throw unreadable(reads.earliest, found.kind);
    return found.offset;
  };
  const first = await firstAt(timeMs);
  const byKey = Math.ceil((key - partition) / PARTITIONS_PER_TOPIC_MAX);
  return byKey <= first ? first : Math.min(byKey, await firstAt(timeMs + 1));
}

export interface RankedJobs {
  readonly total: number;
  /** How many jobs lie below the bound. */
  readonly below: number;
  /** In the order of the list. */
  readonly offsets: readonly number[];
}

export function rankedJobs(
  moment: QueueMoment,
  state: JobState,
  bound: number,
  { isNewest = false, skip = 0, max = 0 }: Pick<UnsettledQuery, 'isNewest' | 'skip' | 'max'>,
): RankedJobs {
  const countBelow = counterOf(moment, state);
  const [total, below] = [countBelow(moment.tail), countBelow(bound)];
  const from = isNewest ? Math.max(0, below - skip - max) : below + skip;
  const to = isNewest ? below - skip : Math.min(total, from + max);
  if (to <= from) return { total, below, offsets: [] };
  // The job of that rank is at the last offset with at most that many jobs below it.
  let [low, high] = [0, moment.tail];
  while (high - low > 1) {
    const middle = low + Math.floor((high - low) / 2);
    if (countBelow(middle) <= from) low = middle;
    else high = middle;
  }
  const offsets = offsetsIn(moment, state, low, to - from);
  return { total, below, offsets: isNewest ? offsets.toReversed() : offsets };
}
