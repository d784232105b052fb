/**
 * One Durable Stream: the records with its name as their key, in a topic with streams. It begins with a marker that has
 * its settings, and for a fork the segments of other streams in front of its own records. What changes is in headers of
 * its last record:
 *
 *   stream-seq    the last Stream-Seq. Once there is one, each append repeats it or sets the next one. The first one
 *                 comes with a marker, so that no append can overlook it. Records of other programs lack it: then it is
 *                 searched for, back to that marker.
 *   stream-gone   the stream was deleted, and is kept because forks of it are read
 *
 * An append names the version or the beginning of the stream that it was made for. So the leader refuses it when the
 * stream was deleted or created again meanwhile, and nothing is appended twice or to the wrong stream.
 */

import {
  type AppendRequest,
  type AppendResult,
  hidingMarker,
  isOver,
  ONLY_DUPLICATES,
  type ReadMemory,
  type ReadResult,
  type ReadScheduler,
} from '../../api/index.ts';
import { parseJson } from '../../base/json.ts';
import {
  BATCH_RECORDS_MAX,
  type DecodedRecord,
  FORK,
  GONE_HEADER,
  type HeaderTexts,
  LogError,
  lastOffsetOf,
  MARKER_HEADER,
  markerOf,
  type NewRecord,
  type ProducerTuple,
  partitionOfKey,
  SEQUENCE_HEADER,
  SEQUENCE_MARKER,
  STREAM_NAME_BYTES_MAX,
  type StreamEnds,
  type StreamRight,
} from '../../protocol/index.ts';
import { appendBatch, type BatchDependencies, checkRecord, encode } from '../http/append.ts';
import type { IsCurrent, Preconditions } from '../http/preconditions.ts';
import { idOf } from '../http/values.ts';
import { jsonElements } from './json-elements.ts';
import { endHeaders, type Position, saltOf, tokenOf } from './position.ts';
import { conflict, Refusal } from './refusal.ts';
import { isJson, isSameType, type Settings, settingsOf } from './settings.ts';

export interface StreamWorld extends BatchDependencies {
  /** Schedules reads and the building of their responses. */
  readonly turns: ReadScheduler;
  readonly onRead: (result: ReadResult) => void;
  readonly memory: ReadMemory;
  /** The topic that has the streams. */
  readonly topic: string;
}

/** Records of one stream that are read as a part of this one. */
export interface Segment {
  readonly stream: string;
  /** The offset of the first record of that stream. */
  readonly began: number;
  /** The offset of the last record that counts. */
  readonly end: number;
}

export interface StreamState extends StreamEnds {
  readonly settings: Settings;
  readonly salt: number;
  /** The last segment has the stream's own records. */
  readonly segments: readonly Segment[];
  readonly first: HeaderTexts;
}

export interface NewContent {
  /** Undefined: the request has no such header. */
  readonly contentType: string | undefined;
  readonly body: Uint8Array;
  readonly isClosing: boolean;
  readonly sequence: string | undefined;
  readonly producer: ProducerTuple | undefined;
  readonly conditions: Preconditions | undefined;
}

export interface StreamAppended {
  readonly end: Position;
  readonly isClosed: boolean;
  readonly isDuplicate: boolean;
  /** The highest sequence that the producer has used. */
  readonly producerSequence: number | undefined;
}

type Condition = AppendRequest['ifVersion'];

const ATTEMPTS_MAX = 100;
/** The maximum number of streams that a fork reads from, itself included. */
export const SEGMENTS_MAX = 16;
/** The header that lists the inherited segments, in the marker that begins a fork. */
export const SEGMENTS = 'stream-segments';

export class DurableStream {
  readonly world: StreamWorld;
  readonly name: string;
  readonly #key: Uint8Array;

