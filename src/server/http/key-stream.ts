/**
 * /v1/topics/{topic}/streams/{stream}: append to one stream, read it, or follow it as server-sent events. The id of
 * each event is the cursor after its record, so that a browser resumes there by itself.
 */
import type { Readable } from 'node:stream';
import { type BrokerApi, noStream, type Reader, type ReadResult } from '../../api/index.ts';
import {
  type CursorParts,
  checkedEtag,
  checkNames,
  checkStreamCursor,
  type DecodedRecord,
  type Etag,
  etagOf,
  type Fields,
  formatReadToken,
  LogError,
  lastOffsetOf,
  MARKER_HEADER,
  markerOf,
  type NewRecord,
  type ProducerTuple,
  partitionOfKey,
  READ_BYTES_MAX,
  READ_RECORDS_DEFAULT,
  READ_RECORDS_MAX,
  STREAM_NAME_BYTES_MAX,
  type StreamRight,
  startAtCursor,
  streamHashOf,
  type VersionOrEtag,
  WAIT_MS_MAX,
  withResumeCursor,
} from '../../protocol/index.ts';
import { etagIn } from '../../protocol/lineage.ts';
import { untilFirst } from '../durable-streams/stream.ts';
import { appendBatch, type BatchDependencies, checkRecord, encode, recordsOfJson } from './append.ts';
import { cursorAfter, cursorOf } from './cursors.ts';
import { UNTRANSFORMED } from './events.ts';
import { type Preconditions, unquoted } from './preconditions.ts';
import { type ReadDependencies, recordsOrFault, type ShownRecord, shownRecord } from './read.ts';
import { type EventsOptions, eventsMemory, type Followed, RecordEvents } from './record-events.ts';
import { flagOf, numberOf } from './values.ts';

export interface StreamNames {
  readonly topic: string;
  readonly stream: string;
}

interface StreamAppended {
  readonly stream: string;
  readonly partition: number;
  /** The offset of the last record; null: a duplicate whose offset is not remembered. */
  readonly version: number | null;
  /** The entity tag of that version, for If-Match. */
  readonly etag: string | null;
  readonly count: number;
  readonly timestamp: number;
  /** The producer had sent this request before. */
  readonly duplicate: boolean;
  /** The read token of the last record; null if its offset is not remembered. */
  readonly token: string | null;
}

interface AppendGuards {
  readonly ifVersion: VersionOrEtag | undefined;
  readonly producer: ProducerTuple | undefined;
}

/** The two names of a stream's last record. */
export interface CurrentVersion {
  readonly version: number;
  readonly etag: Etag;
}

interface LastRecords {
  readonly count: number;
  readonly before: number | undefined;
}

interface StreamPage {
  readonly records: readonly ShownRecord[];
  /** `after` of the next read. */
  readonly after: number | null;
  readonly isClosed: boolean;
  /** Set if the page ends with the stream's deletion. */
  readonly isDeleted?: true | undefined;
}

const MARKER = Buffer.from('close');

/** A proxy that compresses a response weakens its ETag, which If-Match then cannot use. */
export function etagHeaders(etag: string): Readonly<Record<string, string>> {
  return { ...UNTRANSFORMED, etag: `"${etag}"` };
}

/** The condition of an append: If-Match with an entity tag, or If-None-Match: *. */
export function wantedVersion(
  headers: Readonly<Record<string, string | string[] | undefined>>,
): VersionOrEtag | undefined {
  const { 'if-match': match, 'if-none-match': noneMatch } = headers;
  if (noneMatch !== undefined) {
    if (noneMatch === '*' && match === undefined) return 'new';
    throw new LogError('INVALID', 'If-None-Match is * for a stream that must be new, and excludes If-Match');
  }
  if (match === undefined) return undefined;
  const tag = unquoted(String(match));
  // @compat 0.12.0: its Python client sends a bare version.
  return /^\d+$/.test(tag) ? numberOf(tag, 'If-Match', 0) : checkedEtag(tag, 'If-Match');
}

/** The current version of a stream, for which the conditions hold. @throws LogError VERSION_CONFLICT, NOT_FOUND */
export async function matchingVersion(
  broker: BrokerApi,
  right: StreamRight,
  { topic, stream }: StreamNames,
  conditions: Preconditions,
): Promise<CurrentVersion> {
  await broker.expectOnStream(right, topic, stream);
  const ends = await broker.streamEnds(topic, stream);
  if (ends === undefined) throw noStream(topic, stream);
  const { version } = ends;
  const etag = etagIn(ends.lineage, version);
  // @compat 0.12.0: its manual allows a bare version.
  conditions.expect((tag) => tag === etag || tag === String(version), { version, etag });
  return { version, etag };
}

