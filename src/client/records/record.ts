/** Records as applications write and read them, and acks. */
import { expectEmptyIfNull } from '../../protocol/empty-values.ts';
import type { Bytes, DecodedHeader, NewRecord as EncodedRecord, RecordHeader } from '../../protocol/index.ts';
import {
  BATCH_BYTES_MAX,
  encodeRecordBatch,
  FIELD_CHECKS,
  isBytes,
  JOB_OPTION_NAMES,
  LogError,
  MARKER_HEADER,
  shown,
  textProblem,
} from '../../protocol/index.ts';
import { withTrace } from '../callbacks/trace.ts';
import type { SenderHost } from '../producer/partition-sender.ts';
import type { Encoder } from './codec.ts';
import { isPromise } from './schema.ts';

/** A header whose value may also be text. */
export interface NewHeader {
  readonly key: string;
  readonly value: string | Uint8Array;
  /** For an empty value: true stores Kafka's null. */
  readonly isNull?: boolean | undefined;
}

/** A record to append. */
export interface NewRecord<V, K = Uint8Array> {
  readonly value: V;
  /** The key, which selects the partition. */
  readonly key?: K | undefined;
  /** The record's headers. Use an array to repeat a name. Strings are sent as UTF-8. */
  readonly headers?: Readonly<Record<string, string | Uint8Array>> | readonly NewHeader[] | undefined;
  /** The timestamp in ms since the epoch. It does not affect the order. Default: now. */
  readonly timestamp?: number | undefined;
  /**
   * The partition to append to. It is ignored in a record that was read, which has `topic` and `offset`. Default: by
   * key hash, or round robin without a key.
   */
  readonly partition?: number | undefined;
  /**
   * For an empty or undefined value, with any codec: true stores null, which deletes the key, and false stores the
   * empty value. A compacted topic refuses an empty value without it.
   */
  readonly isNull?: boolean | undefined;
}

/** Returns a record with the value null, which deletes its key from a compacted topic. It suits any codec. */
export function tombstone<K>(key: K): { readonly key: K; readonly value: never; readonly isNull: true } {
  return { key, value: undefined as never, isNull: true };
}

/** Received bytes are never shared memory, so their type is accepted by Blob, fetch() and Web Crypto. */
export type Received<T> = T extends Uint8Array ? T & Bytes : T;

/** A record that was read. Its bytes are views of the received batch, so copy those that you keep for long. */
export interface LogRecord<V, K = Uint8Array> {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  /** The producer's timestamp, in ms since the epoch. */
  readonly timestamp: number;
  /** When the leader appended it, in ms since the epoch. */
  readonly appendTime?: number | undefined;
  readonly key: Received<K> | undefined;
  readonly value: Received<V>;
  readonly headers: readonly DecodedHeader[];
  /** The kind of a stream's marker, such as `'delete'`. A marker has no value. See the option `markers`. */
  readonly marker?: string;
  /** For a value without bytes: true if it is null, and false if it deletes no key. Pass it on in a copy. */
  readonly isNull?: boolean;
}

/** The ack of a record: a majority has flushed it, and its offset never changes. */
export interface Ack {
  readonly topic: string;
  readonly partition: number;
  /** The record's offset. It is undefined for a duplicate whose offset is no longer known. */
  readonly offset: number | undefined;
  /** When the leader appended it, in ms since the epoch. */
  readonly timestamp: number;
  /** The Raft term in which the record was appended. */
  readonly term: number;
  /** True if an earlier attempt, or an earlier run with the same producer id, had already appended the record. */
  readonly duplicate: boolean;
  /** A read token for `atLeast` reads that must include this record. It is undefined without an offset. */
  readonly token: string | undefined;
}

/** The ack of a batch, whose records have the offsets from `offset` to `lastOffset`. */
export interface BatchAck extends Ack {
  readonly lastOffset: number | undefined;
  readonly count: number;
  /** With `ifVersions`: the new etag of each stream in the batch, by name. It is undefined without an offset. */
  readonly etags?: Readonly<Record<string, string>> | undefined;
}

