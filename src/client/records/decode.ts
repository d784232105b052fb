/** Decodes checked batches to records of the application. */
import {
  type DecodedRecord,
  formatReadToken,
  jobMarkIn,
  LogError,
  markerOf,
  RecordDecoder,
} from '../../protocol/index.ts';
import type { ReceivedBatch } from '../connection/received-data.ts';
import type { Decoder } from './codec.ts';
import type { LogRecord } from './record.ts';
import { isPromise, SchemaError } from './schema.ts';

/** Records that were appended together. */
export interface RecordBatch<V, K = Uint8Array> {
  readonly topic: string;
  readonly partition: number;
  /** Offset of the first record. */
  readonly offset: number;
  /** One past the offset of the last record. */
  readonly nextOffset: number;
  readonly records: readonly LogRecord<V, K>[];
  /** Read token of the last record, for reads at level atLeast; undefined without records. */
  readonly token: string | undefined;
}

interface ReadScope {
  readonly topicId: number;
  readonly partition: number;
  /** Records at or after it are omitted. */
  readonly endOffset: number | undefined;
  /** Only this stream is read, also its markers. */
  readonly stream?: string | undefined;
}

/**
 * The records from the batch's fromOffset to the end. Markers of streams are left out, unless one stream is read.
 * @throws LogError INVALID
 */
export function decodeNew(batch: ReceivedBatch, scope: Pick<ReadScope, 'endOffset' | 'stream'>): DecodedRecord[] {
  return new NewRecords(batch, scope).next();
}

/** Decodes the same records in chunks: thousands of small records at once would survive a garbage collection. */
export class NewRecords {
  readonly #decoder: RecordDecoder;
  readonly #scope: Pick<ReadScope, 'endOffset' | 'stream'>;
  readonly #nextOffset: number;

  /** @throws LogError INVALID */
  constructor(batch: ReceivedBatch, scope: Pick<ReadScope, 'endOffset' | 'stream'>) {
    this.#decoder = new RecordDecoder(batch.bytes, batch.fromOffset);
    this.#scope = scope;
    this.#nextOffset = batch.nextOffset;
  }

  /**
   * The next chunk of at most `max` records; empty if there are no more.
   * @throws LogError INVALID
   */
  next(max: number = Number.POSITIVE_INFINITY): DecodedRecord[] {
    const { endOffset = this.#nextOffset, stream } = this.#scope;
    for (;;) {
      const all = this.#decoder.next(max);
      const hasMarkers = stream === undefined && all.some((record) => markerOf(record) !== undefined);
      const isToEnd = all.length === 0 || all.at(-1)!.offset < endOffset;
      if (!hasMarkers && isToEnd) return all;
      const records = all.filter(
        (record) => record.offset < endOffset && (stream !== undefined || markerOf(record) === undefined),
      );
      if (records.length > 0 || !isToEnd) return records;
    }
  }
}

export interface UndecodableRecord {
  readonly record: DecodedRecord;
  readonly error: LogError;
}

/** @param passOver Handles the records that the codec refuses, in order, which are then omitted. */
export function decodeBatch<V, K>(
  batch: ReceivedBatch,
  scope: ReadScope,
  topic: string,
  codec: Decoder<V, K>,
  passOver?: (bad: UndecodableRecord) => Promise<void>,
): RecordBatch<V, K> | Promise<RecordBatch<V, K>> {
  const { topicId, partition, endOffset = batch.nextOffset } = scope;
  const decoded = decodeNew(batch, scope);
  const last = decoded.at(-1);
  const batchOf = (records: readonly LogRecord<V, K>[]): RecordBatch<V, K> => ({
    topic,
    partition,
    offset: batch.fromOffset,
    nextOffset: Math.min(batch.nextOffset, Math.max(endOffset, batch.fromOffset)),
    records,
    token:
      last === undefined ? undefined : formatReadToken({ topicId, partition, offset: last.offset, term: batch.term }),
  });
  const records = decoded.map((record) => {
    try {
      return decodeRecord(record, batch, topic, partition, codec);
    } catch (error) {
      if (passOver === undefined) throw error;
      return Promise.reject(error);
    }
  });
  if (!records.some(isPromise)) return batchOf(records as readonly LogRecord<V, K>[]);
  return (passOver === undefined ? inOrder(records) : withoutRefused(decoded, records, passOver)).then(batchOf);
}

async function withoutRefused<T>(
  sources: readonly DecodedRecord[],
  values: readonly (T | Promise<T>)[],
  passOver: (bad: UndecodableRecord) => Promise<void>,
): Promise<readonly T[]> {
  const kept: T[] = [];
  for (const [at, result] of (await Promise.allSettled(values)).entries()) {
    if (result.status === 'fulfilled') kept.push(result.value as T);
    else await passOver({ record: sources[at]!, error: result.reason });
  }
  return kept;
}

/** Awaits all values. If several fail, it throws the error of the first one in the list. */
export async function inOrder<T>(values: readonly (T | Promise<T>)[]): Promise<readonly T[]> {
  const results = await Promise.allSettled(values);
  return results.map((result) => {
    if (result.status === 'rejected') throw result.reason;
    return result.value as T;
  });
}

/**
 * Returns a promise if the codec needs time to convert the value.
 * @param isJob For a job, an empty value is not a tombstone, and is converted like any other.
 * @throws LogError INVALID that names the record, with the codec's error as cause; or rejects with it.
 */
export function decodeRecord<V, K>(
  record: DecodedRecord,
  { appendTime }: ReceivedBatch,
  topic: string,
  partition: number,
  codec: Decoder<V, K>,
  isJob = false,
): LogRecord<V, K> | Promise<LogRecord<V, K>> {
  const { offset, timestampMs: timestamp, headers } = record;
  try {
    const key = keyOf(record, codec);
    const isMarker = markerOf(record) !== undefined;
    const value = isMarker
      ? undefined
      : codec.decodeValue(record.value, { topic, partition, offset, timestamp, headers });
    const whole = { topic, partition, offset, timestamp, appendTime, key, value, headers } as LogRecord<V, K>;
    if (codec.convertValue === undefined || isMarker || (record.value.length === 0 && !isJob)) return whole;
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
): LogError {
  // A schema's messages are meant for people; errors of other codecs may quote the value.
  const why = cause instanceof SchemaError ? `: ${cause.message}` : '.';
  const what = `The codec (${contentType}) could not read ${position.topic}/${position.partition} at ${position.offset}${why}`;
  return new LogError('INVALID', what, { details: position, cause });
}
