import { describe, expect, test } from 'vitest';
import { CommitFeed, type WakeReason } from '../../src/partition/state/commit-feed.ts';

function watched(feed: CommitFeed, ...offsets: readonly number[]): [number, WakeReason][] {
  const woken: [number, WakeReason][] = [];
  for (const offset of offsets) feed.watch(offset, (reason) => woken.push([offset, reason]));
  return woken;
}

describe('waiting for the high watermark', () => {
  test('a waiter for an offset is woken once, when the high watermark is above it', () => {
    const feed = new CommitFeed();
    const woken = watched(feed, 4, 5, 6);
    feed.advanced(5);
    expect(woken).toEqual([[4, 'advanced']]);
    feed.advanced(5);
    feed.advanced(7);
    expect(woken).toEqual([
      [4, 'advanced'],
      [5, 'advanced'],
      [6, 'advanced'],
    ]);
    expect(feed.waiters).toBe(0);
  });

  test('a cancelled waiter is not woken', () => {
    const feed = new CommitFeed();
    let isWoken = false;
    const waiter = feed.watch(0, () => {
      isWoken = true;
    });
    waiter.cancel();
    waiter.cancel();
    feed.advanced(10);
    expect([isWoken, feed.waiters]).toEqual([false, 0]);
  });

  test('a waiter that an earlier one cancels is not woken', () => {
    const feed = new CommitFeed();
    const woken: string[] = [];
    feed.watch(0, () => {
      woken.push('first');
      second.cancel();
    });
    const second = feed.watch(0, () => woken.push('second'));
    feed.watch(0, () => woken.push('third'));
    feed.advanced(1);
    expect([woken, feed.waiters]).toEqual([['first', 'third'], 0]);
  });

  test('a waiter that waits again during its wake-up waits for the next offset', () => {
    const feed = new CommitFeed();
    const woken: number[] = [];
    const watch = (offset: number): void => {
      feed.watch(offset, () => {
        woken.push(offset);
        watch(offset + 1);
      });
    };
    watch(0);
    feed.advanced(1);
    expect(woken).toEqual([0]);
    feed.advanced(2);
    expect(woken).toEqual([0, 1]);
  });

  test('closing wakes all current and future waiters', () => {
    const feed = new CommitFeed();
    const woken = watched(feed, 3, 9);
    feed.close();
    feed.advanced(10);
    expect(woken).toEqual([
      [3, 'closed'],
      [9, 'closed'],
    ]);
    expect(watched(feed, 1)).toEqual([[1, 'closed']]);
  });
});
