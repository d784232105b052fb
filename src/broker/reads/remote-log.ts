/**
 * The offsets of a partition that is read from another node. One long poll without records keeps them current for all
 * readers of this node. The offsets may lag, but they are committed, and they never decrease.
 *
 * A view closes when its poll fails, when nobody uses it, and in a new term, whose log may have lost records.
 */
import { onLogError } from '../../base/background.ts';
import type { Env } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import { NO_LEADER_RETRY_MS } from '../../node/index.ts';
import { CommitFeed, type FeedWaiter, type WakeReason } from '../../partition/index.ts';
import type { PartitionLog, ReadResult } from '../api.ts';
import { bytesOf } from './read-budget.ts';

const UNUSED_MS = 30_000;

export class RemoteLog implements PartitionLog {
  /** Both offsets are -1 until another node has answered. */
  earliest = -1;
  tail = -1;
  /** A replica that receives new records has answered the last poll. */
  isFollowing = false;
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #onClose: () => void;
  readonly #feed = new CommitFeed();
  #usedAtMs = 0;
  #term: number | undefined;
  /** The average size of a record in the last page. */
  #recordBytes = Number.POSITIVE_INFINITY;
  #isClosed = false;

  constructor(env: Pick<Env, 'clock' | 'timers'>, onClose: () => void) {
    this.#env = env;
    this.#onClose = onClose;
  }

  /** Polls until the view closes. @param poll Without an offset, it returns at once. */
  async follow(poll: (offset: number | undefined) => Promise<ReadResult>): Promise<void> {
    const { clock, timers } = this.#env;
    do {
      // Readers get the cause of a failure from their own reads.
      const result = await poll(this.isFollowing ? this.tail : undefined).catch(onLogError(() => undefined));
      this.isFollowing = result !== undefined;
      if (result === undefined) await sleep(timers, NO_LEADER_RETRY_MS);
      else this.learn(result);
    } while (this.isFollowing && !this.#isClosed && clock.monotonicMs() < this.#usedAtMs + UNUSED_MS);
    this.close();
  }

  markUsed(): void {
    this.#usedAtMs = this.#env.clock.monotonicMs();
  }

  learn(result: ReadResult): void {
    const { term = 0, earliest, tail, fromOffset, nextOffset } = result;
    this.#term ??= term;
    if (term > this.#term) this.close();
    if (term !== this.#term) return;
    if (result.batches.length > 0) this.#recordBytes = bytesOf(result) / (nextOffset - fromOffset);
    this.earliest = Math.max(this.earliest, earliest);
    this.tail = Math.max(this.tail, tail);
    this.#feed.advanced(this.tail);
  }

  watch(offset: number, wake: (reason: WakeReason) => void): FeedWaiter {
    return this.#feed.watch(offset, wake);
  }

  /** An estimate, because a poll reports no sizes. */
  bytesFrom(offset: number): number {
    if (this.#isClosed || offset < this.earliest || offset > this.tail) return Number.POSITIVE_INFINITY;
    return offset === this.tail ? 0 : Math.ceil((this.tail - offset) * this.#recordBytes);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#onClose();
    this.#feed.close();
  }
}
