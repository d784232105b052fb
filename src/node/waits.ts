/** Waits with a time limit. */
import type { Timers } from '../base/env.ts';
import type { FeedWaiter, Partition, Replica } from '../partition/index.ts';

/**
 * Resolves when the high watermark is above `offset`, after `waitMs`, when `signal` aborts, or when the partition
 * closes.
 */
export function waitPast(
  timers: Timers,
  partition: Replica,
  offset: number,
  waitMs: number,
  signal: AbortSignal | undefined,
): Promise<void> {
  const { reads } = partition;
  if (reads.tail > offset) return Promise.resolve();
  return wait(timers, waitMs, signal, (wake) => reads.watch(offset, wake));
}

/**
 * Like waitPast(), but waits for a record of one stream.
 * @returns the offset to continue from: the stream has nothing between `offset` and there.
 */
export async function waitForStream(
  timers: Timers,
  { reads }: Replica,
  stream: string,
  offset: number,
  waitMs: number,
  signal: AbortSignal | undefined,
): Promise<number> {
  let from: number | undefined;
  await wait(timers, waitMs, signal, (wake) => {
    const waiter = reads.watchStream(Buffer.from(stream), offset, (record) => {
      from = record ?? offset;
      wake();
    });
    const cancel = (): void => {
      // The tail is read synchronously, so that no record arrives in between.
      from ??= reads.tail;
      waiter.cancel();
    };
    return { cancel };
  });
  return from ?? offset;
}

/** Resolves when the entry at `index` is applied, after `waitMs`, or when the partition closes. */
export function waitApplied(timers: Timers, partition: Replica, index: number, waitMs: number): Promise<void> {
  if (partition.reads.appliedIndex >= index) return Promise.resolve();
  return wait(timers, waitMs, undefined, (wake) => partition.reads.watchApplied(index, wake));
}

/** Like waitApplied(), but also waits until the replica has flushed its commit index. */
export function waitCommitFlushed(timers: Timers, partition: Partition, index: number, waitMs: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = timers.after(waitMs, resolve);
    waitApplied(timers, partition, index, waitMs)
      .then(() => partition.flushCommit())
      .finally(() => timer.cancel())
      .then(resolve, reject);
  });
}

function wait(
  timers: Timers,
  waitMs: number,
  signal: AbortSignal | undefined,
  watch: (wake: () => void) => FeedWaiter,
): Promise<void> {
  if (waitMs <= 0 || signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    let waiter: FeedWaiter | undefined;
    const done = (): void => {
      timer.cancel();
      waiter?.cancel();
      signal?.removeEventListener('abort', done);
      resolve();
    };
    const timer = timers.after(waitMs, done);
    signal?.addEventListener('abort', done, { once: true });
    // watch() comes last, because a closed partition calls back at once.
    waiter = watch(done);
  });
}

/**
 * Returns the result of the promise, or rejects with `late()` after `delayMs`. The work behind the promise continues.
 */
export function withDeadline<T>(timers: Timers, delayMs: number, promise: Promise<T>, late: () => Error): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = timers.after(delayMs, () => reject(late()));
    promise.then(
      (value) => {
        timer.cancel();
        resolve(value);
      },
      (error: unknown) => {
        timer.cancel();
        reject(error);
      },
    );
  });
}