const ENCODER = new TextEncoder();

const NO_BYTES = new Uint8Array(0);
const NO_HEADERS: readonly RecordHeader[] = Object.freeze([]);

export interface CheckedRecord extends EncodedRecord {
  /**
   * Resolves, or rejects with LogError INVALID, when the codec has checked the value. Undefined if the check is done.
   */
  readonly checked?: Promise<void> | undefined;
  /** The number of headers that precede those of the trace. */
  readonly ownHeaders?: number;
}

/** An encoded record. Producers reuse one object for all records, for speed. */
export interface RecordScratch extends CheckedRecord {
  value: Uint8Array;
  key: Uint8Array | undefined;
  headers: readonly RecordHeader[];
  timestampMs: number;
  isNull: boolean | undefined;
  offset: number | undefined;
  checked: Promise<void> | undefined;
  ownHeaders: number;
}

export function newScratch(): RecordScratch {
  return {
    value: NO_BYTES,
    key: undefined,
    headers: NO_HEADERS,
    timestampMs: 0,
    isNull: undefined,
    offset: undefined,
    checked: undefined,
    ownHeaders: 0,
  };
}

/**
 * Encodes a record into `scratch`.
 * @throws LogError INVALID if the record is invalid or the codec fails.
 */
export function encodeInto<V, K>(
  scratch: RecordScratch,
  record: NewRecord<V, K>,
  codec: Encoder<V, K>,
  { platform, settings }: SenderHost,
): void {
  if (typeof record !== 'object' || record === null) {
    throw new LogError('INVALID', `A record is an object such as { value }, not ${typeNameOf(record)}.`);
  }
  checkFields(record);
  encodeContent(scratch, record, codec);
  const { headers } = record;
  const own = headers === undefined || headers === null ? NO_HEADERS : encodeHeaders(headers);
  // A codec such as text() would turn the missing value of a marker into the empty one that makes it take effect.
  if (record.value === undefined && scratch.isNull === undefined && own.some(({ key }) => key === MARKER_HEADER)) {
    throw markerCopied();
  }
  scratch.ownHeaders = own.length;
  scratch.headers = withTrace(own, settings.baggage);
  scratch.timestampMs = record.timestamp ?? platform.clock.nowMs();
  scratch.offset = (record as Partial<LogRecord<V, K>>).offset;
}

/**
 * Encodes the key and the value of a record into `scratch`, and starts the codec's check.
 * @throws LogError INVALID if the codec fails.
 */
export function encodeContent<V, K>(scratch: RecordScratch, record: NewRecord<V, K>, codec: Encoder<V, K>): void {
  expectNoMarker(record);
  const { key } = record;
  const isNull = nullMarkOf(record);
  scratch.isNull = isNull === undefined ? undefined : FIELD_CHECKS.flag(isNull, 'isNull');
  const isEncoded = !lacksValue(record);
  try {
    scratch.value = isEncoded ? codec.encodeValue(record.value) : NO_BYTES;
    scratch.key =
      key === undefined || key === null ? undefined : (codec.encodeKey?.(key) ?? (key as unknown as Uint8Array));
    scratch.checked = isEncoded ? checkOf(record.value, codec) : undefined;
  } catch (cause) {
    throw notEncoded(codec, cause);
  }
  if (!isBytes(scratch.value)) throw notBytes('value', scratch.value, codec.contentType);
  expectEmptyIfNull(scratch.value, isNull);
  if (!(scratch.key === undefined || isBytes(scratch.key))) {
    throw notBytes('key', scratch.key, codec.contentType);
  }
}

/** Refuses a marker that was read, or a copy of one. @throws LogError INVALID */
export function expectNoMarker(record: object): void {
  if ('marker' in record && record.marker !== undefined) throw markerCopied();
}