  constructor(world: StreamWorld, name: string) {
    this.world = world;
    this.name = name;
    this.#key = Buffer.from(name);
    if (this.#key.length >= 1 && this.#key.length <= STREAM_NAME_BYTES_MAX) return;
    throw new LogError(
      'INVALID',
      `the path of a stream has 1 to ${STREAM_NAME_BYTES_MAX} bytes, not ${this.#key.length}`,
    );
  }

  /**
   * Checks a permission. Call it before anything reveals whether the stream exists.
   * @throws LogError FORBIDDEN, TOPIC_NOT_FOUND
   */
  expectRight(right: StreamRight): Promise<void> {
    const { broker, topic } = this.world;
    return broker.expectOnStream(right, topic, this.name);
  }

  /** @throws LogError NOT_FOUND; TRIMMED when its beginning was removed, or it is kept only for its forks. */
  async find(): Promise<StreamState> {
    const state = await this.lookUp();
    if (state !== undefined && !this.isOver(state)) return state;
    if (state?.last[GONE_HEADER] !== undefined && (await this.hasForks(state))) {
      throw new LogError('TRIMMED', 'the stream was deleted, and only its forks can be read');
    }
    throw new LogError('NOT_FOUND', `there is no stream ${JSON.stringify(this.name)}`);
  }

  /** Like find(), but also returns a stream that isOver(). Undefined if there is none. */
  async lookUp(): Promise<StreamState | undefined> {
    const ends = await this.#ends();
    if (ends === undefined) return undefined;
    const { first, began } = ends;
    if (first?.[MARKER_HEADER] !== 'create') {
      const what = 'the beginning of the stream is not stored: delete the stream to use its path again';
      throw new LogError('TRIMMED', what);
    }
    const inherited = first[SEGMENTS] === undefined ? [] : segmentsIn(first[SEGMENTS]);
    const segments = [...inherited, { stream: this.name, began, end: Number.POSITIVE_INFINITY }];
    return { ...ends, first, settings: settingsOf(first), segments, salt: await this.salt() };
  }

  /** Each append reads the first and the last record of its stream, and no append may wait for the archive. */
  async #ends(): Promise<StreamEnds | undefined> {
    const { broker, topic } = this.world;
    if ((await broker.findTopic(topic)).isArchived !== true) return await broker.streamEnds(topic, this.name);
    const what = `Topic "${topic}" is archived, so it cannot serve Durable Streams.`;
    throw new LogError('INVALID', `${what} Set http.streamsTopic to another topic.`, { details: { topic } });
  }

  async salt(): Promise<number> {
    return saltOf((await this.world.broker.findTopic(this.world.topic)).originalId);
  }

  /** Whether it was deleted or its time has passed. It stays in the log until its path is used again. */
  isOver(state: StreamState): boolean {
    return isOver(state, state.nowMs);
  }

  /** Whether any fork needs its records. */
  hasForks({ began }: StreamState): Promise<boolean> {
    return this.world.broker.hasForks(this.world.topic, this.name, began);
  }

