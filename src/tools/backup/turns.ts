/**
 * Lets a backup wait for many partitions at once. A partition makes its lookups and an early read (early-read.ts)
 * before its turn, writes its blocks during its turn, and makes its checks afterward.
 *
 * Invariant: one partition at a time has its turn, in the order of the list, and none begins after a failure. So the
 * blocks of a topic are adjacent, which keeps the index of a repository small, and no block follows a failed write.
 */
import assert from 'node:assert/strict';
import { SerialQueue } from '../../base/serial-queue.ts';
import { concurrently } from '../copy/concurrently.ts';

export interface Turn {
  /** Aborts with the error of the first task that fails. */
  readonly signal: AbortSignal;
  /** Resolves once all earlier turns have ended. @throws the error of a task that has failed. */
  begin(): Promise<void>;
  /** The task writes nothing from now on. Its end implies this call. */
  end(): void;
}

/** Runs a task for each item, many at a time. @throws the first error, once all tasks have ended. */
export async function inTurns<T>(items: Iterable<T>, task: (item: T, turn: Turn) => Promise<void>): Promise<void> {
  const turns = new SerialQueue();
  const failed = new AbortController();
  const { signal } = failed;
  /** The turns that have not ended, in the order of the list. */
  const unended = new Set<object>();
  await concurrently(items, async (item) => {
    const earlier = turns.settled();
    const ended = Promise.withResolvers<void>();
    unended.add(ended);
    void turns.run(() => ended.promise);
    const end = (): void => {
      unended.delete(ended);
      ended.resolve();
    };
    const begin = async (): Promise<void> => {
      await earlier;
      signal.throwIfAborted();
      assert(!unended.has(ended) || unended.values().next().value === ended, 'turns begin one at a time, in order');
    };
    try {
      if (!signal.aborted) await task(item, { signal, begin, end });
    } catch (error) {
      failed.abort(error);
      throw signal.reason;
    } finally {
      end();
    }
  });
}
