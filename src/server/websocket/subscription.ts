/**
 * One SUBSCRIBE of a session: a loop that reads from the broker only while the client has credit and its send queue is
 * below the limit, so that a slow consumer costs one reader and no memory. Its buffer is the log itself.
 * At the tail, it shares reads and DATA frames with the other subscriptions there (tail-delivery.ts).
 *
 * Order of its messages: POSITION with the resolved start, DATA up to the credit, POSITION when it catches up or, while
 * it waits for credit, when the tail moves, END last and once. While a stream is idle, POSITION moves its client on
 * before retention removes the records of other streams there: else it could not subscribe again at its position.
 * POSITION also announces added partitions.
 */
import {
  type BrokerApi,
  bytesOf,
  type Outlet,
  type Reader,
  type ReadMemory,
  type ReadResult,
  type ReadStamp,
  type SubscribeRequest,
} from '../../api/index.ts';
import {
  BATCH_BYTES_MAX,
  CREDIT_BYTES_MAX,
  encodeFrame,
  failureOf,
  LogError,
  type Message,
  readBatchHeader,
} from '../../protocol/index.ts';
import { joinSmallChunks } from '../socket/join-chunks.ts';

/** The approximate size of a DATA frame: large enough to amortize it, small enough not to delay the acks after it. */
const DATA_BYTES = 1024 * 1024;
/** A read of a partition counts at least this much, because it returns a whole batch however low the credit is. */
const READ_BYTES_MIN = 32 * 1024;

/** The DATA frames of shared results, by channel. */
const SHARED_FRAMES = new WeakMap<ReadResult, Map<number, SharedFrame>>();

interface SharedFrame {
  /** The start offset, which differs between the readers of a stream. */
  readonly fromOffset: number;
  readonly chunks: readonly Uint8Array[];
}

/** What a subscription needs of its session. */
export interface SubscriptionHost extends Outlet {
  readonly broker: BrokerApi;
  send(channel: number, message: Message, payload?: readonly Uint8Array[]): void;
  /** Like send(), for the chunks of an encoded frame. They are not changed. */
  sendFrame(channel: number, chunks: readonly Uint8Array[]): void;
  /** False while the client does not take what is queued and being read for it. */
  canSend(): boolean;
  /** Like canSend(), for a shared result. Reads do not count, because they may be waiting for memory. */
  canShare(): boolean;
  /** The most that is worth reading at once for the client's link. */
  readonly readBytesMax: number;
  /** A read of about so many bytes begins: they count against the send queue until it has ended. */
  onReadBegun(bytes: number): void;
  /** The read has ended and its records were sent, or it is waiting for records. */
  onReadEnded(channel: number, bytes: number): void;
  /** Returns a function that tells whether everything that was sent so far has left the node. */
  sentMark(): () => boolean;
  onRead(bytes: number): void;
  /** The channel is free again; called before END is sent. */
  onEnded(channel: number): void;
  toLogError(error: unknown): LogError;
}

export class Subscription {
  readonly isOfStream: boolean;
  readonly #host: SubscriptionHost;
  readonly #channel: number;
  /** Payload bytes the client still allows. May go below 0 by one record batch, never further. */
  #credit: number;
  #reader: Reader | undefined;
  /** Set once the client or the session wants it to end. */
  #ending: 'asked' | 'silent' | undefined;
  /** Why the client is to go on elsewhere, if it is. */
  #stranded: LogError | undefined;
  /** Wakes the loop when it waits for credit or for the send queue. */
  #wake: (() => void) | undefined;
  #isCaughtUp = false;
  #sentTail = 0;
  /** The leader's tail, if the last POSITION has shown it instead of the replica's. */
  #sentTailAhead: number | undefined;
  /** What the client expects next. */
  #sentPosition = 0;
  #sentStamp: ReadStamp | undefined;

  constructor(host: SubscriptionHost, channel: number, creditBytes: number, isOfStream: boolean) {
    this.isOfStream = isOfStream;
    this.#host = host;
    this.#channel = channel;
    this.#credit = creditBytes;
  }

  /** Whether the subscription waits at the tail of a replica that receives no new records. */
  get isStranded(): boolean {
    return this.#reader?.isStranded === true && (this.#isCaughtUp || this.#reader.restsAt !== undefined);
  }