/** Runs an operation on a version for which the conditions hold. They are evaluated again if the version changes. */
export function whileConditionsHold(
  broker: BrokerApi,
  right: StreamRight,
  names: StreamNames,
  conditions: Preconditions,
  run: (current: CurrentVersion) => Promise<object>,
): Promise<object> {
  return untilFirst(async () => {
    const running = run(await matchingVersion(broker, right, names, conditions));
    return await running.catch((error) => {
      if (LogError.is(error) && error.code === 'VERSION_CONFLICT') return undefined;
      throw error;
    });
  });
}

export async function appendToStream(
  world: BatchDependencies,
  names: StreamNames,
  query: Fields,
  body: { readonly isJson: boolean; readonly bytes: Uint8Array },
  { ifVersion, producer }: AppendGuards,
): Promise<StreamAppended> {
  checkNames(query, ['close', 'idempotent'], 'parameter');
  // A caller that will repeat the request sets `idempotent`, so that it fails if its producer headers are missing.
  if (query.idempotent !== undefined && (query.idempotent !== 'true' || producer === undefined)) {
    throw new LogError('INVALID', 'idempotent is true, or left out, and requires the producer headers');
  }
  if (query.close !== undefined && query.close !== 'true') throw new LogError('INVALID', 'close is true, or left out');
  const key = keyOf(names.stream);
  const records = recordsOf(body).map((record) => ({ ...record, key }));
  for (const record of records) checkRecord(world, record);
  const marker = { key, value: new Uint8Array(0), headers: [{ key: MARKER_HEADER, value: MARKER }] };
  const all = query.close === undefined ? records : [...records, marker];
  if (all.length === 0) throw new LogError('INVALID', 'there is nothing to append');
  const partition = await partitionOf(world.broker, names);
  const batch = encode(world, all);
  const request = { topic: { name: names.topic }, partition, batch, producer, redirect: false, ifVersion };
  const result = await appendBatch(world, { ...request, sequencedStream: names.stream });
  const version = lastOffsetOf(result) ?? null;
  const { appendTimeMs: timestamp, isDuplicate: duplicate, topicId, term, timeline = topicId } = result;
  const token = version === null ? null : formatReadToken({ topicId, partition, offset: version, term });
  const etag = version === null ? null : etagOf(timeline, version);
  return { stream: names.stream, partition, version, etag, count: records.length, timestamp, duplicate, token };
}

function recordsOf({ isJson, bytes }: { readonly isJson: boolean; readonly bytes: Uint8Array }): readonly NewRecord[] {
  if (!isJson) return bytes.length === 0 ? [] : [{ value: bytes }];
  return recordsOfJson(bytes).map((record) => {
    if (record.key === undefined) return record;
    throw new LogError('INVALID', 'a record of a stream has no key of its own: the name of the stream is its key');
  });
}

/** Returns a page as JSON, and the cursor after it. */
export async function readOneStream(
  { broker, turns, onRead, memory }: ReadDependencies,
  names: StreamNames,
  query: Fields,
  signal: AbortSignal,
): Promise<{ readonly body: string; readonly cursor: string }> {
  checkNames(query, ['after', 'from', 'last', 'before', 'limit', 'waitMs', 'nulls'], 'parameter');
  const lastRecords = lastRecordsIn(query);
  const wantsNulls = flagOf(query.nulls, 'nulls');
  const show: typeof shownRecord = (record, appendTime) => shownRecord(record, appendTime, wantsNulls, record.isNull);
  const limit = Math.min(numberOf(query.limit ?? query.last, 'limit', READ_RECORDS_DEFAULT), READ_RECORDS_MAX);
  if (limit === 0) throw new LogError('INVALID', 'limit must be at least 1');
  const saved = cursorOf(query, ['after']);
  const partition = await partitionOf(broker, names);
  const start = lastRecords === undefined ? query : await startOfLast(broker, names, lastRecords);
  const { after, ...from } = startIn(names, partition, saved, start);
  const { topic, stream } = names;
  const where = {
    topic: { name: topic },
    partition,
    stream,
    level: 'linearizable',
  } as const;
  const waitMs = Math.min(numberOf(query.waitMs, 'waitMs', 0), WAIT_MS_MAX);
  const reading = broker.read({
    ...where,
    ...from,
    bytesMax: READ_BYTES_MAX,
    recordsMax: limit,
    waitMs,
    isFollowing: true,
    signal,
    memory,
  });
  const result = await reading.catch((error) => Promise.reject(withResumeCursor(error, saved)));
  onRead(result);
  return await turns.run(undefined, () => {
    const { isDeleted, ...page } = pageOf(result, after, { limit, before: lastRecords?.before }, show);
    const unmoved = result.batches.length === 0 ? result.nextOffset : result.fromOffset;
    const offset = page.after === null ? unmoved : page.after + 1;
    const cursor = cursorAfter(undefined, [{ partition, offset, stamp: result, streamHash: streamHashOf(stream) }]);
    const last = page.records.at(-1);
    const etag = last && result.lineage && etagIn(result.lineage, last.offset);
    // Only a cursor names one stream. An offset could belong to any stream that has had this name.
    return { body: JSON.stringify({ ...page, ...(query.from !== undefined && { isDeleted }), etag, cursor }), cursor };
  });
}