  async append(content: NewContent): Promise<StreamAppended> {
    const { contentType, body, isClosing, sequence, producer, conditions } = content;
    if (body.length === 0 && !isClosing) throw new LogError('INVALID', 'the body is empty');
    return await untilFirst(async () => {
      const state = await this.find();
      if (body.length > 0) expectType(state.settings, contentType);
      const values = valuesOf(state.settings, body);
      if (values.length === 0 && !isClosing) throw new LogError('INVALID', 'the body is an empty array');
      const stated = state.last[SEQUENCE_HEADER];
      const last = sequence === undefined ? stated : (stated ?? (await this.#lastSequence()));
      const isStale =
        sequence !== undefined && last !== undefined && Buffer.compare(Buffer.from(sequence), Buffer.from(last)) <= 0;
      const kept = sequence ?? last;
      const first = sequence !== undefined && stated === undefined ? [marker(SEQUENCE_MARKER)] : [];
      const records = [...first, ...values, ...(isClosing ? [marker('close')] : [])];
      if (kept !== undefined) records.push(withHeader(records.pop()!, SEQUENCE_HEADER, kept));
      const refusal = isStale ? staleSequence(last) : conditions?.failure(tagsOf(state));
      if (refusal !== undefined && producer === undefined) throw refusal;
      const unmarked: Condition = { began: state.began, marked: state.version };
      // A clear marker follows the version, so `unmarked` would never hold.
      const isCleared = state.last[MARKER_HEADER] === 'clear';
      const unchanged = kept === undefined && conditions === undefined && !isCleared ? unmarked : state.version;
      const condition = refusal === undefined ? unchanged : ONLY_DUPLICATES;
      const result = await this.#appendOpen(state, content, records, condition);
      if (result === undefined && refusal !== undefined) throw refusal;
      return result;
    });
  }

  /** Searches for the last Stream-Seq, which records of other programs may hide. */
  async #lastSequence(): Promise<string | undefined> {
    const { broker, topic } = this.world;
    return (await broker.streamEnds(topic, this.name, true))?.last[SEQUENCE_HEADER];
  }

  /** Returns undefined if the condition does not hold. */
  async #appendOpen(
    state: StreamState,
    { body, isClosing, producer }: NewContent,
    records: readonly NewRecord[],
    condition: Condition,
  ): Promise<StreamAppended | undefined> {
    // A producer begins again in each stream, also in one that has the path of an older one.
    const id = producer && idOf(`${state.began} ${this.name} ${producer.id}`);
    const own = producer && { ...producer, id: id!, countsBatches: true };
    try {
      const result = await this.write(records, condition, own);
      if (result === undefined) return undefined;
      const { isDuplicate, nextSequence } = result;
      const offset = isDuplicate ? undefined : lastOffsetOf(result);
      const producerSequence = nextSequence === undefined ? producer?.sequence : nextSequence - 1;
      if (offset !== undefined) {
        return { end: { ...endOf(state), offset }, isClosed: isClosing, isDuplicate, producerSequence };
      }
      const now = await this.find();
      return { end: endOf(now), isClosed: now.isClosed, isDuplicate, producerSequence };
    } catch (error) {
      if (!LogError.is(error) || error.code !== 'CLOSED_STREAM') throw error;
      const now = await this.find();
      if (body.length > 0 || producer !== undefined) throw new Refusal(409, error, endHeaders(endOf(now), true));
      return { end: endOf(now), isClosed: true, isDuplicate: false, producerSequence: undefined };
    }
  }

  async delete(conditions: Preconditions | undefined): Promise<void> {
    const { topic, broker } = this.world;
    const ends = await this.#ends();
    if (ends !== undefined && ends.first?.[MARKER_HEADER] !== 'create') {
      // Without its beginning the stream cannot be read, so it has no entity tag.
      conditions?.expect(() => false);
      await broker.run('deleteStream', { topic, stream: this.name });
      return;
    }
    await untilFirst(async () => {
      const state = await this.find();
      conditions?.expect(tagsOf(state));
      const headers = (await this.hasForks(state)) ? hidingMarker(state.isClosed) : { [MARKER_HEADER]: 'delete' };
      return (await broker.markStream(topic, this.name, state.version, headers)) || undefined;
    });
  }

  /** Names a fork in the stream, so that the stream is kept for it. @returns whether the stream is still as it was. */
  async addFork(state: StreamState, name: string): Promise<boolean> {
    const sequence = state.last[SEQUENCE_HEADER];
    const texts = { [FORK]: name, ...(sequence !== undefined && { [SEQUENCE_HEADER]: sequence }) };
    return (await this.write([marker(FORK, texts)], state.version)) !== undefined;
  }

