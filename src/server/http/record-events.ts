/**
 * Records as server-sent events, as they are committed: of the partitions of a topic, or of one stream. Each event
 * names the position after it, so that a browser that lost its connection goes on there by itself.
 *
 * A partition is read only while the client takes what was read before: a slow one costs a buffer and no more.
 * At the tail, responses share reads (tail-delivery.ts), and those with the same event ids also share the text.
 */
import { Readable } from 'node:stream';
import { bytesOf, type Reader, type ReadMemory, type ReadResult, type ReadScheduler } from '../../api/index.ts';
import type { Env, TimerHandle } from '../../base/env.ts';
import { describeMissedDeletions, mayMissDeletions, type RemovedTombstones } from '../../base/missed-deletions.ts';
import {
  type CursorParts,
  type DecodedRecord,
  LogError,
  markerOf,
  RecordDecoder,
  readBatchHeader,
} from '../../protocol/index.ts';
import { cursorAfter } from './cursors.ts';
import { eventOf, problemEvent, RETRY } from './events.ts';
import { type ReadDependencies, recordsOrFault, unreadableBatch } from './read.ts';

/** The approximate size of one read from a partition. */
const READ_BYTES = 256 * 1024;
/** The approximate amount of text that is buffered for the client. */
const BUFFER_BYTES = 64 * 1024;
/** Records formatted in one step of the read scheduler. A batch of tiny records can have a hundred thousand. */
const PART_RECORDS = 500;
/** The most records that are formatted for one shared read, because that happens outside the read scheduler. */
const SHARED_RECORDS_MAX = 100;
/** The interval of idle events, and of the check that the replica still receives records. */
const HEARTBEAT_MS = 5_000;
/** Comments only keep proxies from closing a silent connection, which they usually do after a minute. */
const BEATS_PER_COMMENT = 3;
const IDLE_EVENT = eventOf('idle', '{}');

/** The events of shared results, by the variant of the response. */
const SHARED_EVENTS = new WeakMap<ReadResult, Map<string, Buffer>>();

export interface EventsOptions {
  /** The Last-Event-ID header: the id of the last event that the client received. */
  readonly lastEventId: string | undefined;
  /** The cursor at which the request starts. Event ids keep its parts for the partitions that are not followed. */
  readonly cursor?: CursorParts | undefined;
  readonly hasIdleEvents: boolean;
  readonly wantsNulls?: boolean;
  /** Aborted when the client hangs up or the node drains. */
  readonly signal: AbortSignal;
  readonly toLogError: (error: unknown) => LogError;
}

export interface Followed {
  readonly partition: number;
  readonly reader: Reader;
  readonly memory: ReadMemory;
  /** The offset after the last record that was sent. */
  next: number;
  /** Nothing at or past it is sent; Infinity: there is no end, or it is not known yet. */
  end: number;
  /** Present if the reader follows one stream. */
  readonly streamHash?: number | undefined;
  /** Present if missed deletions end the events. `beganAtMs` is unknown if the client has resumed without it. */
  readonly deletions?: { readonly topic: string; readonly beganAtMs: number | undefined } | undefined;
}

/** The error for a client that is below a removed tombstone which it may need. */
export function missedBy(one: Followed, removed: RemovedTombstones, nowMs: number): LogError | undefined {
  const { partition, next, deletions } = one;
  if (deletions === undefined) return undefined;
  const { topic, beganAtMs } = deletions;
  if (!mayMissDeletions(removed, next, beganAtMs === undefined ? undefined : nowMs - beganAtMs)) return undefined;
  const what = describeMissedDeletions(topic, partition, next, removed);
  const details = { topic, partition };
  return new LogError('TRIMMED', `${what} If it keeps no state, pass onMissedDeletions=ignore.`, { details });
}

/** When the client began, if it needs that time to resume at its position. */
function beginningOf({ deletions, next, reader }: Followed): number | undefined {
  const beganAtMs = deletions?.beganAtMs;
  return beganAtMs !== undefined && next < (reader.stamp().removedBefore ?? 0) ? beganAtMs : undefined;
}

/** Returns the memory for one followed partition. */
export function eventsMemory({ broker, outlet }: ReadDependencies): ReadMemory {
  return broker.readMemory(outlet, READ_BYTES);
}

export abstract class RecordEvents extends Readable {
  protected readonly env: Env;
  protected readonly followed: readonly Followed[];
  protected readonly wantsNulls: boolean;
  readonly #turns: ReadScheduler;
  readonly #onRead: ReadDependencies['onRead'];
  readonly #options: EventsOptions;
  readonly #heartbeat: TimerHandle;
  #beats = 0;
  /** Callbacks to call when the client has consumed buffered text. */
  #waiting: (() => void)[] = [];
  /** The total time that the buffer was full, without the wait that began at #fullSinceMs. */
  #fullMs = 0;
  #fullSinceMs: number | undefined;
  protected isOver = false;

