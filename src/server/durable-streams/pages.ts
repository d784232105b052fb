/** Reads a Durable Stream page by page: what is there, or at its end what comes next. */
import type { ReadResult } from '../../api/index.ts';
import { type DecodedRecord, LogError, markerOf, READ_BYTES_MAX, RecordDecoder } from '../../protocol/index.ts';
import { unreadableBatch } from '../http/read.ts';
import type { Position } from './position.ts';
import { isJson, isText, type Settings } from './settings.ts';
import { type DurableStream, isDeletion, partitionOfStream, type Segment, type StreamState } from './stream.ts';

export interface Page {
  readonly values: readonly Uint8Array[];
  /** The position of each value. */
  readonly positions: readonly Position[];
  /** Where the next page begins. */
  readonly next: Position;
  /** There is no more at the moment. */
  readonly isAtEnd: boolean;
  /** There will never be more. */
  readonly isClosed: boolean;
}

export interface Wait {
  /** How long to wait at the end of the stream. */
  readonly waitMs: number;
  readonly signal: AbortSignal;
  /** Extends the time to live of the stream while the client reads. */
  readonly uses?: UseNotes;
}

/** The approximate size of one read, and of a page. */
const PAGE_BYTES = READ_BYTES_MAX / 4;
/** The memory that a page reserves. Its last read may begin when it is almost full. */
export const PAGE_BYTES_MAX: number = 2 * PAGE_BYTES;
/** Memory overhead of a record. It limits a page of tiny records to about ten thousand. */
const RECORD_BYTES = 100;
/** Records decoded in one event-loop tick. A batch of tiny records can have a hundred thousand. */
const RECORDS_PER_TURN = 2_000;
/** The most and the fewest uses that are recorded per time to live, while a client waits for records. */
const USES_NOTED = 8;
const USES_NOTED_MIN = 2;

export function readPage(stream: DurableStream, state: StreamState, from: Position, wait: Wait): Promise<Page> {
  return stream.world.memory.collect(() => collectPage(stream, state, from, wait));
}

async function collectPage(
  stream: DurableStream,
  state: StreamState,
  from: Position,
  { uses, ...wait }: Wait,
): Promise<Page> {
  const { clock } = stream.world.env;
  const { memory } = stream.world;
  const deadlineMs = clock.monotonicMs() + wait.waitMs;
  const values: Uint8Array[] = [];
  const positions: Position[] = [];
  let [next, isClosed, bytes] = [from, state.isClosed, 0];
  for (;;) {
    await uses?.add();
    const segment = state.segments[next.segment]!;
    const isLast = segment === state.segments.at(-1);
    const isWaiting = isLast && !isClosed && values.length === 0;
    const leftMs = Math.max(0, deadlineMs - clock.monotonicMs());
    const waitMs = isWaiting ? Math.min(leftMs, uses?.pauseMs ?? leftMs) : 0;
    const found = await readFrom(stream, segment, next, { ...wait, waitMs });
    values.push(...found.values);
    positions.push(...found.positions);
    bytes += found.values.reduce((sum, value) => sum + RECORD_BYTES + value.length, 0);
    // Markers are not kept, and the next read may wait for long.
    if (values.length === 0) memory.release();
    next = found.next;
    isClosed ||= isLast && found.isClosed;
    if (found.isAtEnd && !isLast) {
      const { began } = state.segments[next.segment + 1]!;
      next = { ...next, segment: next.segment + 1, began, offset: began };
    }
    const isAtEnd = found.isAtEnd && isLast;
    // One read may return only some of the records. Some clients send a single request and treat its page as complete.
    if (!isAtEnd && bytes < PAGE_BYTES && !memory.isPageFull) continue;
    const isOver = isClosed || wait.signal.aborted || clock.monotonicMs() >= deadlineMs;
    if (values.length > 0 || (isAtEnd && isOver))
      return { values, positions, next, isAtEnd, isClosed: isClosed && isAtEnd };
  }
}

/** Like readSegment(), but a read from the beginning of a trimmed stream starts at the first remaining record. */
async function readFrom(stream: DurableStream, segment: Segment, from: Position, wait: Wait): Promise<Page> {
  try {
    return await readSegment(stream, segment, from, wait);
  } catch (error) {
    const earliest = LogError.is(error) && error.code === 'TRIMMED' ? error.details.earliest : undefined;
    if (typeof earliest !== 'number' || from.offset !== segment.began) throw error;
    return await readSegment(stream, segment, { ...from, offset: earliest - 1 }, wait);
  }
}

