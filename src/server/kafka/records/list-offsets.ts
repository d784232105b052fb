/**
 * ListOffsets. Kafka searches by the timestamps of records, but the log has an index only of their append times. So a
 * search reads the records, and uses that index to choose its start in a large partition.
 */
import { decodeRecords, READ_BYTES_MAX, readBatchHeader, type StartAt } from '../../../protocol/index.ts';
import { type Call, checked, type Handlers, throttle } from '../call.ts';
import { bytesIn } from '../wire/buffers.ts';
import { attempt, RECORD_ERRORS, Refusal } from '../wire/errors.ts';
import { READ_RATES } from './fetch.ts';

/** The timestamps that have a special meaning. */
export const TIMES = { latest: -1, earliest: -2, maxTimestamp: -3, earliestLocal: -4 } as const;

/** A partition with at most this many records is searched from its start. */
const SEARCHED_RECORDS = 100_000;
/** In a larger one, the search begins with the records that were appended this long before the wanted time. */
const CLOCK_SKEW_MS = 5_000;
/** A search that has read this much returns the offset that it has reached, so that a consumer skips nothing. */
const SEARCHED_BYTES_MAX = 64 * 1024 * 1024;

interface Match {
  readonly offset: number;
  readonly timestamp?: number;
}

export const OFFSET_HANDLERS: Handlers<'ListOffsets'> = checked({
  async ListOffsets(request, call) {
    const topics = [];
    // The reads of one connection must not overlap.
    for (const { name, partitions: wanted } of request.topics) {
      const partitions = [];
      for (const { partitionIndex, timestamp } of wanted) {
        await (throttle(call, ['requestsPerSecond']) ?? call.pace());
        const match = await attempt(RECORD_ERRORS, () => offsetAt(name, partitionIndex, timestamp, call));
        partitions.push({ partitionIndex, ...match });
      }
      topics.push({ name, partitions });
    }
    return { topics };
  },
});

async function offsetAt(name: string, partition: number, timeMs: number, call: Call): Promise<Match | undefined> {
  const { api, memory, signal } = call;
  const topic = { id: (await api.ledPartition({ name }, partition, 'read')).topicId };
  // The tail is linearizable, because a consumer that resets to a stale one would get old records.
  const { earliest, tail } = await api.tail(topic, partition);
  if (timeMs === TIMES.latest) return { offset: tail };
  if (timeMs === TIMES.earliest || timeMs === TIMES.earliestLocal) return { offset: earliest };
  if (timeMs < TIMES.earliestLocal) return undefined;
  const wantsMax = timeMs === TIMES.maxTimestamp;
  let start = startOfSearch(timeMs, tail - earliest);
  let best: Required<Match> | undefined;
  for (let bytes = 0; !signal.aborted; await throttle(call, READ_RATES)) {
    const page = await api.read({ topic, partition, start, bytesMax: READ_BYTES_MAX, waitMs: 0, memory, level: 'any' });
    memory.release();
    for (const batch of page.batches) {
      if (readBatchHeader(batch).maxTimestampMs < (best?.timestamp ?? timeMs)) continue;
      for (const { offset, timestampMs: timestamp } of decodeRecords(batch, page.fromOffset)) {
        if (!wantsMax && timestamp >= timeMs) return { offset, timestamp };
        if (wantsMax && timestamp > (best?.timestamp ?? -1)) best = { offset, timestamp };
      }
    }
    bytes += bytesIn(page.batches);
    if (page.nextOffset >= tail) return best;
    if (!wantsMax && bytes >= SEARCHED_BYTES_MAX) return { offset: page.nextOffset, timestamp: timeMs };
    start = { kind: 'offset', offset: page.nextOffset };
  }
  throw new Refusal('NOT_LEADER_OR_FOLLOWER');
}

function startOfSearch(timeMs: number, records: number): StartAt {
  if (records <= SEARCHED_RECORDS) return { kind: 'earliest' };
  if (timeMs === TIMES.maxTimestamp) return { kind: 'last', count: SEARCHED_RECORDS };
  return { kind: 'timestamp', timestampMs: Math.max(0, timeMs - CLOCK_SKEW_MS) };
}
