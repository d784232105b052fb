/**
 * Wakes the readers that wait for the next record of a stream. Each committed record costs one table lookup,
 * however many readers there are, and the readers of other streams are not woken.
 */
import type { Offset } from '../../../storage/index.ts';
import type { FeedWaiter, WakeReason } from '../state/commit-feed.ts';
import type { KeyHash } from './key-hash.ts';

/** @param record The offset of the awaited record. It is undefined if there is none, or if it existed already. */
export type StreamWake = (reason: WakeReason, record?: Offset) => void;

/** A waiting reader. It takes a single object, since tens of thousands may wait for a long time. */
class Waiting implements FeedWaiter {
  readonly #feed: StreamFeed;
  readonly a: number;
  readonly b: number;
  /** The reader is woken by a record after this offset. */
  readonly after: Offset;
  readonly wake: StreamWake;
  /** The next reader whose hash has the same first word. */
  next: Waiting | undefined;

  constructor(feed: StreamFeed, { a, b }: KeyHash, after: Offset, wake: StreamWake) {
    this.#feed = feed;
    this.a = a;
    this.b = b;
    this.after = after;
    this.wake = wake;
  }

  cancel(): void {
    this.#feed.cancel(this);
  }
}

export class StreamFeed {
  /** Linked lists of readers, newest first, keyed by the first word of the hash. */
  readonly #waiting = new Map<number, Waiting>();
  #isClosed = false;

  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  watch(hash: KeyHash, after: Offset, wake: StreamWake): FeedWaiter {
    if (this.#isClosed) {
      wake('closed');
      return { cancel: () => undefined };
    }
    const waiting = new Waiting(this, hash, after, wake);
    waiting.next = this.#waiting.get(hash.a);
    this.#waiting.set(hash.a, waiting);
    return waiting;
  }

  committed(offset: Offset, a: number, b: number): void {
    if (!this.#waiting.has(a)) return;
    const due = this.#take(a, (waiting) => waiting.b === b && offset > waiting.after);
    for (const { wake } of due) wake('advanced', offset);
  }

  cancel(waiting: Waiting): void {
    this.#take(waiting.a, (other) => other === waiting);
  }

  close(): void {
    this.#isClosed = true;
    this.wakeAll('closed');
  }

  wakeAll(reason: WakeReason): void {
    const all = [...this.#waiting.keys()].flatMap((a) => this.#take(a, () => true));
    for (const { wake } of all) wake(reason);
  }

  /** Removes the matching readers from one list. @returns them, the one that has waited longest first. */
  #take(a: number, isTaken: (waiting: Waiting) => boolean): readonly Waiting[] {
    const taken: Waiting[] = [];
    let latest: Waiting | undefined;
    let before: Waiting | undefined;
    for (let each = this.#waiting.get(a); each !== undefined; each = each.next) {
      if (isTaken(each)) {
        taken.push(each);
        if (before !== undefined) before.next = each.next;
      } else {
        latest ??= each;
        before = each;
      }
    }
    if (latest === undefined) this.#waiting.delete(a);
    else this.#waiting.set(a, latest);
    return taken.reverse();
  }
}
