/**
 * Shares the event loop between reads and all other work. Otherwise hundreds of pending reads would be served in one
 * event-loop tick, and would delay heartbeats, appends and health checks. Reads get a time slice of each tick, and
 * clients are served round robin.
 *
 * Node.js accepts one connection per tick. While connections keep arriving, reads pause between their slices, or five
 * hundred connecting clients would wait for five hundred slices.
 *
 * An append needs several ticks: for its request, the disk, the followers and its response. Pending appends may finish
 * before the next slice starts, or each of these ticks would include a slice.
 *
 * Readers that keep up with a stream have a queue of their own without pauses. Their work grows with the appends, so
 * giving way to appends would only make them fall behind, out of the cache.
 */
import type { Env } from '../../base/env.ts';
import { Fifo } from '../../base/fifo.ts';
import { endOfTick, wait } from '../../base/waits.ts';

/** The length of the time slice for reads in one tick. */
const SLICE_MS = 4;
/** While connections are accepted or appends are pending, reads pause for this multiple of their slice. */
const PAUSE_FACTOR = 4;
/** The longest pause. It is bounded because a stalled machine also makes a tick long. */
const PAUSE_MS_MAX = 50;
/** How many queued reads may resume in one tick. About this many small reads fit into one slice. */
const READS_MAX = 64;
/** How many reads of readers that keep up may begin in one tick. They take about 10 ms. */
const LIVE_READS_MAX = 256;

export class ReadScheduler {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  /** The monotonic time at which the current slice began. */
  #sliceStartMs: number | undefined;
  /** The last slice has ended, and the next one may not start yet. */
  #isPaused = false;
  #accepted = 0;
  /** The value of `#accepted` when a pause last checked it. */
  #acceptedBefore = 0;
  #appends = 0;
  #answered = 0;
  #onAnswered: (() => void) | undefined;
  /** The queued reads by client, in round-robin order. */
  readonly #waiting = new Map<unknown, (() => void)[]>();
  #isServing = false;
  /** The number of live reads that began in this tick. */
  #liveReads = 0;
  readonly #waitingLive = new Fifo<() => void>();

  constructor(env: Pick<Env, 'clock' | 'timers'>) {
    this.#env = env;
  }

  /**
   * Calls `work` once the slice has time left and the client is next. The slice is charged for the synchronous part of
   * `work`, and for whatever else runs in the same tick.
   * @param client Identifies the client for the round robin. Undefined makes this read a client of its own.
   */
  async run<T>(client: unknown, work: () => T): Promise<Awaited<T>> {
    if (!this.mayRunNow()) await this.#wait(client ?? {});
    return await work();
  }

  /** Whether a read may begin at once. The slice is charged for it. */
  mayRunNow(): boolean {
    return this.#waiting.size === 0 && this.#hasTime();
  }

  /** Like run(), for a reader that has read its stream up to a recent tail. These reads begin in order of arrival. */
  async runLive<T>(work: () => T): Promise<Awaited<T>> {
    if (this.#liveReads === 0) void this.#serveLive();
    if (this.#liveReads < LIVE_READS_MAX) this.#liveReads += 1;
    else await new Promise<void>((resolve) => this.#waitingLive.push(resolve));
    return await work();
  }

  async #serveLive(): Promise<void> {
    do {
      await endOfTick(this.#env.timers);
      this.#liveReads = Math.min(this.#waitingLive.length, LIVE_READS_MAX);
      for (let left = this.#liveReads; left > 0; left--) this.#waitingLive.shift()!();
    } while (this.#liveReads > 0);
  }

  /** Reports an accepted connection. More may be in the backlog. */
  onAccepted(): void {
    this.#accepted += 1;
  }

  /** Reports an admitted append. */
  onAppend(): void {
    this.#appends += 1;
  }

  /** Reports that an append has succeeded or failed. */
  onAnswered(): void {
    this.#answered += 1;
    this.#onAnswered?.();
  }

  #hasTime(): boolean {
    if (this.#isPaused) return false;
    const nowMs = this.#env.clock.monotonicMs();
    if (this.#sliceStartMs === undefined) {
      this.#sliceStartMs = nowMs;
      void this.#endSlice(nowMs);
    }
    return nowMs - this.#sliceStartMs < SLICE_MS;
  }

  async #endSlice(startMs: number): Promise<void> {
    const { clock } = this.#env;
    await endOfTick(this.#env.timers);
    this.#sliceStartMs = undefined;
    this.#isPaused = true;
    const tookMs = clock.monotonicMs() - startMs;
    const endMs = startMs + tookMs + Math.min(tookMs * PAUSE_FACTOR, PAUSE_MS_MAX);
    while (this.#accepted !== this.#acceptedBefore && clock.monotonicMs() < endMs) {
      this.#acceptedBefore = this.#accepted;
      await endOfTick(this.#env.timers);
    }
    // A busy machine also makes a tick long, which must not lengthen this pause.
    const limitMs = Math.min(endMs - clock.monotonicMs(), PAUSE_FACTOR * SLICE_MS);
    // Without queued reads there is no pause: a few reads, such as those at the tail, delay nobody.
    if (this.#waiting.size > 0) await this.#appendsAnswered(limitMs);
    this.#isPaused = false;
    if (!this.#isServing) this.#serve();
  }

  /** Resolves once as many appends have finished as have started by now, or after `limitMs`. */
  #appendsAnswered(limitMs: number): Promise<void> | undefined {
    const started = this.#appends;
    if (this.#answered >= started || limitMs <= 0) return undefined;
    return wait(this.#env.timers, limitMs, (wake) => {
      this.#onAnswered = () => {
        if (this.#answered >= started) wake();
      };
      return () => {
        this.#onAnswered = undefined;
      };
    });
  }

  #wait(client: unknown): Promise<void> {
    return new Promise((resolve) => {
      const reads = this.#waiting.get(client);
      if (reads === undefined) this.#waiting.set(client, [resolve]);
      else reads.push(resolve);
      if (!this.#isServing) this.#serve();
    });
  }

  /** Sets one timer for each read that may resume, so that the elapsed time is checked between reads. */
  #serve(): void {
    this.#isServing = this.#waiting.size > 0 && !this.#isPaused;
    if (!this.#isServing) return;
    this.#env.timers.after(0, () => {
      // The timers of the next tick are set before the reads of this tick run, so they are due right after them.
      this.#serve();
      this.#resumeNext();
    });
    for (let set = 1; set < READS_MAX; set++) this.#env.timers.after(0, () => this.#resumeNext());
  }

  #resumeNext(): void {
    const [next] = this.#waiting;
    if (next === undefined || !this.#hasTime()) return;
    const [client, reads] = next;
    const resume = reads.shift();
    this.#waiting.delete(client);
    if (reads.length > 0) this.#waiting.set(client, reads);
    resume?.();
  }
}
