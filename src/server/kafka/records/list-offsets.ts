/** ListOffsets. */
import { SerialQueue } from '../../../base/serial-queue.ts';
import { type Call, checked, type Handlers, throttle } from '../call.ts';
import { attempt, RECORD_ERRORS } from '../wire/errors.ts';
import { type Match, TimeSearch } from './time-search.ts';

/** The timestamps that have a special meaning. */
export const TIMES = { latest: -1, earliest: -2, maxTimestamp: -3, earliestLocal: -4, latestTiered: -5 } as const;

/** How long one request builds indexes. Most clients wait 30 s for a response, and some retry only a few times. */
const INDEXING_MS = 20_000;
/** How many archived partitions one request searches concurrently. */
const SEARCHES_MAX = 64;

interface Query {
  readonly name: string;
  readonly partition: number;
  readonly timeMs: number;
  readonly deadlineMs: number;
  readonly reads: SerialQueue;
}

/** A search that mostly waits for the store. Those of one request run concurrently. */
type ArchiveSearch = () => Promise<Match | undefined>;

export const OFFSET_HANDLERS: Handlers<'ListOffsets'> = checked({
  async ListOffsets(request, call) {
    const deadlineMs = call.env.clock.monotonicMs() + INDEXING_MS;
    const reads = new SerialQueue();
    const searches: (() => Promise<unknown>)[] = [];
    const topics = [];
    for (const { name, partitions: wanted } of request.topics) {
      const partitions = [];
      for (const { partitionIndex, timestamp } of wanted) {
        await (throttle(call, ['requestsPerSecond']) ?? call.pace());
        const query = { name, partition: partitionIndex, timeMs: timestamp, deadlineMs, reads };
        const defer = (search: ArchiveSearch): void => {
          searches.push(async () => Object.assign(row, await attempt(RECORD_ERRORS, search)));
        };
        const row = { partitionIndex, ...(await attempt(RECORD_ERRORS, () => offsetAt(query, call, defer))) };
        partitions.push(row);
      }
      topics.push({ name, partitions });
    }
    const waiting = searches.values();
    const work = async (): Promise<void> => {
      for (const search of waiting) await search();
    };
    await Promise.all(searches.slice(0, SEARCHES_MAX).map(work));
    return { topics };
  },
});

async function offsetAt(
  query: Query,
  call: Call,
  defer: (search: ArchiveSearch) => void,
): Promise<Partial<Match> | undefined> {
  const { name, partition, timeMs, deadlineMs, reads } = query;
  const { api } = call;
  const { servedBy } = call.port;
  const isSearch = timeMs >= 0 || timeMs === TIMES.maxTimestamp;
  const source = isSearch ? await api.readablePartition({ name }, partition, servedBy) : undefined;
  const { topicId, searchArchive } = source ?? (await api.ledPartition({ name }, partition, 'describe', servedBy));
  // The tail is linearizable, because a consumer that resets to a stale one would get old records.
  const { earliest, tail, term } = await api.offsets({ id: topicId }, partition, servedBy);
  if (timeMs === TIMES.latest) return { offset: tail };
  if (timeMs === TIMES.earliest) return { offset: earliest };
  if (timeMs === TIMES.earliestLocal || timeMs === TIMES.latestTiered) {
    // A search from the tail skips nothing, and reports the ends of the archive.
    const { localStart = earliest, archivedEnd = earliest } = (await searchArchive?.(tail, Number.MAX_VALUE)) ?? {};
    if (timeMs === TIMES.earliestLocal) return { offset: Math.max(earliest, localStart) };
    return archivedEnd > earliest ? { offset: archivedEnd - 1 } : undefined;
  }
  if (source === undefined) return undefined;
  const search = new TimeSearch({ ...source, partition, earliest, tail, term, deadlineMs, reads }, call);
  const find: ArchiveSearch = () => (timeMs === TIMES.maxTimestamp ? search.largest() : search.firstFrom(timeMs));
  return searchArchive === undefined ? await find() : void defer(find);
}
