/**
 * append() and appendBatch(): each call sends one batch immediately, and retries do not duplicate it. For that the
 * batch belongs to one of a small pool of internal producers, with one batch in flight each, so that calls do not wait
 * for each other and do not fail together. The order of concurrent calls is not defined.
 *
 * The producers are reused: every producer id needs a row in the partition's replicated table, and many new ones would
 * displace the rows of the application's producers.
 */
import { type AckMessage, assert, type JobOptions, LogError } from '../../protocol/index.ts';
import { onAbort } from '../connection/on-abort.ts';
import { abortedError, closedError, withOutcome } from '../connection/operation.ts';
import type { PartitionRef } from '../connection/topic-directory.ts';
import { PartitionSender, type SenderHost } from './partition-sender.ts';
import { randomProducerId } from './producer-options.ts';
import type { SealedBatch, When } from './send-queue.ts';

/** The maximum number of internal producers per partition, and so of its concurrent appends. */
const SLOTS_MAX = 64;
/**
 * Partitions with a pool; the least recently used pools are removed first. More than the partitions of one topic,
 * because new producers need new rows.
 */
const POOLS_MAX = 1_000;
/** Bytes of appends that wait for a free producer. */
const WAITING_BYTES_MAX = 32 * 1024 * 1024;

export interface OneShotOptions {
  readonly signal?: AbortSignal | undefined;
  /** See SealedBatch. */
  readonly ifVersion?: number | 'new' | undefined;
  readonly later?: When | undefined;
  readonly job?: JobOptions | undefined;
  readonly isJobList?: boolean | undefined;
}

interface Wanted {
  readonly bytes: Uint8Array;
  readonly recordCount: number;
  readonly signal: AbortSignal | undefined;
  readonly ifVersion: number | 'new' | undefined;
  readonly later: When | undefined;
  readonly job: JobOptions | undefined;
  readonly isJobList: boolean | undefined;
}

interface Call {
  readonly wanted: Wanted;
  /** Appends it to another partition. */
  readonly elsewhere: ((deadlineMs: number) => Promise<AckMessage>) | undefined;
  /** The deadline on the monotonic clock. If undefined, the time limit begins when the batch is sent. */
  readonly deadlineMs: number | undefined;
  readonly resolve: (ack: AckMessage | Promise<AckMessage>) => void;
  readonly reject: (error: LogError) => void;
  /** Called when its signal aborts while it waits. */
  readonly giveUp: () => void;
  /** Removes the listener from its signal. */
  offSignal: (() => void) | undefined;
}

export class OneShotAppends {
  readonly #host: SenderHost;
  /** Pools by topic id and partition. From half of POOLS_MAX on, they are kept in order of last use. */
  readonly #pools = new Map<string, SlotPool>();
  /** Calls in progress, including those that wait for the metadata of the topic. */
  #calls = 0;
  /** Called when no call is in progress any more. */
  #endWaiters: (() => void)[] = [];

  constructor(host: SenderHost) {
    this.#host = host;
  }