  constructor({ env, turns, onRead }: ReadDependencies, followed: readonly Followed[], options: EventsOptions) {
    super({ highWaterMark: BUFFER_BYTES });
    this.env = env;
    this.followed = followed;
    this.wantsNulls = options.wantsNulls ?? false;
    this.#turns = turns;
    this.#onRead = onRead;
    this.#options = options;
    this.#heartbeat = env.timers.every(HEARTBEAT_MS, () => this.#onBeat());
  }

  /** The event of a record, or nothing. Sets the end of what it follows when the record is the last one. */
  protected abstract eventOf(record: DecodedRecord, appendTime: number | undefined, one: Followed): string;

  /** Two responses with the same variant make the same events of a result. */
  protected abstract variant(): string;

  /** Called before each sign of life. Returns its `id` line, or '' to keep the client's last id. */
  protected abstract pulse(): string;

  /** Resolves when a partition may send its first record. */
  protected untilDue?(one: Followed): Promise<void>;

  /** The part of a result that is sent. */
  protected partOf(result: ReadResult, _one: Followed): ReadResult {
    return result;
  }

  /** The cursor after the last event, which is its id. */
  protected cursor(offsetOf: (one: Followed) => number = ({ next }) => next): string {
    const reached = this.followed.map((one) => ({
      partition: one.partition,
      offset: offsetOf(one),
      stamp: one.reader.stamp(),
      beganAtMs: beginningOf(one),
      streamHash: one.streamHash,
    }));
    return cursorAfter(this.#options.cursor, reached);
  }

  /** @param id The `id` line of the start, or '' if a reconnect must use the request's own start. */
  protected begin(id: string): void {
    const { signal, hasIdleEvents } = this.#options;
    this.push(hasIdleEvents ? `${RETRY}${id}${IDLE_EVENT}` : `${id}${RETRY}`);
    if (signal.aborted) this.finish();
    signal.addEventListener('abort', () => this.finish(), { once: true });
    for (const one of this.followed) void this.#follow(one);
  }

  override _read(): void {
    this.#fullMs = this.#waitedMs();
    this.#fullSinceMs = undefined;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const wake of waiting) wake();
  }

  override _destroy(error: Error | null, callback: (error?: Error | null) => void): void {
    this.stop();
    callback(error);
  }

  async #follow(one: Followed): Promise<void> {
    try {
      await this.untilDue?.(one);
      while (one.next < one.end && (await this.#hasRoom())) {
        const following = one.reader.follow((result) => this.#take(one, result));
        if (following !== undefined) await following;
        if (one.next >= one.end || !(await this.#hasRoom())) break;
        await this.#sendNext(one);
      }
    } catch (error) {
      // A reader that was closed here fails with CLOSED, too.
      if (one.next < one.end) this.fail(error);
    }
    one.reader.close();
    one.memory.close();
    if (this.followed.every(({ next, end }) => next >= end)) this.finish();
  }

  /** Sends a shared result, unless the client is slow, the result is large, or the events begin or end within it. */
  #take(one: Followed, result: ReadResult): boolean {
    if (this.isOver || this.readableLength >= BUFFER_BYTES) return false;
    if (one.next < (result.removedBefore ?? 0)) return false;
    if (this.partOf(result, one) !== result || one.end !== Number.POSITIVE_INFINITY) return false;
    let texts = SHARED_EVENTS.get(result);
    if (texts === undefined) {
      texts = new Map();
      SHARED_EVENTS.set(result, texts);
    }
    const variant = `${this.wantsNulls}${this.variant()}`;
    const text = texts.get(variant) ?? this.#formatShared(one, result, SHARED_RECORDS_MAX / (texts.size + 1));
    if (text === undefined) return false;
    texts.set(variant, text);
    this.#onRead(result);
    one.next = result.nextOffset;
    this.push(text);
    return true;
  }

  /** Returns undefined for more than `recordsMax` records, and for those that #send() treats specially. */
  #formatShared(one: Followed, { batches, appendTimes }: ReadResult, recordsMax: number): Buffer | undefined {
    if (batches.reduce((sum, batch) => sum + readBatchHeader(batch).recordCount, 0) > recordsMax) return undefined;
    const decoded = batches.map((batch) => recordsOrFault(batch, one.next));
    if (!decoded.every(isPlain)) return undefined;
    return Buffer.from(decoded.map((records, at) => this.#eventsOf(one, records, appendTimes?.[at])).join(''));
  }

  async #sendNext(one: Followed): Promise<void> {
    let isSent = false;
    try {
      const result = await one.reader.next(READ_BYTES);
      const missed = missedBy(one, result, this.env.clock.nowMs());
      if (missed !== undefined) throw missed;
      const waitedBeforeMs = this.#waitedMs();
      const waitedMs = (): number => this.#waitedMs() - waitedBeforeMs;
      one.memory.sending(bytesOf(result), () => isSent, waitedMs);
      await this.#send(one, result);
    } finally {
      isSent = true;
      one.memory.release();
    }
  }

  async #send(one: Followed, result: ReadResult): Promise<void> {
    const { batches, appendTimes, nextOffset } = this.partOf(result, one);
    this.#onRead(result);
    for (const [at, batch] of batches.entries()) {
      const { recordCount } = readBatchHeader(batch);
      const max = Math.min(PART_RECORDS, Math.ceil((recordCount * BUFFER_BYTES) / batch.byteLength));
      let decoder: RecordDecoder | undefined;
      for (let isAll = false; !isAll && one.next < one.end;) {
        if (!(await this.#hasRoom())) return;
        isAll = await this.#turns.run(undefined, () => {
          // The response may have ended while this step was queued.
          if (this.isOver) return true;
          try {
            decoder ??= new RecordDecoder(batch, one.next);
            const records = decoder.next(max);
            const text = this.#eventsOf(one, records, appendTimes?.[at]);
            if (text !== '') this.push(text);
            return records.length < max;
          } catch (error) {
            if (!LogError.is(error)) throw error;
            this.push(problemEvent(unreadableBatch(batch, error)));
            return true;
          }
        });
      }
    }
    one.next = Math.max(one.next, nextOffset);
  }

  /** Moves past the records. Their text is sent without yielding, because other partitions' ids have this position. */
  #eventsOf(one: Followed, records: readonly DecodedRecord[], appendTime: number | undefined): string {
    let text = '';
    for (const record of records) {
      if (record.offset >= one.end) break;
      one.next = record.offset + 1;
      text += this.eventOf(record, appendTime, one);
    }
    return text;
  }

  /** Resolves once the client has taken what waits for it; false: the events are over. */
  async #hasRoom(): Promise<boolean> {
    while (!this.isOver && this.readableLength >= BUFFER_BYTES) {
      this.#fullSinceMs ??= this.env.clock.monotonicMs();
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
    return !this.isOver;
  }

  /** How long the response has waited for the client so far. Waits for the read scheduler do not count. */
  #waitedMs(): number {
    return this.#fullMs + (this.#fullSinceMs === undefined ? 0 : this.env.clock.monotonicMs() - this.#fullSinceMs);
  }