function pageOf(
  result: ReadResult,
  after: number | undefined,
  { limit, before = Number.POSITIVE_INFINITY }: { readonly limit: number; readonly before: number | undefined },
  show: typeof shownRecord,
): StreamPage {
  const records: ShownRecord[] = [];
  let [next, isClosed, isDeleted] = [after, false, false];
  for (const [at, batch] of result.batches.entries()) {
    const max = limit - records.length;
    const found = recordsOrFault(batch, result.fromOffset, max);
    if (LogError.is(found)) {
      // The records before the unreadable batch are returned, and the next read begins at that batch.
      if (next !== after) break;
      throw found;
    }
    for (const record of found) {
      if (record.offset >= before) return { records, after: next ?? null, isClosed };
      const marker = markerOf(record);
      isClosed = marker === 'close' || (isClosed && marker !== undefined);
      isDeleted = marker === 'delete';
      // A client that reads past the last record of a closed stream is told again that it is closed.
      if (!isClosed) next = record.offset;
      if (marker === undefined) records.push(show(record, result.appendTimes?.[at]));
    }
    // The batch may have more.
    if (found.length === max) break;
  }
  // While the stream is idle, its reader advances with the log, because retention may remove earlier offsets.
  if (after !== undefined && result.batches.length === 0) next = Math.max(after, result.nextOffset - 1);
  return { records, after: next ?? null, isClosed, ...(isDeleted && { isDeleted }) };
}

export async function followStream(
  dependencies: ReadDependencies,
  names: StreamNames,
  query: Fields,
  options: EventsOptions,
): Promise<Readable | undefined> {
  const { broker } = dependencies;
  const { lastEventId } = options;
  checkNames(query, ['after', 'from', 'last', 'idle', 'nulls'], 'parameter');
  const lastRecords = lastRecordsIn(query);
  const isResumed = lastEventId !== undefined && lastEventId !== '';
  const isOffset = isResumed && query.from === undefined && !lastEventId.includes('.');
  const saved = cursorOf(query, ['after'], isOffset ? '' : lastEventId);
  const { topic, stream } = names;
  const partition = await partitionOf(broker, names);
  const start = isResumed ? { after: lastEventId } : lastRecords && (await startOfLast(broker, names, lastRecords));
  const { after, ...from } = startIn(names, partition, saved, start ?? query);
  const memory = eventsMemory(dependencies);
  let reader: Reader | undefined;
  try {
    const where = { topic: { name: topic }, partition, ...from, stream, memory };
    reader = await broker.subscribe({ ...where, level: 'any', ...(isResumed && { isContinued: true }) });
    const isOver =
      after !== undefined &&
      ((await isClosedAt(broker, names, after)) || (isResumed && (await isDeletedAt(broker, names, partition, after))));
    if (!isOver) {
      const streamHash = streamHashOf(stream);
      return new StreamEvents(
        dependencies,
        [{ partition, reader, memory, streamHash, next: reader.position, end: Number.POSITIVE_INFINITY }],
        options,
        from.start.kind === 'latest',
      );
    }
  } catch (error) {
    reader?.close();
    throw withResumeCursor(error, saved);
  }
  reader.close();
  return undefined;
}

/** Whether nothing follows the record. */
async function isClosedAt(broker: BrokerApi, names: StreamNames, after: number): Promise<boolean> {
  try {
    const { isClosed, version } = await broker.run('describeStream', names);
    return isClosed && version <= after + 1;
  } catch (error) {
    if (LogError.is(error) && error.code === 'NOT_FOUND') return false;
    throw error;
  }
}

