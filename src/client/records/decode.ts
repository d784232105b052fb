/** Decodes checked batches to records of the application. */
import {
  type Assignable,
  type DecodedRecord,
  jobMarkIn,
  LogError,
  MARKER_HEADER,
  markerOf,
  plainConstructor,
  RecordDecoder,
  shown,
} from '../../protocol/index.ts';
import type { ReceivedBatch } from '../connection/received-data.ts';
import type { Cursor } from '../connection/start-at.ts';
import { type Decoder, encodesJson } from './codec.ts';
import { type LogRecord, withAssumedMark } from './record.ts';
import { isPromise, SchemaError } from './schema.ts';

/** Consecutive records of one partition. */
export interface RecordBatch<V, K = Uint8Array> {
  readonly topic: string;
  readonly partition: number;
  /** Offset of the first record. */
  readonly offset: number;
  /** One past the offset of the last record. */
  readonly nextOffset: number;
  /** The position after this batch in its partition, to store with its results and pass to seek(). */
  readonly cursor: Cursor;
  readonly records: readonly LogRecord<V, K>[];
  /** Read token of the last record, for reads at level atLeast; undefined without records. */
  readonly token: string | undefined;
}

/** Which markers of streams a reader of the whole topic gets: the deletions, all or none. */
export type Markers = 'delete' | boolean;

/** @throws LogError INVALID */
export function checkedMarkers(markers: Markers): Markers {
  if (markers === 'delete' || typeof markers === 'boolean') return markers;
  throw new LogError('INVALID', `markers is 'delete', true or false, not ${shown(markers)}.`);
}

/** A deletion without the header that makes it a marker, so that no copy of it can delete another topic's stream. */
interface Deletion extends DecodedRecord {
  readonly marker: 'delete';
}

interface ReadScope {
  /** Records at or after it are omitted. */
  readonly endOffset: number | undefined;
  /** Only this stream is read, also its markers. */
  readonly stream?: string | undefined;
  readonly markers?: Markers;
}

/**
 * The records from the batch's fromOffset to the end. Markers of streams are left out, unless the scope has them.
 * @throws LogError INVALID
 */
export function decodeNew(batch: ReceivedBatch, scope: ReadScope): DecodedRecord[] {
  return new NewRecords(batch, scope).next();
}

/** Decodes the same records in chunks: thousands of small records at once would survive a garbage collection. */
export class NewRecords {
  readonly #decoder: RecordDecoder;
  readonly #scope: ReadScope;
  readonly #nextOffset: number;

  /** @throws LogError INVALID */
  constructor(batch: ReceivedBatch, scope: ReadScope) {
    this.#decoder = new RecordDecoder(batch.bytes, batch.fromOffset);
    this.#scope = scope;
    this.#nextOffset = batch.nextOffset;
  }