  /**
   * Runs a call that appends to a topic.
   * @throws LogError CIRCUIT_OPEN
   */
  async run<T>(topic: string, call: () => Promise<T>): Promise<T> {
    const { breaker } = this.#host;
    breaker?.enter(topic);
    this.#calls++;
    try {
      const result = await call();
      breaker?.succeeded(topic);
      return result;
    } catch (error) {
      breaker?.failed(topic, error);
      throw error;
    } finally {
      this.#calls--;
      if (this.#calls === 0) for (const resolve of this.#endWaiters.splice(0)) resolve();
    }
  }

  /** Resolves once no call is in progress, also after failures. */
  ended(): Promise<void> {
    return this.#calls === 0 ? Promise.resolve() : new Promise((resolve) => this.#endWaiters.push(resolve));
  }

  /**
   * @param candidates The partition. Records that may go to any have several, which are tried in order until one has a
   * leader.
   * @param bytes One record batch, which the caller does not change any more.
   */
  append(
    candidates: readonly PartitionRef[],
    bytes: Uint8Array,
    recordCount: number,
    { signal, ifVersion, later, job, isJobList }: OneShotOptions,
  ): Promise<AckMessage> {
    const limitBytes = this.#host.pool.limits?.batchBytesMax ?? Number.POSITIVE_INFINITY;
    if (bytes.length > limitBytes) {
      throw new LogError('TOO_LARGE', `A record batch has ${bytes.length} bytes; the limit is ${limitBytes}.`, {
        details: { limitBytes, actualBytes: bytes.length },
      });
    }
    return this.#append(candidates, { bytes, recordCount, signal, ifVersion, later, job, isJobList });
  }

  #append([ref, ...others]: readonly PartitionRef[], wanted: Wanted, deadlineMs?: number): Promise<AckMessage> {
    assert(ref !== undefined, 'an append has a partition');
    const elsewhere = others.length === 0 ? undefined : (dueMs: number) => this.#append(others, wanted, dueMs);
    const key = `${ref.topicId}/${ref.partition}`;
    let pool = this.#pools.get(key);
    if (pool === undefined || this.#pools.size > POOLS_MAX / 2) {
      pool ??= new SlotPool(this.#host, ref);
      this.#pools.delete(key);
      this.#pools.set(key, pool);
      if (this.#pools.size > POOLS_MAX) this.#removeIdlePool();
    }
    return pool.append(wanted, elsewhere, deadlineMs);
  }

  #removeIdlePool(): void {
    for (const [key, pool] of this.#pools) {
      if (!pool.isIdle) continue;
      this.#pools.delete(key);
      pool.close();
      return;
    }
  }

  /** @param cause See closedError(). */
  close(cause?: unknown): void {
    for (const pool of this.#pools.values()) pool.close(cause);
    this.#pools.clear();
  }
}

class SlotPool {
  readonly #host: SenderHost;
  readonly #ref: PartitionRef;
  readonly #free: PartitionSender[] = [];
  readonly #senders: PartitionSender[] = [];
  /** Calls that wait for a free sender, in order. */
  readonly #waiting = new Set<Call>();
  #waitingBytes = 0;

  constructor(host: SenderHost, ref: PartitionRef) {
    this.#host = host;
    this.#ref = ref;
  }

  /** No append is in progress. False for a new pool, which would otherwise be removed before its first append. */
  get isIdle(): boolean {
    return this.#senders.length > 0 && this.#free.length === this.#senders.length;
  }

  append(wanted: Wanted, elsewhere: Call['elsewhere'], deadlineMs: number | undefined): Promise<AckMessage> {
    return new Promise((resolve, reject) => {
      const giveUp = (): void => {
        this.#removeWaiting(call);
        reject(abortedError(wanted.signal!, 'none'));
      };
      const call: Call = { wanted, elsewhere, deadlineMs, resolve, reject, giveUp, offSignal: undefined };
      const sender = this.#free.pop() ?? this.#newSender();
      if (sender === undefined) this.#wait(call);
      else if (!this.#start(sender, call)) this.#free.push(sender);
    });
  }

  close(cause?: unknown): void {
    const error = closedError('client', cause);
    for (const call of this.#waiting) {
      this.#removeWaiting(call);
      call.reject(withOutcome(error, 'none'));
    }
    for (const sender of this.#senders) sender.close(error);
  }

  #newSender(): PartitionSender | undefined {
    if (this.#senders.length >= SLOTS_MAX) return undefined;
    const identity = { producerId: randomProducerId(this.#host.platform), epoch: 0, isAnonymous: true };
    const sender = new PartitionSender(this.#host, this.#ref, identity, 1, () => {});
    this.#senders.push(sender);
    return sender;
  }

  #wait(call: Call): void {
    const { bytes, signal } = call.wanted;
    const actualBytes = this.#waitingBytes + bytes.length;
    if (actualBytes > WAITING_BYTES_MAX) {
      call.reject(
        new LogError('OVERLOADED', `${this.#waitingBytes} bytes of appends are waiting already.`, {
          details: { limitBytes: WAITING_BYTES_MAX, actualBytes },
        }),
      );
      return;
    }
    this.#waitingBytes = actualBytes;
    this.#waiting.add(call);
    if (signal) call.offSignal = onAbort(signal, call.giveUp);
  }

  /** Removes a waiting call. */
  #removeWaiting(call: Call): void {
    this.#waiting.delete(call);
    this.#waitingBytes -= call.wanted.bytes.length;
    call.offSignal?.();
    call.offSignal = undefined;
  }

  /** @returns false if the call was aborted before. */
  #start(sender: PartitionSender, call: Call): boolean {
    const { bytes, recordCount, signal, ifVersion, later, job, isJobList } = call.wanted;
    if (signal?.aborted === true) {
      call.reject(abortedError(signal, 'none'));
      return false;
    }
    const offSignal = signal && onAbort(signal, () => sender.abandon(batch, abortedError(signal, 'none')));
    const end = (): void => {
      offSignal?.();
      // An unknown outcome concerns only the caller of that append, not the next one.
      if (sender.halt !== undefined) sender.resume();
      this.#next(sender);
    };
    const { elsewhere } = call;
    const batch: SealedBatch = {
      bytes,
      recordCount,
      ifVersion,
      later,
      job,
      isJobList,
      onAck: (ack) => {
        call.resolve(ack);
        end();
      },
      onFailure: (error) => {
        call.reject(error);
        end();
      },
      ...(elsewhere !== undefined && {
        elsewhere: (deadlineMs) => {
          call.resolve(elsewhere(deadlineMs));
          end();
        },
      }),
    };
    sender.submit(batch, call.deadlineMs);
    return true;
  }

  #next(sender: PartitionSender): void {
    for (const call of this.#waiting) {
      this.#removeWaiting(call);
      if (this.#start(sender, call)) return;
    }
    this.#free.push(sender);
  }
}
