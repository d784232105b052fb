/** Keeps the copy of a partition running, and knows how far behind it is. */

import type { Tail } from '../../client/index.ts';
import { LogError, type PartitionInfo } from '../../protocol/index.ts';
import type { Goal, PartitionCopy } from './partition-copy.ts';
import type { SourceCursor } from './source-cursor.ts';
import type { Progress, Report } from './state.ts';
import type { Intervals, MirrorEnv } from './timing.ts';

/** The latest time at which an offset of the source was no higher than that of the copy is now. */
class Watermark {
  atMs: number | undefined;
  /** The oldest and the latest observation that the copy has not reached, so that a copy with a steady lag advances. */
  readonly #goals: { readonly offset: number; readonly atMs: number }[] = [];

  constructor(atMs: number | undefined) {
    this.atMs = atMs;
  }

  observe(offset: number, atMs: number, reached: number | undefined): void {
    this.advance(reached);
    this.#goals.splice(1, 1, { offset, atMs });
    this.advance(reached);
  }

  forgetAbove(offset: number): void {
    while ((this.#goals.at(-1)?.offset ?? 0) > offset) this.#goals.pop();
  }

  advance(reached = -1): void {
    while (this.#goals.length > 0 && this.#goals[0]!.offset <= reached) this.atMs = this.#goals.shift()!.atMs;
  }
}

export class FollowedPartition {
  /** The first offset that the source has, as far as the mirror has seen. */
  earliest = 0;
  /** The copy may be trimmed up to here. */
  releasedTrim = 0;
  /** Deletions of streams below this offset may be copied. Only those of steps have to wait. */
  releasedDeletions: number = Number.POSITIVE_INFINITY;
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
  readonly #trimmed: Watermark;
  readonly #firstMs: number;
  /** No mirror is known to have copied without storing the source's term. */
  readonly #hadTerm: boolean;
  #polledTerm: number | undefined;
  #confirmedTerm: number | undefined;
  #trustsPolls = true;
  #tail: number;
  #tailAtMs: number | undefined;
  #isBusy = false;
  #retryAtMs = 0;
  /** The trim of the last attempt that has ended; undefined until one has. */
  #triedTrim: number | undefined;

  /** @param report What an earlier mirror has reported. */
  constructor(env: MirrorEnv, intervals: Intervals, copy: PartitionCopy, partition: number, report?: Report) {
    const known = report?.progress[partition];
    this.#env = env;
    this.#intervals = intervals;
    this.#copy = copy;
    this.#partition = partition;
    this.#polled = new Watermark(known?.syncedAtMs);
    this.#confirmed = new Watermark(known?.syncedAtMs);
    this.#trimmed = new Watermark(report?.stateAtMs);
    this.#firstMs = env.clock.nowMs();
    this.#hadTerm = known === undefined || known.hasTerm === true;
    this.#tail = known?.tail ?? 0;
    this.#tailAtMs = known?.tailAtMs;
  }

  get cursor(): SourceCursor {
    return this.#copy.cursor;
  }

  /** Terms that have begun in the source. A poll may be outdated, and the cursor of an idle partition too. */
  get knownTerms(): readonly (number | undefined)[] {
    return [this.#polledTerm, this.cursor.term];
  }

  get isClosed(): boolean {
    return this.#copy.isClosed;
  }

  get next(): number | undefined {
    return this.#copy.next;
  }

  get covered(): number | undefined {
    return this.#copy.covered;
  }

  get recoverable(): number | undefined {
    return this.#copy.recoverable;
  }

  /** The first offset of the copy. */
  get trimmedTo(): number {
    return this.#copy.earliest;
  }

  /** Every trim that the source had made by this time is applied. */
  get trimmedAtMs(): number | undefined {
    return this.#trimmed.atMs;
  }

  /** Whether copying has stopped at a deletion that a round has to release. */
  get isHeld(): boolean {
    return this.#copy.isHeld(this.releasedDeletions);
  }

  get isTrimming(): boolean {
    return (this.#triedTrim ?? 0) < this.releasedTrim;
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
    const hasTerm = this.#hadTerm || this.cursor.term !== undefined;
    const times = { tailAtMs: this.#tailAtMs, syncedAtMs: this.#confirmed.atMs };
    return { partition, next, tail, lagBytes, ...times, hasTerm, checkError: this.cursor.checkError?.message };
  }

  /** The time from which the lag of the records is counted. */
  get lagSinceMs(): number {
    return (this.#trustsPolls ? this.#polled : this.#confirmed).atMs ?? this.#firstMs;
  }

  /**
   * Starts to copy what a poll of the source has found.
   * @param atMs When the poll was sent.
   * @param limit The copy must stop at this offset.
   */
  follow({ earliest, tail, term, state }: PartitionInfo, atMs: number, limit: number): void {
    if (state === 'unknown') return;
    this.#polledTerm = term;
    this.earliest = Math.max(this.earliest, earliest);
    this.#tail = Math.max(this.#tail, tail);
    // A damaged replica may report a tail of 0.
    if (state === 'ok' && this.#trustsPolls) {
      this.#tailAtMs = atMs;
      this.#polled.observe(this.#tail, atMs, this.#copy.covered);
    }
    if (this.#isBusy || this.#env.clock.monotonicMs() < this.#retryAtMs) return;
    void this.#run({ trimTo: this.releasedTrim, deletionsTo: this.releasedDeletions, tail: Math.min(tail, limit) });
  }

  /** @param bounds A linearizable read that was sent after `atMs`, and that the cursor has accepted, if any. */
  confirm(bounds: Pick<Tail, 'earliest' | 'offset' | 'term'> | undefined, atMs: number): void {
    this.#trustsPolls = bounds !== undefined;
    if (bounds === undefined) return;
    if (bounds.term !== this.#confirmedTerm) {
      // The source may have lost what the polls of an earlier term have seen beyond the cursor.
      [this.earliest, this.#tail, this.#tailAtMs] = [bounds.earliest, this.cursor.offset, atMs];
      this.#polled.forgetAbove(this.#tail);
      this.#confirmedTerm = bounds.term;
    }
    this.earliest = Math.max(this.earliest, bounds.earliest);
    this.#tail = Math.max(this.#tail, bounds.offset);
    this.#tailAtMs = Math.max(this.#tailAtMs ?? 0, atMs);
    this.#confirmed.observe(bounds.offset, atMs, this.#copy.covered);
    this.#trimmed.observe(bounds.earliest, atMs, this.#copy.earliest);
  }

  close(): void {
    this.#copy.close();
  }

  async #run(goal: Goal): Promise<void> {
    this.#isBusy = true;
    try {
      await this.#copy.follow(goal);
      this.error = undefined;
    } catch (error) {
      // Any other error is a broken invariant.
      if (!LogError.is(error)) throw error;
      this.error = error;
      this.#retryAtMs = this.#env.clock.monotonicMs() + this.#intervals.partitionRetryMs;
    }
    this.#polled.advance(this.#copy.covered);
    this.#confirmed.advance(this.#copy.covered);
    this.#trimmed.advance(this.#copy.earliest);
    this.#triedTrim = goal.trimTo;
    this.#isBusy = false;
  }
}
