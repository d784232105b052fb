/**
 * append(), appendBatch() and enqueue(): no call lingers, and retries do not duplicate it. For that its batch belongs
 * to one of a small pool of internal producers (slot-pool.ts), so that calls do not wait for each other's responses and
 * do not fail together. Concurrent calls are merged. They are sent in order, but a retry can change that order.
 *
 * The producers are reused: every producer id needs a row in the partition's replicated table, and many new ones would
 * displace the rows of the application's producers.
 */
import { type AckMessage, assert, type JobOptions, LogError } from '../../protocol/index.ts';
import { closedError } from '../connection/operation.ts';
import type { PartitionRef } from '../connection/topic-directory.ts';
import type { When } from '../connection/when.ts';
import type { MergeKind } from './merging.ts';
import type { SenderHost } from './partition-sender.ts';
import type { SealedBatch } from './send-queue.ts';
import { SlotPool, type Wanted } from './slot-pool.ts';

/**
 * Partitions with a pool; the least recently used pools are removed first. More than the partitions of one topic,
 * because new producers need new rows.
 */
const POOLS_MAX = 1_000;

export interface OneShotOptions {
  readonly signal?: AbortSignal | undefined;
  /** See SealedBatch. */
  readonly ifVersion?: SealedBatch['ifVersion'];
  readonly placedBy?: number | undefined;
  readonly later?: When | undefined;
  readonly job?: JobOptions | undefined;
  readonly isJobList?: boolean | undefined;
  /** The calls with which a single job may be merged. */
  readonly jobKind?: MergeKind | undefined;
  /**
   * The call writes to a stream, so it is not merged. A closed stream or a permission can refuse it alone, and after a
   * lost response that would fail the other calls too.
   */
  readonly isForStream?: boolean | undefined;
}

export class OneShotAppends {
  readonly #host: SenderHost;
  /** Pools by topic id and partition. From half of POOLS_MAX on, they are kept in order of last use. */
  readonly #pools = new Map<string, SlotPool>();
  #lastPool: SlotPool | undefined;
  /** Calls in progress, including those that wait for the metadata of the topic. */
  #calls = 0;
  /** Called when no call is in progress any more. */
  #endWaiters: (() => void)[] = [];
  /** Set by close(). A call that was still checking its records must not start a pool afterwards. */
  #closed: LogError | undefined;

  constructor(host: SenderHost) {
    this.#host = host;
  }

  /**
   * Runs a call that appends to a topic.
   * @throws LogError CIRCUIT_OPEN
   */
  async run<T>(topic: string, call: () => Promise<T>): Promise<T> {
    this.begin(topic);
    try {
      const result = await call();
      this.succeeded(topic);
      return result;
    } catch (error) {
      this.failed(topic, error);
      throw error;
    }
  }

  /** The start of run(), for a caller that then calls succeeded() or failed(). @throws LogError CIRCUIT_OPEN */
  begin(topic: string): void {
    this.#host.breaker?.enter(topic);
    this.#calls++;
  }

  succeeded(topic: string): void {
    this.#host.breaker?.succeeded(topic);
    this.#end();
  }

  failed(topic: string, error: unknown): void {
    this.#host.breaker?.failed(topic, error);
    this.#end();
  }

  #end(): void {
    if (--this.#calls > 0 || this.#endWaiters.length === 0) return;
    for (const resolve of this.#endWaiters.splice(0)) resolve();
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
    { signal, ifVersion, later, job, isJobList, jobKind, isForStream, placedBy }: OneShotOptions,
  ): Promise<AckMessage> {
    if (this.#closed !== undefined) throw this.#closed;
    const limitBytes = this.#host.pool.limits?.batchBytesMax ?? Number.POSITIVE_INFINITY;
    if (bytes.length > limitBytes) {
      throw new LogError('TOO_LARGE', `A record batch has ${bytes.length} bytes; the limit is ${limitBytes}.`, {
        details: { limitBytes, actualBytes: bytes.length },
      });
    }
    const isPlain = isForStream !== true && (ifVersion ?? later ?? job ?? isJobList) === undefined;
    const kind = isPlain ? 'records' : jobKind;
    return this.#append(
      candidates,
      { bytes, recordCount, signal, ifVersion, later, job, isJobList, placedBy, kind },
      0,
    );
  }

  #append(candidates: readonly PartitionRef[], wanted: Wanted, spentMs: number): Promise<AckMessage> {
    const ref = candidates[0];
    assert(ref !== undefined, 'an append has a partition');
    const elsewhere =
      candidates.length === 1 ? undefined : (usedMs: number) => this.#append(candidates.slice(1), wanted, usedMs);
    if (this.#lastPool?.isFor(ref) !== true) this.#lastPool = this.#poolOf(ref);
    return this.#lastPool.append(wanted, elsewhere, spentMs);
  }

  #poolOf(ref: PartitionRef): SlotPool {
    const key = `${ref.topicId}/${ref.partition}`;
    let pool = this.#pools.get(key);
    if (pool === undefined || this.#pools.size > POOLS_MAX / 2) {
      pool ??= new SlotPool(this.#host, ref);
      this.#pools.delete(key);
      this.#pools.set(key, pool);
      if (this.#pools.size > POOLS_MAX) this.#removeIdlePool();
    }
    return pool;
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
    this.#closed = closedError('client', cause);
    for (const pool of this.#pools.values()) pool.close(cause);
    this.#pools.clear();
  }
}