/** Whether the record at this offset deleted the stream. Its name may belong to another stream by now. */
async function isDeletedAt(broker: BrokerApi, names: StreamNames, partition: number, offset: number): Promise<boolean> {
  const where = { topic: { name: names.topic }, partition, stream: names.stream, isContinued: true };
  try {
    const start = { kind: 'offset', offset } as const;
    const [batch] = (await broker.read({ ...where, start, level: 'any', bytesMax: 1, recordsMax: 1, waitMs: 0 }))
      .batches;
    const found = batch === undefined ? [] : recordsOrFault(batch, offset, 1);
    return !LogError.is(found) && found[0]?.offset === offset && markerOf(found[0]) === 'delete';
  } catch (error) {
    if (LogError.is(error) && error.code === 'TRIMMED') return false;
    throw error;
  }
}

class StreamEvents extends RecordEvents {
  readonly #start: number;

  constructor(
    dependencies: ReadDependencies,
    followed: readonly Followed[],
    options: EventsOptions,
    isFromTail: boolean,
  ) {
    super(dependencies, followed, options);
    this.#start = followed[0]!.next;
    // Without this id, a reconnect before the first record would start at a later tail.
    this.begin(isFromTail ? this.#idAfter(this.#start - 1) : '');
  }

  #idAfter(offset: number): string {
    return `id: ${this.cursor(() => offset + 1)}\n`;
  }

  protected override eventOf(record: DecodedRecord, appendTime: number | undefined, one: Followed): string {
    const { offset } = record;
    const marker = markerOf(record);
    if (marker === undefined)
      return `${this.#idAfter(offset)}data: ${JSON.stringify(shownRecord(record, appendTime, this.wantsNulls))}\n\n`;
    if (marker !== 'close' && marker !== 'delete') return '';
    one.end = offset + 1;
    return `${this.#idAfter(offset)}event: ${marker}\ndata: {}\n\n`;
  }

  protected override variant(): string {
    return this.#idAfter(0);
  }

  /** The id moves the client on, past what retention may remove until it connects again. */
  protected override pulse(): string {
    const restsAt = this.followed[0]!.reader.restsAt ?? 0;
    // The offset before the start may be that of a deletion, whose id would end the client's next request.
    return restsAt <= this.#start ? '' : this.#idAfter(restsAt - 1);
  }
}

/** The parameters `last` and `before`. @throws LogError INVALID */
function lastRecordsIn({ last, before, after, from }: Fields): LastRecords | undefined {
  if (last === undefined && before === undefined) return undefined;
  if (last === undefined) throw new LogError('INVALID', 'before needs last');
  if ((after ?? from) !== undefined) throw new LogError('INVALID', 'last excludes after and from');
  const count = numberOf(last, 'last', 0);
  if (count === 0) throw new LogError('INVALID', 'last must be at least 1');
  return { count, before: before === undefined ? undefined : numberOf(before, 'before', 0) };
}

/** Returns the parameters of a read that starts at the first of these records. */
async function startOfLast(broker: BrokerApi, names: StreamNames, wanted: LastRecords): Promise<Fields> {
  const { first = 0 } = await broker.run('findLastRecords', { ...names, ...wanted });
  return first === 0 ? {} : { after: String(first - 1) };
}

/** Where a read starts. `after` is the last offset that the client has passed. */
function startIn(
  names: StreamNames,
  partition: number,
  saved: CursorParts | undefined,
  query: Fields,
): ReturnType<typeof startAtCursor> & { readonly after?: number } {
  if (saved !== undefined) {
    checkStreamCursor(saved, names, partition);
    const { offset } = saved.get(partition)!;
    return { ...startAtCursor(saved, partition), ...(offset > 0 && { after: offset - 1 }) };
  }
  if (query.after === undefined) return { start: { kind: query.from === 'latest' ? 'latest' : 'earliest' } };
  const after = numberOf(query.after, 'after', 0);
  return { start: { kind: 'offset', offset: after + 1 }, after };
}

async function partitionOf(broker: BrokerApi, { topic, stream }: StreamNames): Promise<number> {
  const key = keyOf(stream);
  return partitionOfKey(key, (await broker.findTopic(topic)).partitions);
}

export function keyOf(stream: string): Uint8Array {
  const key = Buffer.from(stream);
  if (key.length >= 1 && key.length <= STREAM_NAME_BYTES_MAX) return key;
  throw new LogError('INVALID', `the name of a stream has 1 to ${STREAM_NAME_BYTES_MAX} bytes, not ${key.length}`);
}
