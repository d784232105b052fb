/**
 * Serves the readers at the tail, for all partitions of a node. A commit only queues these followers. Each event-loop
 * tick serves a slice of the queue, in which neighbors at the same position share one read up to the current tail. A
 * follower is queued once however many records arrive, so load makes frames larger instead of queues longer.
 *
 * Only small reads from memory are shared. In every other case a follower leaves, and continues at its position with
 * Reader.next(), which waits or reports the error. The position moves only with a delivery, so nothing is skipped or
 * repeated on the way out or back.
 */
import type { Timers } from '../../base/env.ts';
import { Fifo } from '../../base/fifo.ts';
import { endOfTick } from '../../base/waits.ts';
import type { FeedWaiter, Replica } from '../../partition/index.ts';
import type { ReadResult } from '../api.ts';
import type { TopicUsages } from '../topics/topic-usage.ts';

/** The largest shared read. For more bytes, the cost of a read of its own hardly matters to a reader. */
export const SHARED_BYTES_MAX: number = 64 * 1024;
/** The most reads of one slice. Their number grows with the appends, so fewer would make the followers fall behind. */
const READS_MAX = 256;
/**
 * The most followers of one slice that join a neighbor's read. They take about a millisecond, which delays each step of
 * an append. They are counted instead of timed, because their writes follow at the end of the tick.
 */
const JOINERS_MAX = 64;

export interface Follower {
  readonly partition: Replica;
  readonly stream: string | undefined;
  readonly position: number;
  /** See StreamView. */
  readonly codecs: number;
  /** Calls `wake` once there may be a record from the position on, with its offset if that is known. */
  watch(wake: (offset?: number) => void): FeedWaiter | undefined;
  /** The follower is being queued. @param offset See watch(). */
  onDue(offset: number | undefined): void;
  /**
   * Reads from the position on, without moving it or counting the read. Undefined if only next() can read there, which
   * includes every failure of the read.
   */
  peek(codecs: number): Promise<ReadResult | undefined>;
  /** @returns false if the follower has left instead of taking the result. */
  offer(result: ReadResult, bytes: number): boolean;
  leave(): void;
}

/** The followers of a partition or stream that has no record from `position` on. They share one watch. */
interface Resting {
  readonly position: number;
  readonly followers: Set<Follower>;
  waiter: FeedWaiter | undefined;
}

export class TailDelivery {
  readonly #timers: Pick<Timers, 'soon'>;
  readonly #usages: Pick<TopicUsages, 'onDelivered'>;
  readonly #due = new Fifo<Follower>();
  readonly #resting = new WeakMap<Replica, Map<string | undefined, Resting>>();
  #isServing = false;

  constructor(timers: Pick<Timers, 'soon'>, usages: Pick<TopicUsages, 'onDelivered'>) {
    this.#timers = timers;
    this.#usages = usages;
  }

  /** Queues a follower as soon as it may have a record to read. */
  rest(follower: Follower): void {
    const resting = this.#resting.get(follower.partition)?.get(follower.stream);
    if (resting === undefined) this.#watch(follower);
    else if (follower.position >= resting.position) resting.followers.add(follower);
    // Its stream may have a record before that position.
    else follower.leave();
  }

  forget(follower: Follower): void {
    const byStream = this.#resting.get(follower.partition);
    const resting = byStream?.get(follower.stream);
    if (resting?.followers.delete(follower) !== true || resting.followers.size > 0) return;
    resting.waiter?.cancel();
    byStream!.delete(follower.stream);
  }

  #watch(first: Follower): void {
    const { partition, stream, position } = first;
    const byStream = this.#resting.get(partition) ?? new Map<string | undefined, Resting>();
    const resting: Resting = { position, followers: new Set([first]), waiter: undefined };
    this.#resting.set(partition, byStream.set(stream, resting));
    resting.waiter = first.watch((offset) => {
      byStream.delete(stream);
      for (const follower of resting.followers) this.#queue(follower, offset);
    });
  }

  #queue(follower: Follower, offset: number | undefined): void {
    follower.onDue(offset);
    this.#due.push(follower);
    if (!this.#isServing) void this.#serve();
  }

  async #serve(): Promise<void> {
    this.#isServing = true;
    // The commit applies its other entries and queues its other followers first.
    await Promise.resolve();
    while (this.#due.length > 0) {
      // No run waits for another one, because the lookup in a stream's index may need the disk.
      for (const run of this.#takeSlice()) void this.#deliver(run);
      await endOfTick(this.#timers);
    }
    this.#isServing = false;
  }

  /** Takes the next followers from the queue, in runs of neighbors at the same position. */
  #takeSlice(): readonly Follower[][] {
    const runs: Follower[][] = [];
    for (let joiners = 0; this.#due.length > 0 && runs.length < READS_MAX && joiners < JOINERS_MAX;) {
      const follower = this.#due.shift()!;
      const run = runs.at(-1);
      if (run !== undefined && isAtSamePlace(run[0]!, follower)) {
        run.push(follower);
        joiners += 1;
      } else runs.push([follower]);
    }
    return runs;
  }

  /** Offers the read in the tick in which it ends: later, its records could be trimmed or erased. */
  async #deliver(run: readonly Follower[]): Promise<void> {
    const sharedCodecs = run.reduce((shared, { codecs }) => shared & codecs, run[0]!.codecs);
    const result = await run[0]!.peek(sharedCodecs);
    const bytes = result?.batches.reduce((sum, { byteLength }) => sum + byteLength, 0) ?? 0;
    if (result === undefined || bytes === 0 || bytes > SHARED_BYTES_MAX || result.nextOffset < result.tail) {
      for (const follower of run) follower.leave();
      return;
    }
    let deliveries = 0;
    for (const follower of run) if (follower.offer(result, bytes)) deliveries += 1;
    this.#usages.onDelivered(result, deliveries);
  }
}

function isAtSamePlace(a: Follower, b: Follower): boolean {
  return a.partition === b.partition && a.position === b.position && a.stream === b.stream;
}
