/**
 * The pull-based readers of subscriptions. LocalReader reads this node's replica and is woken by commits; RemoteReader
 * long-polls another node. The reads themselves are in replica-reads.ts and forwarding.ts.
 */

import type { TimerHandle, Timers } from '../../base/env.ts';
import type { Route } from '../../node/index.ts';
import type { FeedWaiter, Replica, StreamView } from '../../partition/index.ts';
import { LogError, type ReadLevel, type SeenLog, seenIn } from '../../protocol/index.ts';
import type {
  Caller,
  Reader,
  ReadRequest,
  ReadResult,
  ReadStamp,
  Reserve,
  SubscribeRequest,
  TakeShared,
} from '../api.ts';
import type { ReadMemory } from './read-budget.ts';
import type { ReadScheduler } from './read-scheduler.ts';
import { type Follower, SHARED_BYTES_MAX, type TailDelivery } from './tail-delivery.ts';

const NO_NAME = new Uint8Array(0);
/** How often a reader that waits before a gap checks whether a trim has overtaken it. No record would wake it. */
const TRIM_CHECK_MS = 1_000;

/** The local replica that serves a read, and its route. */
export interface ReadSource {
  readonly route: Route;
  readonly partition: Replica;
}

type ReaderOptions = Pick<SubscribeRequest, 'stream' | 'isContinued' | 'memory' | 'codecs'>;

/** The part of replica-reads.ts that a LocalReader uses. */
export interface LocalReads {
  readonly timers: Pick<Timers, 'every'>;
  readonly scheduler: ReadScheduler;
  readonly tails: TailDelivery;
  /** Like peekHere(), and counts the result as delivered once. */
  readHere(caller: Caller, ...read: Parameters<LocalReads['peekHere']>): Promise<ReadResult>;
  peekHere(
    source: ReadSource,
    offset: number,
    bytesMax: number,
    level: ReadLevel,
    stream: string | undefined,
    view?: StreamView & Pick<ReadRequest, 'memory' | 'isPrompt' | 'isCheck' | 'signal'>,
  ): Promise<ReadResult>;
  /** Waits until a read needs no more from the archive's store. @throws LogError NOT_YET */
  whenLoaded(source: ReadSource, offset: number, bytesMax: number, signal: AbortSignal): Promise<void>;
  /** Looks up the replica again: it may have been reopened after a failure, or deleted with its topic. */
  refresh(source: ReadSource): ReadSource;
  /** Checks that a reopened replica still has the records below `offset`. @throws LogError NOT_YET, STALE_TOKEN */
  checkReopened(before: ReadSource, after: ReadSource, offset: number): Promise<void>;
  stamp(source: ReadSource, level: ReadLevel): ReadStamp;
  isStranded(partition: Replica): boolean;
}

/**
 * A snapshot may have brought other records for the offsets that a reader has passed. With an archive, no trim stops
 * that reader. So it has to start again with its cursor, which is checked.
 * @param origin The origin of the replica's state when the reader's position was checked.
 */
function replacementOf({ route, partition }: ReadSource, origin: object | undefined): LogError | undefined {
  if (partition.reads.origin === origin || route.topic.archive === undefined) return undefined;
  return new LogError('NOT_YET', 'A snapshot has replaced the log of this replica during the read. Repeat the read.');
}

/** @throws LogError NOT_YET, as replacementOf() describes. */
export function expectOrigin(source: ReadSource, origin: object | undefined): void {
  const replacement = replacementOf(source, origin);
  if (replacement !== undefined) throw replacement;
}

