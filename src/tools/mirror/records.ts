/** Reads and compares the records of a partition in two clusters. */
import type { Client } from '../../client/index.ts';
import {
  BATCH_OVERHEAD_BYTES,
  type DecodedRecord,
  decodeRecords,
  hasPlainRecords,
  LogError,
  MARKER_HEADER,
  readBatchHeader,
} from '../../protocol/index.ts';
import { isTrimmed, READ_BYTES } from '../copy/read-batches.ts';
import { hashOf } from './state.ts';

/** A partition in both clusters. */
export interface Pair {
  readonly source: Client;
  readonly target: Client;
  readonly topic: string;
  readonly partition: number;
  /** Whether the copy has `keepsEmpty`. */
  readonly keepsEmpty?: boolean | undefined;
}

type Compared = Pick<DecodedRecord, 'offset' | 'key' | 'value' | 'timestampMs' | 'headers' | 'isNull'>;

/** A copy that began without a history has filler records for its source's gaps. Their keys have this prefix. */
const FILLER_PREFIX = 'erased-';

/** The number of keys that the search for missed tombstones holds at a time: about 20 MB. */
const KEYS_MAX = 200_000;

/** Yields the records from an offset on, and ends when it has caught up with the tail. It skips what was trimmed. */
async function* recordsOf(
  client: Client,
  { topic, partition }: Pair,
  from: number,
  maxBytes = READ_BYTES,
): AsyncGenerator<Compared, undefined> {
  for (let offset = from; ;) {
    try {
      const page = await client
        .topic(topic)
        .readBatches({ partition, from: { offset }, maxBytes, level: 'linearizable' });
      for (const { bytes } of page.batches) yield* decoded(bytes, offset);
      if (page.nextOffset >= page.tail) return undefined;
      offset = page.nextOffset;
    } catch (error) {
      if (!LogError.is(error) || !isTrimmed(error)) throw error;
      offset = error.details.earliest;
    }
  }
}

/** A compressed batch cannot be decoded. It counts as one record without a key, at its last offset. */
function decoded(batch: Uint8Array, from: number): readonly Compared[] {
  if (hasPlainRecords(batch)) return decodeRecords(batch, from);
  const { baseOffset, lastOffsetDelta, maxTimestampMs: timestampMs } = readBatchHeader(batch);
  const value = batch.slice(BATCH_OVERHEAD_BYTES);
  return [{ offset: baseOffset + lastOffsetDelta, key: undefined, value, timestampMs, headers: [] }];
}

function isFiller({ key, value }: Compared): boolean {
  return value.length === 0 && key !== undefined && Buffer.from(key).toString().startsWith(FILLER_PREFIX);
}

function isEqual(a: Compared, b: Compared, { keepsEmpty }: Pair): boolean {
  const isSame = (x: Uint8Array | undefined, y: Uint8Array | undefined): boolean =>
    x === undefined || y === undefined ? x === y : Buffer.compare(x, y) === 0;
  return (
    a.offset === b.offset &&
    a.timestampMs === b.timestampMs &&
    isSame(a.key, b.key) &&
    isSame(a.value, b.value) &&
    (keepsEmpty !== true || (a.isNull === true) === (b.isNull === true)) &&
    a.headers.length === b.headers.length &&
    a.headers.every(({ key, value }, at) => key === b.headers[at]!.key && isSame(value, b.headers[at]!.value))
  );
}

/** True if both clusters have a record at this offset, and the two differ. The offset must be below both tails. */
export async function differsAt(pair: Pair, offset: number): Promise<boolean> {
  const [copy, original] = await Promise.all(
    [pair.target, pair.source].map(async (client) => {
      const { value: record } = await recordsOf(client, pair, offset, 1).next();
      return record?.offset === offset && !isFiller(record) ? record : undefined;
    }),
  );
  return copy !== undefined && original !== undefined && !isEqual(copy, original, pair);
}

/**
 * The first offset in `from` to `to` at which the clusters are not proven to be equal, or `to`. Every record is
 * compared: one delayed record can arrive at the same offset in both clusters, after records that differ.
 * @param to At most the lower of the two tails.
 */
export async function firstDifference(pair: Pair, from: number, to: number): Promise<number> {
  if (from >= to) return to;
  const sides = [pair.target, pair.source].map((client) => recordsOf(client, pair, from));
  const nextOf = async (records: AsyncGenerator<Compared, undefined>): Promise<Compared | undefined> => {
    for (;;) {
      const { value: record } = await records.next();
      if (record === undefined || record.offset >= to) return undefined;
      if (!isFiller(record)) return record;
    }
  };
  for (;;) {
    const [own, original] = await Promise.all(sides.map(nextOf));
    if (own === undefined || original === undefined || !isEqual(own, original, pair)) {
      return Math.min(own?.offset ?? to, original?.offset ?? to);
    }
  }
}

/** The offset of the source's first record in `from` to `to` that has the header of a stream marker, or `to`. */
export async function firstMarker(pair: Pair, from: number, to: number): Promise<number> {
  if (from >= to) return to;
  for await (const { offset, headers } of recordsOf(pair.source, pair, from)) {
    if (offset >= to) break;
    if (headers.some(({ key }) => key === MARKER_HEADER)) return offset;
  }
  return to;
}

/**
 * Whether the copy of a compacted partition has a key that its source has deleted and forgotten. The source keeps the
 * latest record of every other key, so it suffices to look for a live key of the copy that the source does not have.
 */
export async function lacksTombstone(pair: Pair, keysMax: number = KEYS_MAX): Promise<boolean> {
  for (let from: number | undefined = 0; from !== undefined;) {
    const { live, rest }: LiveKeys = await liveKeys(pair, from, keysMax);
    if (live.size > 0) {
      for await (const { key } of recordsOf(pair.source, pair, from)) {
        if (key !== undefined && live.delete(hashOf(key)) && live.size === 0) break;
      }
      // What retention has removed in the source is trimmed in the copy too.
      const { earliest } = await pair.source.topic(pair.topic).tail(pair.partition);
      for (const offset of live.values()) if (offset >= earliest) return true;
    }
    from = rest;
  }
  return false;
}

interface LiveKeys {
  /** The offset of the latest record of each key that is not deleted, by the hash of the key. */
  readonly live: Map<string, number>;
  /** The offset of the first key that did not fit. */
  readonly rest: number | undefined;
}

async function liveKeys(pair: Pair, from: number, keysMax: number): Promise<LiveKeys> {
  const live = new Map<string, number>();
  let rest: number | undefined;
  for await (const { key, value, offset, isNull } of recordsOf(pair.target, pair, from)) {
    if (key === undefined) continue;
    const hash = hashOf(key);
    if (pair.keepsEmpty === true ? isNull === true : value.length === 0) live.delete(hash);
    else if (live.has(hash) || (rest === undefined && live.size < keysMax)) live.set(hash, offset);
    else rest ??= offset;
  }
  return { live, rest };
}
