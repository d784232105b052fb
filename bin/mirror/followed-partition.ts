/** Keeps the copy of a partition running, and knows how far behind it is. */
import { LogError, type PartitionInfo } from '../../src/protocol/index.ts';
import type { PartitionCopy } from './partition-copy.ts';
import type { Progress } from './state.ts';
import type { Intervals, MirrorEnv } from './timing.ts';

/** The latest time at which the source had nothing that is not copied now. */
class Watermark {
  atMs: number | undefined;
  /** The oldest observation that the copy has not reached. It is kept, so that a copy with a steady lag advances. */
  #goal: { readonly tail: number; readonly atMs: number } | undefined;

  constructor(atMs: number | undefined) {
    this.atMs = atMs;
  }

  observe(tail: number, atMs: number, next: number | undefined): void {
    this.#goal ??= { tail, atMs };
    this.advance(next);
  }

  advance(next: number | undefined): void {
    if (this.#goal === undefined || next === undefined || next < this.#goal.tail) return;
    this.atMs = this.#goal.atMs;
    this.#goal = undefined;
  }
}

export class FollowedPartition {
  /** The first offset that the source has, as far as the polls have seen. */
  earliest = 0;
  /** The copy may be trimmed up to here even if its topic holds trims back. */
  releasedTrim = 0;
  /** Why the last attempt to copy failed. */
  error: LogError | undefined;
  readonly #env: MirrorEnv;
  readonly #intervals: Intervals;
  readonly #copy: PartitionCopy;
  readonly #partition: number;
  /** Polls are frequent, but a node that is cut off from its cluster answers them with an old tail. */
  readonly #polled: Watermark;
  /** Linearizable reads of the tail are made once per round of state. */
  readonly #confirmed: Watermark;
  readonly #firstMs: number;
  #trustsPolls = true;
  #tail: number;
  #tailAtMs: number | undefined;
  #isBusy = false;
  #retryAtMs = 0;
  /** The trim of the last attempt that has ended; undefined until one has. */
  #triedTrim: number | undefined;

  /** @param known What an earlier mirror has reported. */
  constructor(env: MirrorEnv, intervals: Intervals, copy: PartitionCopy, partition: number, known?: Progress) {
    this.#env = env;
    this.#intervals = intervals;
    this.#copy = copy;
    this.#partition = partition;
    this.#polled = new Watermark(known?.syncedAtMs);
    this.#confirmed = new Watermark(known?.syncedAtMs);
    this.#firstMs = env.clock.nowMs();
    this.#tail = known?.tail ?? 0;
    this.#tailAtMs = known?.tailAtMs;
  }

  get next(): number | undefined {
    return this.#copy.next;
  }

  get recoverable(): number | undefined {
    return this.#copy.recoverable;
  }

  /** Whether the absence of an error means nothing yet, because copying or a released trim has not been tried. */
  get isUntried(): boolean {
    return this.#triedTrim === undefined ? this.#copy.recordBytes === 0 : this.#triedTrim < this.releasedTrim;
  }

  /** The offset at which the copy begins, if the target had trimmed records that the source still has. */
  get lateStart(): number | undefined {
    const { start = 0 } = this.#copy;
    return start > this.earliest ? start : undefined;
  }

  get progress(): Progress {
    const { next, recordBytes } = this.#copy;
    const [partition, tail] = [this.#partition, this.#tail];
    const lagBytes = Math.round(Math.max(0, tail - (next ?? tail)) * recordBytes);
    return { partition, next, tail, tailAtMs: this.#tailAtMs, lagBytes, syncedAtMs: this.#confirmed.atMs };
  }

  /** The time from which the metric counts the lag. */
  get lagSinceMs(): number {
    return (this.#trustsPolls ? this.#polled : this.#confirmed).atMs ?? this.#firstMs;
  }

  /**
   * Starts to copy what a poll of the source has found.
   * @param atMs When the poll was sent.
   * @param limit The copy must stop at this offset.
   */
  follow({ earliest, tail, state }: PartitionInfo, atMs: number, holdsTrims: boolean, limit: number): void {
    if (state === 'unknown') return;
    this.earliest = Math.max(this.earliest, earliest);
    this.#tail = Math.max(this.#tail, tail);
    // A damaged replica may report a tail of 0.
    if (state === 'ok' && this.#trustsPolls) {
      this.#tailAtMs = atMs;
      this.#polled.observe(this.#tail, atMs, this.next);
    }
    if (this.#isBusy || this.#env.clock.monotonicMs() < this.#retryAtMs) return;
    const trimTo = holdsTrims ? this.releasedTrim : this.earliest;
    // An outdated tail may lie before the records that a trim relies on.
    void this.#run({ trimTo: tail < this.#tail ? 0 : trimTo, tail: Math.min(tail, limit) });
  }

  /** @param tail The result of a linearizable read that was sent after `atMs`. Undefined if it failed. */
  confirm(tail: number | undefined, atMs: number): void {
    this.#trustsPolls = tail !== undefined;
    if (tail === undefined) return;
    this.#tail = Math.max(this.#tail, tail);
    this.#tailAtMs = Math.max(this.#tailAtMs ?? 0, atMs);
    this.#confirmed.observe(tail, atMs, this.next);
  }

  close(): void {
    this.#copy.close();
  }

  async #run(range: { readonly trimTo: number; readonly tail: number }): Promise<void> {
    this.#isBusy = true;
    try {
      await this.#copy.follow(range);
      this.error = undefined;
    } catch (error) {
      // Any other error is a broken invariant.
      if (!LogError.is(error)) throw error;
      this.error = error;
      this.#retryAtMs = this.#env.clock.monotonicMs() + this.#intervals.partitionRetryMs;
    }
    this.#polled.advance(this.next);
    this.#confirmed.advance(this.next);
    this.#triedTrim = range.trimTo;
    this.#isBusy = false;
  }
}