  /** Returns undefined if the condition does not hold. */
  async write(
    records: readonly NewRecord[],
    ifVersion: Condition,
    producer?: ProducerTuple,
  ): Promise<AppendResult | undefined> {
    if (records.length > BATCH_RECORDS_MAX) {
      const what = `A request appends at most ${BATCH_RECORDS_MAX} records to a stream, not ${records.length}.`;
      throw new LogError('TOO_LARGE', what);
    }
    const keyed = records.map((record) => ({ ...record, key: this.#key }));
    for (const record of keyed) checkRecord(this.world, record);
    const batch = encode(this.world, keyed);
    const where = {
      topic: { name: this.world.topic },
      partition: await partitionOfStream(this.world, this.name),
      redirect: false,
    };
    try {
      return await appendBatch(this.world, { ...where, batch, producer, ifVersion, isOwn: true });
    } catch (error) {
      if (LogError.is(error) && error.code === 'VERSION_CONFLICT') return undefined;
      throw error;
    }
  }
}

export function endOf({ began, salt, version: offset, segments }: StreamState): Position {
  return { segment: segments.length - 1, began, salt, offset };
}

/** The current entity tags of a stream: its Stream-Next-Offset, and the ETag of each read that reached its end. */
export function tagsOf(state: StreamState): IsCurrent {
  const end = tokenOf(endOf(state));
  return (tag) => tag === end || tag.split(':')[1] === end;
}

/** @throws LogError TRIMMED when the position is one of a stream that was deleted; INVALID after the end. */
export function startOf(state: StreamState, wanted: Position | undefined): Position {
  const { salt } = state;
  const first = state.segments[0]!;
  // The first record is the marker.
  if (wanted === undefined) return { segment: 0, began: first.began, salt, offset: first.began };
  const segment = state.segments[wanted.segment];
  const began = wanted.began - salt;
  if (segment?.began !== began) {
    throw new LogError('TRIMMED', 'the offset belongs to a stream that had this path before: read from the beginning');
  }
  if (segment === state.segments.at(-1) && wanted.offset > state.version) {
    throw new LogError('INVALID', 'the offset is past the end of the stream');
  }
  return { ...wanted, began, salt };
}

export async function partitionOfStream({ broker, topic }: StreamWorld, name: string): Promise<number> {
  return partitionOfKey(Buffer.from(name), (await broker.findTopic(topic)).partitions);
}

/** Whether the stream was deleted with this record. */
export function isDeletion(record: DecodedRecord): boolean {
  const marker = markerOf(record);
  return marker === 'delete' || (marker !== undefined && record.headers.some(({ key }) => key === GONE_HEADER));
}

/** @throws LogError INVALID: a client can write such a marker by itself. */
function segmentsIn(text: string): readonly Segment[] {
  const segments = parseJson(Buffer.from(text));
  const areValid =
    Array.isArray(segments) &&
    segments.length < SEGMENTS_MAX &&
    segments.every(({ stream, began, end }: Partial<Segment>) => {
      return typeof stream === 'string' && Number.isSafeInteger(began) && Number.isSafeInteger(end);
    });
  if (areValid) return segments;
  throw new LogError('INVALID', 'the marker at the beginning of the stream is malformed');
}

/** Repeats an optimistic write until it succeeds. @param attempt Returns undefined after a conflict. */
export async function untilFirst<T>(attempt: () => Promise<T | undefined>): Promise<T> {
  for (let count = 0; count < ATTEMPTS_MAX; count += 1) {
    const result = await attempt();
    if (result !== undefined) return result;
  }
  throw new LogError('OVERLOADED', 'the stream changed during each attempt: retry', { details: { retryAfterMs: 100 } });
}

export function marker(what: string, texts: HeaderTexts = {}): NewRecord {
  const headers = Object.entries({ [MARKER_HEADER]: what, ...texts }).map(([key, text]) => {
    return { key, value: Buffer.from(text) };
  });
  return { value: new Uint8Array(0), headers };
}

function withHeader(record: NewRecord, key: string, text: string): NewRecord {
  return { ...record, headers: [...(record.headers ?? []), { key, value: Buffer.from(text) }] };
}

export function valuesOf(settings: Settings, body: Uint8Array): NewRecord[] {
  if (body.length === 0) return [];
  return (isJson(settings) ? jsonElements(body) : [body]).map((value) => ({ value }));
}

function expectType(settings: Settings, contentType: string | undefined): void {
  if (contentType === undefined) throw new LogError('INVALID', 'Content-Type is missing');
  if (!isSameType(settings.contentType, contentType)) throw conflict(`the stream has the type ${settings.contentType}`);
}

function staleSequence(last: string): Refusal {
  return conflict(`Stream-Seq must be above ${JSON.stringify(last)}`);
}