async function readSegment(
  { world }: DurableStream,
  { stream, began, end }: Segment,
  from: Position,
  wait: Wait,
): Promise<Page> {
  const { broker, topic, memory } = world;
  const isOwn = end === Number.POSITIVE_INFINITY;
  if (from.offset >= end) return { values: [], positions: [], next: from, isAtEnd: true, isClosed: false };
  if (!isOwn && (await broker.streamEnds(topic, stream))?.began !== began) {
    throw new LogError('TRIMMED', 'a stream that this one is a fork of was deleted');
  }
  const result = await broker.read({
    topic: { name: topic },
    partition: await partitionOfStream(world, stream),
    stream,
    start: { kind: 'offset', offset: from.offset + 1 },
    level: 'linearizable',
    bytesMax: PAGE_BYTES,
    isContinued: isOwn,
    isSource: !isOwn,
    memory,
    ...wait,
  });
  world.onRead(result);
  const parts = pageOf(result, from, end);
  for (;;) {
    const part = await world.turns.run(undefined, () => parts.next());
    if (part.done === true) return part.value;
  }
}

/** Builds a page, and yields regularly so that other work can run. */
function* pageOf(result: ReadResult, from: Position, end: number): Generator<undefined, Page, undefined> {
  const isOwn = end === Number.POSITIVE_INFINITY;
  const values: Uint8Array[] = [];
  const positions: Position[] = [];
  let [next, isClosed] = [from, false];
  for (const batch of result.batches) {
    for (const [at, record] of recordsIn(batch, result.fromOffset)) {
      if (at % RECORDS_PER_TURN === RECORDS_PER_TURN - 1) yield;
      if (record.offset > end) return { values, positions, next, isAtEnd: true, isClosed };
      const marker = markerOf(record);
      if (isOwn && isDeletion(record)) throw new LogError('NOT_FOUND', 'the stream was deleted while it was read');
      if (marker === 'close') isClosed = true;
      next = { ...next, offset: record.offset };
      if (record.value.length === 0) continue;
      values.push(record.value);
      positions.push(next);
    }
  }
  return { values, positions, next, isAtEnd: next.offset >= end || result.nextOffset >= result.tail, isClosed };
}

/** Each record with its number. Decodes a part at a time. @throws LogError INVALID */
function* recordsIn(batch: Uint8Array, fromOffset: number): Generator<readonly [number, DecodedRecord]> {
  try {
    const decoder = new RecordDecoder(batch, fromOffset);
    for (let at = 0, isAll = false; !isAll;) {
      const records = decoder.next(RECORDS_PER_TURN);
      isAll = records.length < RECORDS_PER_TURN;
      for (const record of records) yield [at++, record];
    }
  } catch (error) {
    throw LogError.is(error) ? unreadableBatch(batch, error) : error;
  }
}

/** Reading a stream with a time to live prolongs it. */
export class UseNotes {
  readonly #stream: DurableStream;
  readonly #state: StreamState;
  /** How far the leader's clock is ahead of this node's. */
  readonly #aheadMs: number;
  #lastMs: number;

  constructor(stream: DurableStream, state: StreamState) {
    this.#stream = stream;
    this.#state = state;
    this.#aheadMs = state.nowMs - stream.world.env.clock.nowMs();
    this.#lastMs = state.writtenAtMs;
  }

  /** The longest time until the next use must be recorded. */
  get pauseMs(): number {
    const { ttlSeconds = Number.POSITIVE_INFINITY } = this.#state.settings;
    return (ttlSeconds * 1_000) / USES_NOTED_MIN;
  }

  async add(): Promise<void> {
    const { ttlSeconds } = this.#state.settings;
    const { broker, env, topic } = this.#stream.world;
    if (ttlSeconds === undefined) return;
    const everyMs = (ttlSeconds * 1_000) / USES_NOTED;
    if (env.clock.nowMs() + this.#aheadMs - this.#lastMs < everyMs) return;
    this.#lastMs = await broker.touchStream(topic, this.#stream.name, everyMs);
  }
}

/** JSON is an array of the messages, everything else its bytes. */
export function joined(settings: Settings, values: readonly Uint8Array[]): Buffer {
  if (!isJson(settings)) return Buffer.concat(values);
  const parts = values.flatMap((value, at) => (at === 0 ? [value] : [COMMA, value]));
  return Buffer.concat([OPEN, ...parts, CLOSE]);
}

const [OPEN, COMMA, CLOSE] = ['[', ',', ']'].map((text) => Buffer.from(text)) as [Buffer, Buffer, Buffer];

/** The data of an event: the text of a text stream, and base64 otherwise. */
export function eventData(settings: Settings, values: readonly Uint8Array[]): string {
  return joined(settings, values).toString(isText(settings) ? 'utf8' : 'base64');
}
