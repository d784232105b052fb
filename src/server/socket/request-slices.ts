/**
 * Keeps event-loop ticks short on a busy node. Node.js accepts one connection per tick, so with a thousand requests in
 * each tick, new clients and probes would wait in the listen queue for many seconds.
 *
 * Requests begin in order of arrival, a limited number per slice. A slice ends with the first tick in which no
 * connection arrived, or at a limit. Ticks without requests are short, so the listen queue empties quickly.
 * Every slice serves its full number, however many requests are refused besides.
 */
import type { Env } from '../../base/env.ts';
import { Fifo } from '../../base/fifo.ts';
import { endOfTick } from '../../base/waits.ts';

export const SLICE_REQUESTS = 256;
/** The end of a slice is awaited only from this many requests on, so that a lone request pays nothing. */
const WATCHED_REQUESTS = 32;
/**
 * New connections extend a slice until it has reached both limits. On a starved machine, the requests alone would use
 * up the time.
 */
const SLICE_MS = 250;
export const SLICE_TICKS = 256;
/** The node is overloaded while more requests than this wait, and the oldest one for longer than WAIT_MS_MAX. */
const BACKLOG_REQUESTS = 4 * SLICE_REQUESTS;
const WAIT_MS_MAX = 2_000;

/** 'overdue': the request should be refused, if it is of a kind that is shed. */
export type SliceVerdict = 'due' | 'overdue';

export class RequestSlices {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #waiting = new Fifo<{ readonly sinceMs: number; readonly begin: (verdict: SliceVerdict) => void }>();
  /** The number of requests that have begun in this slice. */
  #begun = 0;
  #isWatching = false;
  #hasNewConnection = false;

  constructor(env: Pick<Env, 'clock' | 'timers'>) {
    this.#env = env;
  }

  /** Reports a step in opening a connection. More connections may wait behind it. */
  onConnecting(): void {
    this.#hasNewConnection = true;
  }

  /** Counts a request. @returns a promise if it must wait for a later slice. */
  enter(): Promise<SliceVerdict> | undefined {
    if (this.#begun >= WATCHED_REQUESTS && !this.#isWatching) void this.#runSlices();
    if (this.#begun < SLICE_REQUESTS) {
      this.#begun++;
      return undefined;
    }
    return new Promise((begin) => this.#waiting.push({ sinceMs: this.#env.clock.monotonicMs(), begin }));
  }

  async #runSlices(): Promise<void> {
    const { clock, timers } = this.#env;
    this.#isWatching = true;
    while (this.#begun >= WATCHED_REQUESTS) {
      const endMs = clock.monotonicMs() + SLICE_MS;
      for (let ticks = 1, isExtended = true; isExtended; ticks++) {
        await endOfTick(timers);
        isExtended = this.#hasNewConnection && (ticks < SLICE_TICKS || clock.monotonicMs() < endMs);
        this.#hasNewConnection = false;
      }
      this.#beginSlice(clock.monotonicMs());
    }
    this.#isWatching = false;
  }

  #beginSlice(nowMs: number): void {
    const waiting = this.#waiting;
    const isOverloaded = (): boolean =>
      waiting.length > BACKLOG_REQUESTS && nowMs - waiting.peek()!.sinceMs > WAIT_MS_MAX;
    for (let left = SLICE_REQUESTS; left > 0 && isOverloaded(); left--) waiting.shift()!.begin('overdue');
    this.#begun = Math.min(waiting.length, SLICE_REQUESTS);
    for (let left = this.#begun; left > 0; left--) waiting.shift()!.begin('due');
  }
}