  /**
   * The next chunk of at most `max` records; empty if there are no more.
   * @throws LogError INVALID
   */
  next(max: number = Number.POSITIVE_INFINITY): DecodedRecord[] {
    const { endOffset = this.#nextOffset, stream, markers = stream !== undefined } = this.#scope;
    const isFiltered = (record: DecodedRecord): boolean => markers !== true && markerOf(record) !== undefined;
    const filtered = (record: DecodedRecord): readonly (DecodedRecord | Deletion)[] => {
      if (record.offset >= endOffset) return [];
      if (!isFiltered(record)) return [record];
      return markers === 'delete' && isDeletion(markerOf(record), record.key) ? [deletionOf(record)] : [];
    };
    for (;;) {
      const all = this.#decoder.next(max);
      const isToEnd = all.length === 0 || all.at(-1)!.offset < endOffset;
      if (isToEnd && !all.some(isFiltered)) return all;
      const records = all.flatMap(filtered);
      if (records.length > 0 || !isToEnd) return records;
    }
  }
}

/** A marker without a key names no stream, and so deletes nothing. */
export function isDeletion(marker: string | undefined, key: unknown): boolean {
  return marker === 'delete' && key !== undefined;
}

function deletionOf(record: DecodedRecord): Deletion {
  return { ...record, headers: record.headers.filter(({ key }) => key !== MARKER_HEADER), marker: 'delete' };
}

export interface UndecodableRecord {
  readonly record: DecodedRecord;
  readonly error: LogError;
}

/** Awaits all values. If several fail, it throws the error of the first one in the list. */
export async function inOrder<T>(values: readonly (T | Promise<T>)[]): Promise<readonly T[]> {
  const results = await Promise.allSettled(values);
  return results.map((result) => {
    if (result.status === 'rejected') throw result.reason;
    return result.value as T;
  });
}

const PlainRecord = plainConstructor(function (
  this: Assignable<LogRecord<unknown, unknown>>,
  topic: string,
  partition: number,
  record: DecodedRecord,
  appendTime: number | undefined,
  key: unknown,
  value: unknown,
) {
  this.topic = topic;
  this.partition = partition;
  this.offset = record.offset;
  this.timestamp = record.timestampMs;
  this.appendTime = appendTime;
  this.key = key;
  this.value = value;
  this.headers = record.headers;
});

/**
 * Returns a promise if the codec needs time to convert the value.
 * @param isJob For a job, an empty value is not a tombstone, and is converted like any other.
 * @throws LogError INVALID that names the record, with the codec's error as cause; or rejects with it.
 */
export function decodeRecord<V, K>(
  record: DecodedRecord | Deletion,
  { appendTime, isEmptyNull }: ReceivedBatch,
  topic: string,
  partition: number,
  codec: Decoder<V, K>,
  isJob = false,
): LogRecord<V, K> | Promise<LogRecord<V, K>> {
  const { offset, timestampMs: timestamp, headers } = record;
  let key: unknown;
  try {
    key = keyOf(record, codec);
  } catch (cause) {
    throw notRead({ topic, partition, offset }, codec, cause, ' Its key could not be decoded.');
  }
  try {
    const marker = 'marker' in record ? record.marker : markerOf(record);
    const value =
      marker === undefined
        ? codec.decodeValue(record.value, { topic, partition, offset, timestamp, headers })
        : undefined;
    let whole = new PlainRecord(topic, partition, record, appendTime, key, value) as LogRecord<V, K>;
    if (isJob && record.isNull === true) whole = { ...whole, isNull: true };
    if (marker !== undefined) return { ...whole, marker };
    if (record.value.length === 0 && !isJob) {
      // Without a mark, a compacted topic would refuse a copy, and json() would refuse undefined.
      const isNull = record.isNull ?? isEmptyNull;
      if (isNull !== undefined) return { ...whole, isNull };
      return value === undefined && encodesJson(codec) ? withAssumedMark(whole) : whole;
    }
    if (codec.convertValue === undefined) return whole;
    const converted = codec.convertValue(value as V);
    if (!isPromise(converted)) return { ...whole, value: converted as LogRecord<V, K>['value'] };
    return converted.then(
      (later) => ({ ...whole, value: later as LogRecord<V, K>['value'] }),
      (cause) => {
        throw notRead({ topic, partition, offset }, codec, cause);
      },
    );
  } catch (cause) {
    throw notRead({ topic, partition, offset }, codec, cause);
  }
}

function keyOf({ key, headers }: DecodedRecord, codec: Decoder<unknown, unknown>): unknown {
  if (key === undefined) return undefined;
  try {
    return codec.decodeKey?.(key) ?? key;
  } catch (error) {
    // The name of a job is stored as UTF-8, which need not be a key in the codec's format.
    if (jobMarkIn(headers)?.isNamed === true) return new TextDecoder('utf-8', { ignoreBOM: true }).decode(key);
    throw error;
  }
}

function notRead(
  position: { readonly topic: string; readonly partition: number; readonly offset: number },
  { contentType }: Pick<Decoder<unknown>, 'contentType'>,
  cause: unknown,
  hint = '',
): LogError {
  // A schema's messages are meant for people; errors of other codecs may quote the value.
  const why = cause instanceof SchemaError ? `: ${cause.message}` : '.';
  const what = `The codec (${contentType}) could not read ${position.topic}/${position.partition} at ${position.offset}${why}`;
  return new LogError('INVALID', what + hint, { details: position, cause });
}
