/** Waits for a replica's progress, with a time limit. */
import type { Timers } from '../base/env.ts';
import { orAfter, wait } from '../base/waits.ts';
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
  return waitOnFeed(timers, waitMs, signal, (wake) => reads.watch(offset, wake));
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
  await waitOnFeed(timers, waitMs, signal, (wake) => {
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
  return waitOnFeed(timers, waitMs, undefined, (wake) => partition.reads.watchApplied(index, wake));
}

/** Like waitApplied(), but also waits until the replica has flushed its commit index. */
export function waitCommitFlushed(timers: Timers, partition: Partition, index: number, waitMs: number): Promise<void> {
  const flushed = waitApplied(timers, partition, index, waitMs).then(() => partition.flushCommit());
  return orAfter(timers, waitMs, flushed, undefined);
}

function waitOnFeed(
  timers: Timers,
  waitMs: number,
  signal: AbortSignal | undefined,
  watch: (wake: () => void) => FeedWaiter,
): Promise<void> {
  if (waitMs <= 0) return Promise.resolve();
  const subscribe = (wake: () => void): (() => void) => {
    const waiter = watch(wake);
    return () => waiter.cancel();
  };
  return wait(timers, waitMs, subscribe, signal);
}