  /** Runs until it ended; never rejects but for a broken invariant. */
  async run(request: SubscribeRequest): Promise<void> {
    let failure: LogError | undefined;
    const memory = this.#host.broker.readMemory(this.#host, DATA_BYTES);
    try {
      this.#reader = await this.#host.broker.subscribe({ ...request, memory });
      if (this.#ending === undefined) await this.#deliver(this.#reader, memory);
    } catch (error) {
      failure = this.#stranded ?? this.#host.toLogError(error);
    }
    this.#reader?.close();
    memory.close();
    this.#host.onEnded(this.#channel);
    if (this.#ending === 'silent') return;
    // A reader closed by UNSUBSCRIBE fails with CLOSED, which is no error for the client.
    const reported = this.#ending === undefined ? failure : undefined;
    const nextOffset = this.#reader?.position ?? 0;
    this.#host.send(this.#channel, { kind: 'end', failure: reported && failureOf(reported), nextOffset });
  }

  /** @throws LogError INVALID when the client piles up more than it may. */
  addCredit(bytes: number): void {
    if (this.#credit + bytes > CREDIT_BYTES_MAX) {
      throw new LogError('INVALID', `credit of a subscription is at most ${CREDIT_BYTES_MAX} bytes`);
    }
    this.#credit += bytes;
    this.wake();
  }

  /** The send queue may have drained, or credit may have arrived. */
  wake(): void {
    this.#wake?.();
  }

  /** @param how 'asked': END is sent; 'silent': the connection is gone or about to be. */
  end(how: 'asked' | 'silent'): void {
    if (this.#ending !== 'silent') this.#ending = how;
    this.#reader?.close();
    this.wake();
  }

  /** Called about every heartbeat: an idle consumer gets the new tail, or an error when its replica receives no
   *  data. */
  onHeartbeat(): void {
    const reader = this.#reader;
    if (reader === undefined) return;
    if (this.isStranded) {
      this.#stranded = new LogError('NO_LEADER', 'This replica receives nothing new at the moment.');
      reader.close();
      return;
    }
    // A subscription that waits for credit is in no read that could fail.
    if (this.#wake !== undefined && reader.isRefused === true) {
      this.wake();
      return;
    }
    const { restsAt, earliest, tail } = reader;
    if (this.#wake !== undefined && tail !== this.#sentTail) this.#sendPosition(reader);
    else if (this.#tailAhead(reader) !== this.#sentTailAhead) this.#sendPosition(reader, this.#sentPosition);
    // An idle reader is updated rarely, as there may be thousands: when its position is in the older half of the log.
    else if (restsAt !== undefined && this.#sentPosition < (earliest + tail) / 2) this.#sendPosition(reader, restsAt);
  }

  async #deliver(reader: Reader, memory: ReadMemory): Promise<void> {
    this.#sendPosition(reader);
    // A topic with streams cannot grow.
    if (!this.isOfStream) {
      reader.watchGrowth?.(reader.partitions ?? 0, (count) => this.#sendPosition(reader, this.#sentPosition, count));
    }
    const leastBytes = this.isOfStream ? 0 : READ_BYTES_MIN;
    for (;;) {
      const following = this.#isCaughtUp && this.#credit > 0 ? reader.follow(this.#take) : undefined;
      if (following !== undefined) await following;
      while (this.#mustWait(reader)) await this.#woken();
      if (this.#ending !== undefined) return;
      const { readBytesMax } = this.#host;
      const bytes = Math.min(this.#credit, DATA_BYTES, readBytesMax);
      // A read returns at least one batch, so small reads for a slow link must not begin in all partitions at once.
      const expectedBytes = readBytesMax < DATA_BYTES ? DATA_BYTES : Math.max(bytes, leastBytes);
      // A read that waits at the tail has no bytes yet, and must not block other reads.
      let begunBytes = reader.position < reader.tail ? expectedBytes : 0;
      const onReadEnded = (): void => {
        this.#host.onReadEnded(this.#channel, begunBytes);
        begunBytes = 0;
      };
      // Thousands of partitions can get records at once, and their reads must also fit into the send queue.
      const reserve = (): Promise<void> | undefined => {
        if (begunBytes > 0) return undefined;
        if (this.#mustWait(reader)) {
          memory.release();
          return this.#woken().then(reserve);
        }
        begunBytes = expectedBytes;
        this.#host.onReadBegun(begunBytes);
        return undefined;
      };
      this.#host.onReadBegun(begunBytes);
      let result: ReadResult;
      try {
        result = await reader.next(bytes, onReadEnded, reserve);
        if (this.#ending !== undefined) return;
        // The client's cursor needs a term and a lineage that cover these records.
        if (this.#isOutdated(reader.stamp()) || mayLackTombstones(result))
          this.#sendPosition(reader, this.#sentPosition);
        this.#sendData(result);
        memory.sending(bytesOf(result), this.#host.sentMark());
      } finally {
        memory.release();
        onReadEnded();
      }
      const isAtTail = result.nextOffset >= result.tail;
      if (isAtTail && !this.#isCaughtUp) this.#sendPosition(reader);
      this.#isCaughtUp = isAtTail;
      // Subscriptions that were woken by the end of this read go first.
      await Promise.resolve();
    }
  }

  /** Sends a shared result, unless the client is slow, or the loop would have read less or sent a POSITION. */
  readonly #take = (result: ReadResult, bytes: number): boolean => {
    const plainBytes = bytes + (result.savedBytes ?? 0);
    const hasCredit = result.batches.length === 1 ? this.#credit > 0 : this.#credit >= plainBytes;
    if (!hasCredit || !this.#host.canShare() || this.#isOutdated(result) || mayLackTombstones(result)) return false;
    const fromOffset = this.isOfStream ? this.#sentPosition : result.fromOffset;
    let frames = SHARED_FRAMES.get(result);
    if (frames === undefined) {
      frames = new Map();
      SHARED_FRAMES.set(result, frames);
    }
    let frame = frames.get(this.#channel);
    if (frame?.fromOffset !== fromOffset) {
      frame = { fromOffset, chunks: joinSmallChunks(this.#encodeData(result, fromOffset, result)) };
      frames.set(this.#channel, frame);
    }
    this.#credit -= plainBytes;
    this.#host.onRead(bytes);
    this.#host.sendFrame(this.#channel, frame.chunks);
    this.#sentTail = result.tail;
    this.#sentPosition = result.nextOffset;
    return true;
  };

  /** Whether the credit or the send queue forbids a read now. */
  #mustWait(reader: Reader): boolean {
    return this.#ending === undefined && (this.#credit <= 0 || !this.#host.canSend()) && reader.isRefused !== true;
  }

  #woken(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = () => {
        this.#wake = undefined;
        resolve();
      };
    });
  }

  #isOutdated({ term, lineage }: ReadStamp): boolean {
    return term !== this.#sentStamp?.term || lineage !== this.#sentStamp.lineage;
  }

  /** The leader's tail, if the replica lags. The reader of a stream skips records, and might never reach that tail. */
  #tailAhead({ tail, leaderTail = 0 }: Reader): number | undefined {
    return leaderTail > tail && !this.isOfStream ? leaderTail : undefined;
  }

  #sendPosition(reader: Reader, position: number = reader.position, grownTo?: number): void {
    const { tail, earliest, topicId } = reader;
    this.#sentTail = tail;
    this.#sentTailAhead = this.#tailAhead(reader);
    const shownTail = this.#sentTailAhead ?? tail;
    this.#sentPosition = position;
    const partitions = this.#sentStamp === undefined ? reader.partitions : grownTo;
    this.#sentStamp = reader.stamp();
    this.#isCaughtUp = position >= tail;
    this.#host.send(this.#channel, {
      kind: 'position',
      offset: position,
      tail: shownTail,
      earliest,
      caughtUp: position >= shownTail,
      topicId,
      partitions,
      ...this.#sentStamp,
    });
  }

  #sendData(result: ReadResult): void {
    // A reader of a stream skips what other streams have before its next record.
    let next = this.isOfStream ? this.#sentPosition : result.fromOffset;
    this.#credit -= result.savedBytes ?? 0;
    for (const part of partsOf(result)) {
      this.#credit -= part.bytes;
      this.#host.onRead(part.bytes);
      this.#host.sendFrame(this.#channel, this.#encodeData(result, next, part));
      next = part.nextOffset;
    }
    this.#sentTail = result.tail;
    this.#sentPosition = next;
  }

  #encodeData({ tail, compacted }: ReadResult, fromOffset: number, part: Omit<Part, 'bytes'>): Uint8Array[] {
    const { batches, nextOffset, appendTimes } = part;
    const filtered = this.isOfStream;
    const message = { kind: 'data', fromOffset, nextOffset, tail, compacted, filtered, appendTimes } as const;
    return encodeFrame(this.#channel, message, batches);
  }
}

interface Part extends Pick<ReadResult, 'batches' | 'appendTimes' | 'nextOffset'> {
  readonly bytes: number;
}

/** The batches of a read cut into frames: the cap of a read is soft by one batch, that of a frame is not. */
function partsOf(result: ReadResult): readonly Part[] {
  const bytes = bytesOf(result);
  if (bytes === 0) return [];
  const { nextOffset, appendTimes } = result;
  if (bytes <= BATCH_BYTES_MAX) return [{ batches: result.batches, appendTimes, bytes, nextOffset }];
  return result.batches.map((batch, at) => {
    // Holes go with the batch in front of them, so that parts follow each other without one.
    const following = result.batches[at + 1];
    const end = following === undefined ? nextOffset : readBatchHeader(following).baseOffset;
    const times = appendTimes?.slice(at, at + 1);
    return { batches: [batch], appendTimes: times, bytes: batch.byteLength, nextOffset: end };
  });
}

/** Whether the client needs a POSITION before these records, from which it learns of the removed tombstones. */
function mayLackTombstones({ compacted, fromOffset, removedBefore = 0 }: ReadResult): boolean {
  return compacted && fromOffset < removedBefore;
}