function markerCopied(): LogError {
  const what = 'The record is the marker of a stream, such as its deletion, and cannot be appended again.';
  const remedy = "Skip records that have `marker`, or call delete() on the target's stream to pass a deletion on.";
  return new LogError('INVALID', `${what} ${remedy}`);
}

/** Returns the partition that the caller has chosen. The position of a record that was read is no such choice. */
export function chosenPartition(record: Pick<NewRecord<unknown>, 'partition'>): number | undefined {
  const { partition } = record;
  return partition !== undefined && 'topic' in record && 'offset' in record ? undefined : partition;
}

/** Marks a record whose empty value json() has read as undefined. Several copies of this package share the symbol. */
const READ_EMPTY = Symbol.for('logdrive.readEmpty');

/**
 * Returns a record with `isNull: false`, without which json() could not append its undefined value again. The topic
 * does not know whether the value is a deletion, so a copy such as `{ ...record }` has the mark only with that value.
 */
export function withAssumedMark<Read extends object>(record: Read): Read {
  return Object.defineProperty({ ...record, [READ_EMPTY]: true }, 'isNull', { value: false, writable: true });
}

/** Returns `isNull` of a record to append, which may be a copy of the result of withAssumedMark(). */
export function nullMarkOf(record: Pick<NewRecord<unknown>, 'value' | 'isNull'>): boolean | undefined {
  const { value, isNull } = record;
  return isNull === undefined && value === undefined && READ_EMPTY in record ? false : isNull;
}

/**
 * Whether a record stands for no bytes, whatever its codec would make of its value. With `isNull: false`, null and the
 * empty string are values like any other, which json() stores as text.
 */
export function lacksValue(record: Pick<NewRecord<unknown>, 'value' | 'isNull'>): boolean {
  const { value } = record;
  const isNull = nullMarkOf(record);
  if (isNull !== true) return isNull === false && value === undefined;
  return isBytes(value) ? value.length === 0 : (value ?? '') === '';
}

function checkOf<V, K>(value: V, codec: Encoder<V, K>): Promise<void> | undefined {
  const check = codec.checkValue?.(value);
  if (!isPromise(check)) return undefined;
  const checked = check.then(
    () => undefined,
    (cause) => {
      throw notEncoded(codec, cause);
    },
  );
  // The record may be dropped before anybody waits for it.
  checked.catch(() => undefined);
  return checked;
}

/** @throws LogError INVALID for the first value that the codec refuses. */
export async function whenChecked(records: readonly CheckedRecord[]): Promise<void> {
  for (const { checked } of records) if (checked !== undefined) await checked;
}

function notEncoded({ contentType }: Pick<Encoder<unknown>, 'contentType'>, cause: unknown): LogError {
  const why = cause instanceof Error ? cause.message : String(cause);
  return new LogError('INVALID', `The codec (${contentType}) could not encode a record: ${why}`, { cause });
}

/**
 * Refuses unknown fields, because a misspelt one would be lost. Those of a record that was read are allowed, so that
 * it can be appended again. A switch is three times as fast as a lookup.
 */
function checkFields(record: object): void {
  for (const name in record) {
    switch (name) {
      case 'value':
      case 'key':
      case 'headers':
      case 'timestamp':
      case 'partition':
      case 'isNull':
      case 'topic':
      case 'offset':
      case 'appendTime':
      case 'marker':
        break;
      default:
        throw unknownField(name);
    }
  }
}

function unknownField(name: string): LogError {
  const what = `A record has no field ${shown(name)}; there are value, key, headers, timestamp, partition, isNull.`;
  const isJobOption = (JOB_OPTION_NAMES as readonly string[]).includes(name);
  const remedy = isJobOption ? ' Add a job with topic.enqueue(), or delay a record with topic.appendLater().' : '';
  return new LogError('INVALID', what + remedy);
}

/** Like shown(), for the content of a record, which must not appear in errors because applications log them. */
export function typeNameOf(value: unknown): string {
  if (typeof value === 'string') return 'text';
  return typeof value === 'number' || typeof value === 'bigint' ? 'a number' : shown(value);
}

