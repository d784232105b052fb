/** Events of a client, for logs and status displays. Nothing depends on them. */
import type { GrowthWait, LogError } from '../../protocol/index.ts';
import { onAbort } from './on-abort.ts';

/** An event of client.events(). */
export type ClientEvent =
  | { readonly kind: 'connected'; readonly node: string; readonly url: string }
  /** A connection was lost; operations in flight are moved or retried. */
  | { readonly kind: 'reconnecting'; readonly node: string; readonly url: string; readonly error: LogError }
  /** A node asked its clients to leave, for example before a restart. */
  | { readonly kind: 'goaway'; readonly node: string; readonly url: string; readonly reason: string }
  | {
      readonly kind: 'leader-changed';
      readonly topic: string;
      readonly partition: number;
      readonly leader: string | undefined;
      readonly term: number;
    }
  /**
   * A subscription cannot read at the moment, because of `error`: no node can be reached, or none has the next record.
   * Emitted after each attempt. Without a partition: its topic could not be looked up.
   */
  | {
      readonly kind: 'waiting';
      readonly topic: string;
      readonly partition: number | undefined;
      /** How long it has been waiting. */
      readonly waitedMs: number;
      readonly error: LogError;
    }
  /**
   * An added partition has records, but waits for an earlier partition to keep the order of each key. Emitted when the
   * wait begins, and when it moves on to another earlier partition.
   */
  | {
      readonly kind: 'held-back';
      readonly topic: string;
      readonly partition: number;
      readonly group: string | undefined;
      readonly waitsFor: GrowthWait;
    }
  /**
   * A consumer in a group cannot save its positions at the moment. It keeps reading, and the next save covers them.
   * With `exactlyOnce`, the partition waits for its commit.
   */
  | {
      readonly kind: 'unsaved';
      readonly group: string;
      readonly topic: string;
      /** The time since the first failed attempt. */
      readonly waitedMs: number;
      readonly error: LogError;
    }
  /** The handler of a consumer's run() has thrown. The batch, which begins at `offset`, comes again. */
  | {
      readonly kind: 'batch-failed';
      readonly group: string;
      readonly topic: string;
      readonly partition: number;
      readonly offset: number;
      readonly attempt: number;
      readonly error: Error;
    }
  /** A projection could not load or check its cursors, or its setup has thrown. It tries again. */
  | { readonly kind: 'projection-failed'; readonly group: string; readonly topic: string; readonly error: Error }
  /** A handler of work() has failed, or the value of a record cannot be read. The queue decides what comes next. */
  | {
      readonly kind: 'job-failed';
      readonly topic: string;
      readonly queue: string;
      readonly partition: number;
      readonly offset: number;
      /** The job's id. */
      readonly job: string;
      readonly deliveries: number;
      readonly error: Error;
    }
  /** A subscription with `onUndecodable` has skipped a record, after copying it to `parkedIn` if that is set. */
  | {
      readonly kind: 'undecodable';
      readonly topic: string;
      readonly partition: number;
      readonly offset: number;
      readonly parkedIn: string | undefined;
      /** The record did not fit into `parkedIn`, which has only its topic, partition and offset. */
      readonly isReference?: true;
      readonly error: LogError;
    }
  /** A worker takes no more jobs, because of `error`. */
  | { readonly kind: 'worker-ended'; readonly topic: string; readonly queue: string; readonly error: LogError }
  /** A run of a schedule has failed, or its state could not be read or saved. It is retried. */
  | { readonly kind: 'schedule-failed'; readonly schedule: string; readonly error: LogError }
  /** The `check` function of an outbox gave no verdict. It is called again later. */
  | { readonly kind: 'check-failed'; readonly outbox: string; readonly error: LogError }
  /**
   * Compaction has removed tombstones between the offsets `from` and `to` before a subscription read them. State that
   * was built from earlier records may keep deleted keys.
   */
  | {
      readonly kind: 'missed-deletions';
      readonly topic: string;
      readonly partition: number;
      readonly from: number;
      readonly to: number;
    }
  /**
   * Retention removed unread records of a subscription with onTrimmed 'earliest': offsets `from` to `to` were skipped.
   */
  | {
      readonly kind: 'trimmed';
      readonly topic: string;
      readonly partition: number;
      readonly from: number;
      readonly to: number;
    };

/** The maximum number of unread events per listener; beyond that the oldest are dropped. */
const EVENTS_MAX = 256;

class Listener implements AsyncIterableIterator<ClientEvent> {
  readonly #queue: ClientEvent[] = [];
  readonly #onDone: (listener: Listener) => void;
  #waiting: ((result: IteratorResult<ClientEvent>) => void)[] = [];
  #isDone = false;

  constructor(onDone: (listener: Listener) => void) {
    this.#onDone = onDone;
  }

  push(event: ClientEvent): void {
    const resolve = this.#waiting.shift();
    if (resolve !== undefined) resolve({ value: event, done: false });
    else if (this.#queue.push(event) > EVENTS_MAX) this.#queue.shift();
  }

  end(): void {
    this.#isDone = true;
    for (const resolve of this.#waiting) resolve({ value: undefined, done: true });
    this.#waiting = [];
  }

  next(): Promise<IteratorResult<ClientEvent>> {
    const event = this.#queue.shift();
    if (event !== undefined) return Promise.resolve({ value: event, done: false });
    if (this.#isDone) return Promise.resolve({ value: undefined, done: true });
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  return(): Promise<IteratorResult<ClientEvent>> {
    this.end();
    this.#onDone(this);
    return Promise.resolve({ value: undefined, done: true });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}

export class EventHub {
  readonly #listeners = new Set<Listener>();
  #isClosed = false;

  get hasListeners(): boolean {
    return this.#listeners.size > 0;
  }

  emit(event: ClientEvent): void {
    for (const listener of this.#listeners) listener.push(event);
  }

  /** Events from now on, until the signal aborts, the loop ends, or the client closes. */
  listen(signal?: AbortSignal): AsyncIterable<ClientEvent> {
    let offSignal: (() => void) | undefined;
    const listener = new Listener((ended) => {
      this.#listeners.delete(ended);
      offSignal?.();
    });
    if (this.#isClosed || signal?.aborted === true) {
      listener.end();
      return listener;
    }
    this.#listeners.add(listener);
    if (signal) offSignal = onAbort(signal, () => void listener.return());
    return listener;
  }

  close(): void {
    this.#isClosed = true;
    for (const listener of this.#listeners) void listener.return();
  }
}
