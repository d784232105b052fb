/** ListOffsets. */
import { type Call, checked, type Handlers, throttle } from '../call.ts';
import { attempt, RECORD_ERRORS } from '../wire/errors.ts';
import { type Match, TimeSearch } from './time-search.ts';

/** The timestamps that have a special meaning. */
export const TIMES = { latest: -1, earliest: -2, maxTimestamp: -3, earliestLocal: -4 } as const;

/** How long one request builds indexes. Most clients wait 30 s for a response, and some retry only a few times. */
const INDEXING_MS = 20_000;

interface Query {
  readonly name: string;
  readonly partition: number;
  readonly timeMs: number;
  readonly deadlineMs: number;
}

export const OFFSET_HANDLERS: Handlers<'ListOffsets'> = checked({
  async ListOffsets(request, call) {
    const deadlineMs = call.env.clock.monotonicMs() + INDEXING_MS;
    const topics = [];
    // The reads of one connection must not overlap.
    for (const { name, partitions: wanted } of request.topics) {
      const partitions = [];
      for (const { partitionIndex, timestamp } of wanted) {
        await (throttle(call, ['requestsPerSecond']) ?? call.pace());
        const query = { name, partition: partitionIndex, timeMs: timestamp, deadlineMs };
        const match = await attempt(RECORD_ERRORS, () => offsetAt(query, call));
        partitions.push({ partitionIndex, ...match });
      }
      topics.push({ name, partitions });
    }
    return { topics };
  },
});

async function offsetAt(query: Query, call: Call): Promise<Partial<Match> | undefined> {
  const { name, partition, timeMs, deadlineMs } = query;
  const isEnd = timeMs === TIMES.latest || timeMs === TIMES.earliest || timeMs === TIMES.earliestLocal;
  const led = await call.api.ledPartition({ name }, partition, isEnd ? 'describe' : 'read');
  if (isEnd) {
    // The offsets are linearizable, because a consumer that resets to a stale tail would get old records.
    const { earliest, tail } = await call.api.offsets({ id: led.topicId }, partition);
    return { offset: timeMs === TIMES.latest ? tail : earliest };
  }
  const { tail, term } = await call.api.tail({ id: led.topicId }, partition);
  if (timeMs < TIMES.earliestLocal) return undefined;
  const search = new TimeSearch({ ...led, partition, tail, term, deadlineMs }, call);
  return await (timeMs === TIMES.maxTimestamp ? search.largest() : search.firstFrom(timeMs));
}