/** Reads this node's replica. */
export class LocalReader implements Reader, Follower {
  readonly codecs: number;
  readonly #reads: LocalReads;
  #source: ReadSource;
  #origin: object | undefined;
  #position: number;
  /** The level of the last result. Results after the first one promise only 'any'. */
  #level: ReadLevel;
  readonly #caller: Caller;
  readonly #memory: ReadMemory | undefined;
  readonly #stream: string | undefined;
  /** The name of the stream; empty without one. */
  readonly #name: Uint8Array;
  #isClosed = false;
  /** See StreamView. It holds from the second read on, or from the first if the reader resumes. */
  #isContinued: boolean;
  /** The last read reached the tail. */
  #isAtTail = false;
  /** The last read of a stream reached the tail as it was when that read began. */
  #isLive = false;
  #wake: (() => void) | undefined;
  /** Ends the wait for a record of its stream. */
  #resume: (() => void) | undefined;
  #waiter: FeedWaiter | undefined;
  /** All waits share this callback, because a node may have ten thousand waiting readers. */
  readonly #onRecord = (from: number | undefined): void => {
    this.#position = from ?? this.#position;
    this.#endStreamWait();
  };
  /** The argument of follow(), and the function that ends it. Both are set while it lasts. */
  #take: TakeShared | undefined;
  #endFollow: (() => void) | undefined;

  constructor(
    reads: LocalReads,
    source: ReadSource,
    position: number,
    level: ReadLevel,
    caller: Caller,
    { stream, isContinued = false, memory, codecs = 0 }: ReaderOptions,
  ) {
    this.codecs = codecs;
    this.#isContinued = isContinued;
    this.#caller = caller;
    this.#memory = memory;
    this.#stream = stream;
    // The name is copied, because a small Buffer keeps its whole pool alive.
    this.#name = stream === undefined ? NO_NAME : new Uint8Array(Buffer.from(stream));
    this.#reads = reads;
    this.#source = source;
    this.#origin = source.partition.reads.origin;
    this.#position = position;
    this.#level = level;
  }

  get topicId(): number {
    return this.#source.route.topic.id;
  }

  get partitions(): number {
    return this.#source.route.topic.partitions.length;
  }

  get position(): number {
    return this.#position;
  }

  get earliest(): number {
    const { reads } = this.#source.partition;
    return this.#stream === undefined ? reads.earliest : reads.earliestOf(this.#name);
  }

  get tail(): number {
    return this.#source.partition.reads.tail;
  }

  get leaderTail(): number | undefined {
    return this.#source.partition.leaderTail;
  }

  get restsAt(): number | undefined {
    // A queued follower has a record below the tail to read.
    const isResting = this.#take === undefined ? this.#resume !== undefined : this.#isAtTail;
    return isResting && this.#stream !== undefined ? this.tail : undefined;
  }

  get partition(): Replica {
    return this.#source.partition;
  }

  get stream(): string | undefined {
    return this.#stream;
  }

  get isStranded(): boolean {
    return this.#reads.isStranded(this.#source.partition);
  }

  stamp(): ReadStamp {
    return this.#reads.stamp(this.#source, this.#level);
  }

  async next(bytesMax: number, onWaiting?: () => void, reserve?: Reserve): Promise<ReadResult> {
    for (;;) {
      if (this.#isClosed) throw closedReader();
      if (this.#stream !== undefined && this.#isAtTail) {
        onWaiting?.();
        await this.#waitForStream();
        this.#isAtTail = false;
        continue;
      }
      if (this.#stream === undefined && this.partition.reads.load(this.#position, bytesMax) !== undefined) {
        // The other subscriptions of a connection must not wait for the store.
        onWaiting?.();
        await this.#waitForArchive(bytesMax);
        await reserve?.();
      }
      let tailBefore = 0;
      const read = (): Promise<ReadResult> => {
        const source = this.#reads.refresh(this.#source);
        if (source.partition !== this.#source.partition) return this.#moveTo(source).then(read);
        this.#source = source;
        tailBefore = this.tail;
        const view = { isContinued: this.#isContinued, memory: this.#memory, codecs: this.codecs };
        return this.#reads.readHere(this.#caller, this.#source, this.#position, bytesMax, 'any', this.#stream, view);
      };
      const { scheduler } = this.#reads;
      const result = await (this.#isLive ? scheduler.runLive(read) : scheduler.run(this.#caller, read));
      expectOrigin(this.#source, this.#origin);
      this.#isLive = this.#stream !== undefined && result.nextOffset >= tailBefore;
      this.#isContinued = true;
      this.#isAtTail = result.nextOffset >= result.tail;
      if (result.batches.length > 0) {
        this.#level = result.level;
        this.#position = result.nextOffset;
        return result;
      }
      if (this.#stream !== undefined) {
        // The records of other streams are skipped, so they may be trimmed while this reader waits.
        this.#position = result.nextOffset;
        continue;
      }
      onWaiting?.();
      await this.#advance(result.nextOffset);
      await reserve?.();
    }
  }

  follow(take: TakeShared): Promise<void> | undefined {
    const isUnindexed = this.#stream !== undefined && !this.partition.reads.hasStreams;
    if (this.#isClosed || isUnindexed || !(this.#isAtTail || this.#position === this.tail)) return undefined;
    this.#isContinued = true;
    return new Promise((resolve) => {
      this.#take = take;
      this.#endFollow = resolve;
      this.#rest();
    });
  }

  watch(wake: (offset?: number) => void): FeedWaiter | undefined {
    const { reads } = this.partition;
    if (this.#stream !== undefined) return reads.watchStream(this.#name, this.#position, wake);
    if (reads.tail <= this.#position) return reads.watch(this.#position, () => wake());
    wake();
    return undefined;
  }

  onDue(offset = 0): void {
    // The records of other streams are skipped, because they may be trimmed by now.
    this.#position = Math.max(this.#position, offset);
    this.#isAtTail = false;
  }

  async peek(codecs: number): Promise<ReadResult | undefined> {
    const { reads } = this.partition;
    const [position, stream] = [this.#position, this.#stream];
    try {
      const source = this.#reads.refresh(this.#source);
      if (source.partition !== this.partition) return undefined;
      if (!(stream === undefined ? reads.isInMemory(position) : reads.isStreamInMemory(this.#name, position))) {
        return undefined;
      }
      return await this.#reads.peekHere(source, position, SHARED_BYTES_MAX, 'any', stream, {
        isContinued: true,
        codecs,
      });
    } catch {
      // next() repeats the read, and reports the error to each reader.
      return undefined;
    }
  }

  offer(result: ReadResult, bytes: number): boolean {
    if (replacementOf(this.#source, this.#origin) !== undefined || this.#take?.(result, bytes) !== true) {
      this.leave();
      return false;
    }
    this.#position = result.nextOffset;
    this.#level = result.level;
    if (!this.#isClosed) this.#rest();
    return true;
  }

  leave(): void {
    this.#endFollow?.();
    this.#take = undefined;
    this.#endFollow = undefined;
  }

  close(): void {
    this.#isClosed = true;
    this.#wake?.();
    this.#waiter?.cancel();
    this.#endStreamWait();
    this.#reads.tails.forget(this);
    this.leave();
  }

  /** Waits for the next record as a follower. */
  #rest(): void {
    this.#isAtTail = true;
    this.#reads.tails.rest(this);
  }

  async #moveTo(reopened: ReadSource): Promise<void> {
    await this.#reads.checkReopened(this.#source, reopened, this.#position);
    this.#source = reopened;
    this.#origin = reopened.partition.reads.origin;
  }

  /** Resolves once there is a record at `offset`, which is the position or the end of a gap, or after a trim. */
  #advance(offset: number): Promise<void> {
    const { reads } = this.#source.partition;
    if (this.#isClosed || reads.tail > offset) return Promise.resolve();
    const trimCheck = offset > this.#position ? this.#wakeWhenTrimmed() : undefined;
    return new Promise((resolve) => {
      const end = (): void => {
        trimCheck?.cancel();
        resolve();
      };
      const waiter = reads.watch(offset, end);
      this.#wake = () => {
        waiter.cancel();
        end();
      };
    });
  }

  #wakeWhenTrimmed(): TimerHandle {
    return this.#reads.timers.every(TRIM_CHECK_MS, () => {
      if (this.earliest > this.#position) this.#wake?.();
    });
  }

  async #waitForArchive(bytesMax: number): Promise<void> {
    const closed = new AbortController();
    this.#wake = () => closed.abort();
    await this.#reads.whenLoaded(this.#source, this.#position, bytesMax, closed.signal).catch((error: unknown) => {
      throw this.#isClosed ? closedReader() : error;
    });
  }

  /** Resolves when the stream has a record at or after the position, and moves the position there. */
  #waitForStream(): Promise<void> {
    if (this.#isClosed) return Promise.resolve();
    return new Promise((resolve) => {
      this.#resume = resolve;
      this.#waiter = this.#source.partition.reads.watchStream(this.#name, this.#position, this.#onRecord);
    });
  }

  #endStreamWait(): void {
    const resume = this.#resume;
    this.#resume = undefined;
    resume?.();
  }
}

type RemoteRead = (
  offset: number,
  bytesMax: number,
  seen: SeenLog | undefined,
  isPrompt: boolean,
) => Promise<ReadResult>;

/** Long-polls the replica of another node. */
export class RemoteReader implements Reader {
  /** A remote reader is never stranded, because each request chooses a replica again. */
  readonly isStranded = false;
  readonly #ask: RemoteRead;
  readonly #isStreamReader: boolean;
  #last: ReadResult;
  #position: number;
  #isClosed = false;
  #close: (() => void) | undefined;

  constructor(ask: RemoteRead, first: ReadResult, isStreamReader: boolean) {
    this.#ask = ask;
    this.#isStreamReader = isStreamReader;
    this.#last = first;
    this.#position = first.fromOffset;
  }

  get topicId(): number {
    return this.#last.topicId;
  }

  get position(): number {
    return this.#position;
  }

  get earliest(): number {
    return this.#last.earliest;
  }

  get tail(): number {
    return this.#last.tail;
  }

  get restsAt(): number | undefined {
    return this.#isStreamReader && this.#last.batches.length === 0 ? this.#position : undefined;
  }

  stamp(): ReadStamp {
    const { level, node, appliedOffset, term, lineage, removedBefore, removedAgoMs } = this.#last;
    return { level, node, appliedOffset, term, lineage, removedBefore, removedAgoMs };
  }

  async next(bytesMax: number, onWaiting?: () => void, reserve?: Reserve): Promise<ReadResult> {
    for (;;) {
      const result = await this.poll(bytesMax, onWaiting, reserve);
      if (result !== undefined) return result;
    }
  }

  /** Like next(), but makes a single request. Returns undefined if that request delivers no records. */
  async poll(bytesMax: number, onWaiting?: () => void, reserve?: Reserve): Promise<ReadResult | undefined> {
    if (this.#isClosed) throw closedReader();
    // A request waits for the archive only after `onWaiting` has let the connection's other subscriptions pass.
    const isPrompt = this.#last.batches.length > 0;
    this.#last = await this.#unlessClosed(this.#ask(this.#position, bytesMax, seenIn(this.#last), isPrompt));
    const reserving = this.#last.batches.length > 0 && !this.#isStreamReader ? reserve?.() : undefined;
    if (reserving !== undefined) {
      // The records are requested again.
      this.#last = { ...this.#last, batches: [] };
      await reserving;
      return undefined;
    }
    if (this.#last.batches.length > 0) {
      this.#position = this.#last.nextOffset;
      return this.#last;
    }
    if (this.#isStreamReader) this.#position = this.#last.nextOffset;
    onWaiting?.();
    return undefined;
  }

  follow(): undefined {
    return undefined;
  }

  #unlessClosed(asked: Promise<ReadResult>): Promise<ReadResult> {
    return new Promise((resolve, reject) => {
      this.#close = () => reject(closedReader());
      asked.then(resolve, reject);
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#close?.();
  }
}

function closedReader(): LogError {
  return new LogError('CLOSED', 'The reader was closed.', { outcome: 'none' });
}