/** The error for a key or value that is not bytes: usually a string for a topic without a codec. */
function notBytes(part: 'value' | 'key', given: unknown, contentType: string): LogError {
  return new LogError(
    'INVALID',
    `The codec (${contentType}) did not return a Uint8Array for the ${part}, but ${typeNameOf(given)}.`,
  );
}

/** A copy that shares no memory with the caller's buffers. slice() would return a view of a Buffer. */
export function ownedCopy(record: RecordScratch): RecordScratch {
  const { value, key, headers } = record;
  return {
    ...record,
    value: new Uint8Array(value),
    key: key === undefined ? undefined : new Uint8Array(key),
    headers: headers.map((header) => ({ ...header, value: new Uint8Array(header.value) })),
  };
}

/** Size of a record for its limit: key, value and headers with their keys in UTF-8. */
function payloadBytes(record: RecordScratch): number {
  let total = record.value.length + (record.key?.length ?? 0);
  for (const header of record.headers) total += ENCODER.encode(header.key).length + header.value.length;
  return total;
}

/**
 * Checked before sending, because the node would refuse the whole batch. A trace that does not fit is removed.
 * @throws LogError TOO_LARGE
 */
export function checkRecordBytes(record: RecordScratch, limitBytes: number): void {
  if (payloadBytes(record) <= limitBytes) return;
  dropTrace(record);
  const actualBytes = payloadBytes(record);
  if (actualBytes <= limitBytes) return;
  throw new LogError('TOO_LARGE', `A record has ${actualBytes} bytes; the limit is ${limitBytes}.`, {
    details: { limitBytes, actualBytes },
  });
}

export function dropTrace(record: RecordScratch): void {
  record.headers = record.headers.slice(0, record.ownHeaders);
}

/** The records as one batch, without their traces if it would be too large with them. */
export function encodeBatch(records: readonly CheckedRecord[], { platform, pool }: SenderHost): Uint8Array {
  const options = { nowMs: platform.clock.nowMs(), crc32c: platform.crc32c, isTransient: true };
  const batch = encodeRecordBatch(records, options);
  if (batch.length <= (pool.limits?.batchBytesMax ?? BATCH_BYTES_MAX)) return batch;
  const untraced = records.map((record) => ({ ...record, headers: record.headers?.slice(0, record.ownHeaders) ?? [] }));
  return encodeRecordBatch(untraced, options);
}

export function encodeHeaders(headers: NonNullable<NewRecord<unknown>['headers']>): readonly RecordHeader[] {
  if (Array.isArray(headers)) {
    return headers.map((header: NewHeader) => {
      const encoded = encodeHeader(header?.key, header?.value);
      expectEmptyIfNull(encoded.value, header.isNull);
      return header.isNull === true ? { ...encoded, isNull: true } : encoded;
    });
  }
  // Object.entries() finds nothing in a Map or a Headers object.
  if (typeof headers !== 'object' || Symbol.iterator in headers) {
    throw new LogError('INVALID', 'The headers of a record are an object or a list of { key, value }.');
  }
  return Object.entries(headers as Readonly<Record<string, string | Uint8Array>>).map(([key, value]) =>
    encodeHeader(key, value),
  );
}

/** Checks the types: a number would otherwise become that many zero bytes. */
function encodeHeader(key: string, value: string | Uint8Array): RecordHeader {
  if (typeof key !== 'string') throw new LogError('INVALID', `The key of a header is text, not ${typeNameOf(key)}.`);
  if (isBytes(value)) return { key, value };
  if (typeof value === 'string') {
    const problem = textProblem(value);
    if (problem === undefined) return { key, value: ENCODER.encode(value) };
    throw new LogError('INVALID', `The value of header "${key}" ${problem}.`);
  }
  throw new LogError('INVALID', `The value of header "${key}" is text or a Uint8Array, not ${typeNameOf(value)}.`);
}