  #onBeat(): void {
    try {
      const sign = this.#signOfLife();
      if (this.isOver) return;
      const open = this.followed.filter(({ next, end }) => next < end);
      const isStranded = open.some(({ reader }) => {
        return reader.isStranded && (reader.restsAt ?? reader.position) >= reader.tail;
      });
      if (isStranded) this.finish(new LogError('NO_LEADER', 'this replica receives nothing new at the moment'));
      else if (sign !== undefined && this.readableLength === 0) this.push(sign);
    } catch (error) {
      this.fail(error);
    }
  }

  #signOfLife(): string | undefined {
    if (this.#options.hasIdleEvents) return `${this.pulse()}${IDLE_EVENT}`;
    return ++this.#beats % BEATS_PER_COMMENT === 0 ? `${this.pulse() || ':\n'}\n` : undefined;
  }

  protected fail(error: unknown): void {
    if (this.isOver) return;
    // The node stops: the client connects to another one.
    const isClosed = LogError.is(error) && error.code === 'CLOSED';
    this.finish(isClosed ? undefined : this.#options.toLogError(error));
  }

  /** Sends what is there, and closes: a browser connects again. */
  protected finish(error?: LogError): void {
    if (this.isOver) return;
    this.stop();
    if (error !== undefined) this.push(problemEvent(error));
    this.push(null);
  }

  protected stop(): void {
    this.isOver = true;
    this.#heartbeat.cancel();
    for (const { reader } of this.followed) reader.close();
    this._read();
  }
}

/** Whether a batch is readable, and has records but no marker, which may end a response. */
function isPlain(records: DecodedRecord[] | LogError): records is DecodedRecord[] {
  return !LogError.is(records) && records.length > 0 && records.every((record) => markerOf(record) === undefined);
}
