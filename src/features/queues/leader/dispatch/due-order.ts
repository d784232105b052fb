/**
 * Puts the jobs of one priority into the order in which they became due.
 *
 * The state has no time for a job that was due when it was appended, so a leader knows a backlog of these *undated*
 * jobs only in log order. It places another job among them by the offset that the log had reached at that job's time.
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
  /** The result of the last locate(). */
  #located = { timeMs: 0, offset: 0 };
  /** How far locate() looks ahead. It doubles, so that a long run of dated jobs takes few lookups. */
  #strideMs = 0;

  /** The number of jobs without a delay. */
  get readyCount(): number {
    return this.#undated.length + this.#ready.length;
  }

  /** The earliest due time of a delayed job, or Infinity. */
  get nextDueMs(): number {
    return this.#delayed.first?.dueMs ?? Number.POSITIVE_INFINITY;
  }

  /** Adds a job that has been due since a time. Undated jobs have the time 0, and keep the order of the calls. */
  add(offset: number, sinceMs: number): void {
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
    if (this.#firstUndated < Math.max(first.order, this.#located.offset)) return this.#undated.shift();
    dated.pop();
    return first.order;
  }

  /** Looks up what shift() needs to continue, if anything. */
  async locate(nowMs: number, offsetOfTime: OffsetOfTime): Promise<void> {
    const { first } = this.#datedAt(nowMs);
    if (first === undefined || !this.#needsLocating(first)) return;
    const timeMs = Math.max(first.dueMs, Math.min(first.dueMs + this.#strideMs, nowMs));
    const offset = await offsetOfTime(timeMs);
    this.#located = { timeMs, offset };
    this.#strideMs = offset <= this.#firstUndated ? 2 * this.#strideMs + 1 : 0;
  }

  get #firstUndated(): number {
    return this.#undated.peek() ?? Number.POSITIVE_INFINITY;
  }

  /** The queue whose first job became due first. */
  #datedAt(nowMs: number): DueQueue<Due> {
    return this.nextDueMs <= Math.min(nowMs, this.#ready.first?.dueMs ?? nowMs) ? this.#delayed : this.#ready;
  }

  #needsLocating({ dueMs, order }: Due): boolean {
    // No job is due before its append, so the undated jobs below its offset precede it in any case.
    if (this.#undated.length === 0 || this.#firstUndated < order) return false;
    const { timeMs, offset } = this.#located;
    return offset <= this.#firstUndated ? dueMs > timeMs : dueMs !== timeMs;
  }
}
