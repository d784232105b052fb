/**
 * Puts the jobs of one priority into the order in which they became due.
 *
 * The state has no time for a job that was due when it was appended, so a new leader knows these *undated* jobs only in
 * log order. It places an overdue job among them by the offset that the log had reached at that job's time.
 */
import { type Due, DueQueue } from '../../../../base/due-queue.ts';
import { Fifo } from '../../../../base/fifo.ts';

/** The first offset that was appended at or after a time. */
export type OffsetOfTime = (timeMs: number) => Promise<number>;

export class DueOrder {
  readonly #undated = new Fifo<number>();
  /** Jobs that are due whatever the clock says. In both queues, `order` is the offset. */
  readonly #ready = new DueQueue<Due>();
  readonly #delayed = new DueQueue<Due>();
  #lastReadyMs = 0;
  /** The result of the last locate(). */
  #located = { timeMs: 0, offset: 0 };

  /** The number of jobs without a delay. */
  get readyCount(): number {
    return this.#undated.length + this.#ready.length;
  }

  /** The earliest due time of a delayed job, or Infinity. */
  get nextDueMs(): number {
    return this.#delayed.first?.dueMs ?? Number.POSITIVE_INFINITY;
  }

  /** Adds a job that is due from now on. It follows the other ready jobs even if the clock was set back. */
  add(offset: number, nowMs: number): void {
    this.inherit(offset, Math.max(nowMs, this.#lastReadyMs));
  }

  /** Adds a job that has been due since a time. The time of undated jobs is 0, and they must come in log order. */
  inherit(offset: number, sinceMs: number): void {
    this.#lastReadyMs = Math.max(this.#lastReadyMs, sinceMs);
    if (sinceMs === 0) this.#undated.push(offset);
    else this.#ready.push({ dueMs: sinceMs, order: offset });
  }

  addDelayed(offset: number, dueMs: number): void {
    this.#delayed.push({ dueMs, order: offset });
  }

  hasDue(nowMs: number): boolean {
    return this.readyCount > 0 || this.nextDueMs <= nowMs;
  }

  /** Removes the job that became due first. @returns undefined if none is due, or if locate() must decide. */
  shift(nowMs: number): number | undefined {
    const dated = this.#datedAt(nowMs);
    const { first } = dated;
    if (first === undefined) return this.#undated.shift();
    if (this.#needsLocating(first)) return undefined;
    const undated = this.#undated.peek() ?? Number.POSITIVE_INFINITY;
    if (undated < Math.max(first.order, this.#located.offset)) return this.#undated.shift();
    dated.pop();
    return first.order;
  }

  /** Looks up what shift() needs to continue, if anything. */
  async locate(nowMs: number, offsetOfTime: OffsetOfTime): Promise<void> {
    const { first } = this.#datedAt(nowMs);
    if (first === undefined || !this.#needsLocating(first)) return;
    this.#located = { timeMs: first.dueMs, offset: await offsetOfTime(first.dueMs) };
  }

  /** The queue whose first job became due first. */
  #datedAt(nowMs: number): DueQueue<Due> {
    return this.nextDueMs <= Math.min(nowMs, this.#ready.first?.dueMs ?? nowMs) ? this.#delayed : this.#ready;
  }

  /** No job is due before its append, so the undated jobs below its offset precede it in any case. */
  #needsLocating({ dueMs, order }: Due): boolean {
    return (this.#undated.peek() ?? order) > order && dueMs !== this.#located.timeMs;
  }
}
